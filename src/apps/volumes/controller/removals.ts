/** Removes projects, and deletes the volumes that a project no longer needs. */
import { errorText, MusterError } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import { specUsers } from '../../services/controller/spec-references.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import type { DataOperationView } from '../api.ts';
import type { VolumeRecord } from '../controller.ts';
import type { MoveDeps } from './moves.ts';
import type { Deletion, Warnings } from './operations.ts';

/** A copy of a directory has no data of its own, so it is no error if one cannot be deleted. */
interface ProjectVolume {
  readonly name: string;
  readonly is_copy: boolean;
}

export class Removals {
  readonly #deps: MoveDeps;

  constructor(deps: MoveDeps) {
    this.#deps = deps;
  }

  /** Starts an operation that stops a project, calls `remove`, and deletes the volumes. */
  start(
    name: string,
    deleted: readonly ProjectVolume[],
    { caller, commit }: Call,
    remove: (commit: Call['commit']) => Promise<void>,
  ): DataOperationView {
    const { operations, applications, services } = this.#deps;
    const deletions = this.#authorised(caller, deleted);
    const covers = { services: services.inProject(name), volumes: deletions.map((it) => it.name) };
    const subject = { kind: 'removal', name, by: ownedBy(caller.principal), covers } as const;
    return operations.startAfterBackup(subject, async (context) => {
      await applications.whileStopped(
        { services: services.inProject(name), volumes: [], paths: [] },
        `the removal of ${name}`,
        context,
        () => remove(commit.with(() => [context.stepToCommit({ deletions })])),
        { skipsOfflineNodes: true },
      );
      context.begin('deleting the volumes');
      return await this.delete(deletions);
    }).view;
  }

  /** Deletes the copies of directories that no service uses, not even in its previous version. */
  async deleteUnusedCopies(caller: Call['caller'], names: readonly string[]): Promise<void> {
    await this.delete(
      this.#authorised(
        caller,
        names.map((name) => ({ name, is_copy: true })),
      ),
    );
  }

  #authorised(caller: Call['caller'], deleted: readonly ProjectVolume[]): readonly Deletion[] {
    const { volumes, access } = this.#deps;
    return deleted.flatMap(({ name, is_copy: isCopy }) => {
      const volume = volumes.find(name);
      if (!volume || (isCopy && !access.may(caller, 'volume.manage', volume))) return [];
      access.require(caller, 'volume.manage', volume);
      return { name, isCopy, createdAt: volume.createdAt };
    });
  }

  /** It can be repeated. A node that is offline deletes its files when it returns. */
  async delete(deletions: readonly Deletion[]): Promise<Warnings> {
    const { volumes, staleCopies } = this.#deps;
    const problems: string[] = [];
    const warnings: string[] = [];
    for (const { name, isCopy, createdAt } of deletions) {
      const volume = volumes.find(name);
      if (volume?.createdAt !== createdAt) continue;
      try {
        await staleCopies.clear(volume);
        this.assertUnused(volume);
        await volumes.discard(volume);
        await staleCopies.clear(volume).catch(() => {
          staleCopies.wake();
          if (!isCopy) warnings.push(`the files of ${name} will be deleted when its node responds`);
        });
      } catch (error) {
        if (!isCopy) problems.push(errorText(error));
      }
    }
    if (problems.length === 0) return warnings;
    throw new MusterError('CONFLICT', 'the project was removed, but not all of its volumes', {
      details: problems.join('; '),
      suggestion: 'see muster volumes list, and run muster volumes remove NAME',
    });
  }

  /** See `ServiceOperationsDeps`. */
  isOnlyUser(service: ServiceRecord, name: string): boolean {
    const { volumes, queue, operations, applications } = this.#deps;
    const users = specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', name);
    return (
      users.every(({ id }) => id === service.name) &&
      volumes.locations.lockOf(name) === undefined &&
      !operations.running.some((it) => it.volumes.includes(name)) &&
      !applications
        .replicationsOf({ services: [], volumes: [name], paths: [] })
        .some(({ ref }) => ref.kind === 'volume')
    );
  }

  /** Throws CONFLICT while anything refers to the volume. */
  assertUnused({ name }: VolumeRecord): void {
    const { volumes, queue, operations, transfers } = this.#deps;
    const [first] = specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'volumes', name);
    const user = first?.id ?? volumes.locations.lockOf(name);
    if (user !== undefined) throw inUse('volume', name, user);
    // A volume can have the name of the project that is being removed.
    if (operations.running.some((it) => it.name === name && it.kind !== 'removal'))
      operations.assertNotBusy(name);
    transfers.assertNotReplicated(name);
  }
}

export function inUse(kind: 'volume' | 'cache', name: string, user: string): MusterError {
  return new MusterError('CONFLICT', `the ${kind} ${name} is in use`, {
    details: `used by ${user}`,
    suggestion:
      'remove that service or cancel that task first; if only the service’s previous version uses it, restart the service',
  });
}
