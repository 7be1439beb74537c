/** Runs batches of a shell command on Dask, for comparison. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

interface Plan {
  /** One worker each, in the cgroup of the file `procs`. */
  readonly machines: readonly { readonly cpus: number; readonly procs: string }[];
  readonly command: string;
  /** The number of items in each batch. */
  readonly counts: readonly number[];
  /** How often an item may fail. Default: 0. */
  readonly retries?: number;
}

/**
 * Returns the seconds of each batch.
 * @param onReady Called once the workers have connected.
 */
export async function runOnDask(
  plan: Plan,
  onReady?: (cleanup: AsyncDisposableStack) => void,
): Promise<number[]> {
  const script = join(import.meta.dirname, 'dask_batches.py');
  const child = spawn('/usr/bin/python3', ['-B', script, JSON.stringify({ retries: 0, ...plan })], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  await using cleanup = new AsyncDisposableStack();
  const exited = once(child, 'exit');
  cleanup.defer(async () => void (await exited));
  for await (const line of createInterface({ input: child.stdout })) {
    if (line !== 'ready') return JSON.parse(line);
    onReady?.(cleanup);
    child.stdin.end('\n');
  }
  throw new Error('Dask ended without a result');
}
