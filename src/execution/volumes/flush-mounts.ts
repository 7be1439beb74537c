/** Flushes the writable mounts of a task, so that a power cut cannot empty the results of a completed one. */

import { succeeds } from '../../lib/errors.ts';
import { runProgram } from '../../lib/system/programs.ts';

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
    if (paths.length === 0) return undefined;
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
