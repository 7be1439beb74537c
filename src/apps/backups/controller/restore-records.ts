/** Stores what a committed restore has yet to do, and how the last restore of each name is undone. */

import { Collection, type Step } from '../../../platform/store/controller/collection.ts';
import { type Store } from '../../../platform/store/ports.ts';
import type { Volumes } from '../../volumes/controller.ts';
import { type Activation } from '../../volumes/controller.ts';
import { type BackupPlace } from '../model/backup.ts';
import { type Fetch, type UndoRecord } from '../model/restore-plan.ts';

export interface PendingRestore {
  /** Fetched once the present files have been deleted. */
  readonly inPlace?:
    | { readonly place: BackupPlace; readonly fetches: readonly Fetch[] }
    | undefined;
  readonly undo?: UndoRecord | undefined;
}

export class RestoreRecords {
  /** By the id of the activation. */
  readonly pending = new Collection<PendingRestore>('volume_restores');
  /** By the name of the application. */
  readonly undos = new Collection<UndoRecord>('volume_undos');
  readonly #volumes: Volumes;

  constructor(volumes: Volumes) {
    this.#volumes = volumes;
  }

  async load(store: Store): Promise<void> {
    await Promise.all([this.pending.load(store), this.undos.load(store)]);
  }

  /** Stores the undo of a restore that has ended. Drops the undos whose volumes have all been removed. */
  stepsToEnd({ id, name }: Activation, asides: readonly string[]): readonly Step[] {
    const { undo } = this.pending.get(id) ?? {};
    const parts = undo?.parts.filter(({ aside }) => asides.includes(aside)) ?? [];
    const ended = this.undos
      .all()
      .filter(
        ([key, it]) => key === name || !it.parts.some(({ aside }) => this.#volumes.find(aside)),
      );
    return [
      this.pending.delete(id),
      ...ended.map(([key]) => this.undos.delete(key)),
      ...(undo && parts.length > 0 ? [this.undos.put(name, { ...undo, parts })] : []),
    ];
  }
}
