/** Flushes the writable mounts of a task, so that a power cut cannot empty the results of a completed one. */

import { succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { readBootId } from '../../lib/system/process-table.ts';
import { runProgram } from '../../lib/system/programs.ts';
import type { LaunchStep } from '../launch-steps.ts';
import type { DriverExit } from '../ports.ts';
import type { VolumeDirectories } from './volumes.ts';

const flushMsMax = 10 * 60_000;

/**
 * Replaces each path with the nearest directory that can be opened. A task can delete a path, or replace it
 * with a link to a device, and a file server can deny access to root.
 */
const syncScript = `for path; do
  until [ -r "$path/." ] || [ "$path" = "\${path%/*}" ]; do path=\${path%/*}; done
  shift
  set -- "$@" "$path/."
done
exec sync -f "$@"`;

const syncFileSystems = (paths: readonly string[]) =>
  runProgram('sh', ['-c', syncScript, 'sh', ...paths], { timeoutMs: flushMsMax });

/** Tasks with the same mounts that end during a flush share the next one. */
export class MountFlusher {
  readonly #sync: (paths: readonly string[]) => Promise<unknown>;
  readonly #flushes = new Map<
    string,
    { hasStarted: boolean; readonly ended: Promise<string | undefined> }
  >();

  constructor(sync: (paths: readonly string[]) => Promise<unknown> = syncFileSystems) {
    this.#sync = sync;
  }

  /** Resolves with why the writes may not be on disk, or with undefined if they are. */
  async flush(paths: readonly string[]): Promise<string | undefined> {
    const key = paths.join('\0');
    const earlier = this.#flushes.get(key);
    if (earlier && !earlier.hasStarted) return await earlier.ended;
    const run = async (): Promise<string | undefined> => {
      await earlier?.ended;
      next.hasStarted = true;
      const isFlushed = await succeeds(this.#sync(paths));
      if (this.#flushes.get(key) === next) this.#flushes.delete(key);
      return isFlushed ? undefined : 'its writes to a volume or mount could not be flushed to disk';
    };
    const next = { hasStarted: false, ended: run() };
    this.#flushes.set(key, next);
    return await next.ended;
  }
}

/** Adds `DriverExit.writes`. A service has no result that depends on its writes. */
export function withWrites(
  exit: DriverExit,
  directory: string,
  {
    writable: paths,
    isService,
  }: {
    readonly writable?: readonly string[] | undefined;
    readonly isService?: boolean | undefined;
  },
  bootId: string,
): DriverExit {
  return paths && !isService && exit.exitCode === 0
    ? { ...exit, writes: { paths, bootId, directory } }
    : exit;
}

/**
 * Holds a successful exit back until the task's writes are on disk. It must precede `bundleStep`, so that the
 * next item of a bundle starts meanwhile, and the items that are reported together share one flush.
 */
export function flushStep(volumes: Pick<VolumeDirectories, 'durableOf'>): LaunchStep {
  const flusher = new MountFlusher();
  let running = new AbortController();

  /** Resolves with the changes to the exit. Never rejects. */
  async function settle(
    paths: readonly string[],
    directory: string,
    isSameBoot: boolean,
  ): Promise<Partial<DriverExit>> {
    if (!isSameBoot) {
      const reason = 'the machine was restarted before its writes were flushed';
      return (await isMarked(directory).catch(() => false))
        ? {}
        : { exitCode: null, interrupted: true, reason };
    }
    const reason = await flusher.flush(paths);
    if (reason !== undefined) return { exitCode: null, reason };
    await succeeds(mark(directory));
    return {};
  }

  return {
    async start(next, events) {
      running = new AbortController();
      const { signal } = running;
      const bootId = await readBootId();
      return await next({
        ...events,
        exited(key, { writes, ...exit }) {
          const paths = volumes.durableOf(writes?.paths);
          if (!writes || paths.length === 0 || exit.exitCode !== 0) return events.exited(key, exit);
          void settle(paths, writes.directory, writes.bootId === bootId).then((changes) => {
            // After a stop, the next daemon finds the same exit.
            if (!signal.aborted) events.exited(key, { ...exit, ...changes });
          });
        },
      });
    },
    stop(next) {
      running.abort();
      return next();
    },
  };
}

/**
 * An exit status can survive a power cut that the task's writes have not, so a flush leaves a mark. A short
 * item has no directory, and runs again if the machine restarts before the controller has its result.
 */
async function mark(directory: string): Promise<void> {
  using files = Directory.find(directory);
  await files?.writeFile('flushed', '', 0o600);
}

async function isMarked(directory: string): Promise<boolean> {
  using files = Directory.find(directory);
  return files?.stat('flushed') !== undefined;
}
