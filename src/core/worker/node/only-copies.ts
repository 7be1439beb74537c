/** Releases the only copies on this node that the controller no longer needs, or that its lender reclaims. */
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { AttemptDirectories } from '../../task-files/ports/attempt-directories.ts';

const checkIntervalMs = 60_000;

interface Deps {
  readonly directories: Pick<
    AttemptDirectories,
    'onlyCopies' | 'releaseOnlyCopy' | 'reclaimSpace' | 'headroomBytes'
  >;
  readonly link: Pick<LinkClient, 'request'>;
  readonly clock: Pick<Clock, 'now'>;
  readonly log: Pick<Log, 'warn'>;
  /** Whether the machine is lent, and runs no task. */
  isIdleAndLent(): boolean;
  pruneCachedFiles(): Promise<void>;
}

export class OnlyCopyReleaser {
  readonly #deps: Deps;
  #dueMs = 0;
  #isChecking = false;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Call this with every heartbeat. Never rejects. */
  async run(): Promise<void> {
    try {
      const isDiskLow = (await this.#deps.directories.headroomBytes()) < 0;
      await this.#check(isDiskLow).catch(() => {});
      if (isDiskLow && this.#deps.isIdleAndLent()) await this.#reclaimForLender();
    } catch {
      // The next heartbeat repeats the step.
    }
  }

  /**
   * Requests the controller's verdict, at most once a minute unless disk space is low. The node polls, so
   * that it also learns of removals during which it was offline. Rejects if the controller is unreachable.
   */
  async #check(isDiskLow: boolean): Promise<void> {
    const { directories, link, clock } = this.#deps;
    if (this.#isChecking || (!isDiskLow && clock.now() < this.#dueMs)) return;
    this.#isChecking = true;
    this.#dueMs = clock.now() + checkIntervalMs;
    try {
      const keys = await directories.onlyCopies();
      for (let at = 0; at < keys.length; at += taskLimits.pageSizeMax) {
        const attempts = keys
          .slice(at, at + taskLimits.pageSizeMax)
          .map(({ taskId, attempt }) => ({ task_id: taskId, attempt }));
        const { released } = await link.request('only_copies_request', { attempts });
        for (const { task_id: taskId, attempt } of released)
          await directories.releaseOnlyCopy({ taskId, attempt });
      }
    } finally {
      this.#isChecking = false;
    }
  }

  /**
   * Deletes only copies until the disk has enough free space. The newest go first, so that one task's large
   * result does not displace those of others.
   */
  async #reclaimForLender(): Promise<void> {
    const { directories, log } = this.#deps;
    const keys = await directories.onlyCopies();
    if (keys.length > 0) await this.#deps.pruneCachedFiles();
    for (const key of keys.toReversed()) {
      if (await directories.reclaimSpace()) return;
      log.warn('deleting the only copy of a result to free space for the lender', { ...key });
      await directories.releaseOnlyCopy(key);
    }
  }
}
