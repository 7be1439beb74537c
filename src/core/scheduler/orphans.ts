/**
 * Tracks orphans: attempts that a node runs but that the store has no record of, usually because
 * the store was restored from a backup.
 *
 * The dispatcher knows only unfinished tasks, so a reported attempt is first a candidate. A lookup
 * in the store then confirms it as an orphan, or shows that its task has ended.
 */

import type { Resources } from '../../domain/nodes/resources.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { AttemptSummary } from './link-messages.ts';
import { addResources, noResources, subtractResources } from './placement/candidate.ts';
import type { NodeGpus } from './placement/node-gpus.ts';

export type ReportedAttempt = DataOf<'register'>['attempts'][number];

type AttemptRef = Readonly<Pick<ReportedAttempt, 'task_id' | 'attempt'>>;

/** The part of a node's state in which orphans reserve resources. */
interface ReservingNode {
  readonly allocation: { reserved: Resources };
  readonly gpus: NodeGpus;
  changed(): void;
}

export interface Orphan {
  readonly ref: AttemptRef;
  /** False until the store has been checked. */
  isConfirmed: boolean;
  /** Whether an admin has requested that the attempt stops. */
  isStopping: boolean;
  /** The task's name or command, or null if the node has not reported it. */
  title: string | null;
  resources: Resources;
}

const keyOf = ({ task_id: taskId, attempt }: AttemptRef) => `${taskId}/${attempt}`;

/** The orphans and candidates of one node. They reserve the node's resources like other attempts. */
export class NodeOrphans {
  readonly #node: ReservingNode;
  readonly #orphans = new Map<string, Orphan>();

  constructor(node: ReservingNode) {
    this.#node = node;
  }

  values(): MapIterator<Orphan> {
    return this.#orphans.values();
  }

  get(ref: AttemptRef): Orphan | undefined {
    return this.#orphans.size === 0 ? undefined : this.#orphans.get(keyOf(ref));
  }

  /** Replaces the set with the attempts in a new registration. Known orphans keep their details. */
  replace(attempts: readonly ReportedAttempt[]): void {
    const node = this.#node;
    const keys = new Set(attempts.map(keyOf));
    for (const [key, { ref }] of this.#orphans) if (!keys.has(key)) this.delete(ref);
    for (const { task_id, attempt, gpus = [] } of attempts) {
      const ref = { task_id, attempt };
      if (this.get(ref)) continue;
      const unknown = {
        isConfirmed: false,
        isStopping: false,
        title: null,
        resources: noResources,
      };
      this.#orphans.set(keyOf(ref), { ref, ...unknown });
      node.gpus.reservations.reserve(keyOf(ref), { uuids: gpus, memoryBytes: null });
    }
  }

  describe(summary: AttemptSummary): void {
    const orphan = this.get(summary);
    if (!orphan) return;
    orphan.title = summary.title;
    this.#reserve(orphan, { milliCpus: summary.milli_cpus, memoryBytes: summary.memory_bytes });
  }

  delete(ref: AttemptRef): void {
    const orphan = this.get(ref);
    if (!orphan) return;
    this.#orphans.delete(keyOf(ref));
    this.#node.gpus.reservations.release(keyOf(ref));
    this.#reserve(orphan, noResources);
  }

  #reserve(orphan: Orphan, resources: Resources): void {
    const node = this.#node;
    node.allocation.reserved = addResources(
      subtractResources(node.allocation.reserved, orphan.resources),
      resources,
    );
    orphan.resources = resources;
    node.changed();
  }
}
