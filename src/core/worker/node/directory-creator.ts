/** Creates the directories of attempts, and detects a hung disk. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ActiveAttempts } from './active-attempts.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** A disk that takes this long to create the directory of an attempt is hung. */
const hungDiskMs = 30_000;

type Deps = Pick<WorkerDeps, 'clock' | 'directories'>;

interface Parts {
  readonly attempts: Pick<ActiveAttempts, 'find' | 'logErrors'>;
}

export class DirectoryCreator {
  readonly #deps: Deps;
  readonly #attempts: Parts['attempts'];
  #hungCreations = 0;

  constructor(deps: Deps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
  }

  get isDiskHung(): boolean {
    return this.#hungCreations > 0;
  }

  /** Rejects with TIMEOUT on a hung disk, so that the task is retried on another node. */
  create(assignment: Assignment): Promise<string> {
    const { clock, directories } = this.#deps;
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const creation = directories.create(assignment);
    const cancel = clock.after(hungDiskMs, () => {
      this.#hungCreations += 1;
      reject(new MusterError('TIMEOUT', 'the disk of the node is not responding'));
      const cleanup = creation
        .finally(() => (this.#hungCreations -= 1))
        .then(async (directory) => {
          const attempt = this.#attempts.find(assignment);
          if (attempt) attempt.directory = directory;
          else await directories.retire(assignment, { output: false, work: false });
        });
      void this.#attempts.logErrors(assignment, cleanup);
    });
    creation.finally(cancel).then(resolve, reject);
    return promise;
  }
}
