/**
 * Limits the input files that this process can open to some directories. The test uses the open descriptor,
 * so it also holds if a path becomes a symbolic link after it was examined. It needs Linux.
 */
import { closeSync, openSync, readlinkSync, realpathSync } from 'node:fs';
import { MusterError } from '../lib/errors.ts';

/** Real paths with a final slash, and one character per byte. Undefined without a limit. */
let limit: { readonly inputs: string; readonly results: string } | undefined;

/**
 * Applies until the result is disposed of.
 * @param inputs The directory of the files that may be sent.
 * @param results Its files can be opened too, but only by a path that begins with this one.
 */
export function confineReads(inputs: string, results: string): Disposable {
  const topOf = (directory: string) => realpathSync(directory, 'latin1').replace(/\/?$/, '/');
  limit = { inputs: topOf(inputs), results: topOf(results) };
  return { [Symbol.dispose]: () => void (limit = undefined) };
}

export function leadsOutside(path: string | Buffer): MusterError {
  return new MusterError('PERMISSION_DENIED', `${path} leads out of the directory of the batch`);
}

/**
 * Like `openSync`. Throws PERMISSION_DENIED if the file is outside the limit.
 * @param mayBeResult False if the path is the target of a link, and so not one that the caller has chosen.
 */
export function openConfined(path: string | Buffer, flags: number, mayBeResult = false): number {
  const fd = openSync(path, flags);
  if (limit === undefined) return fd;
  using rejected = new DisposableStack();
  rejected.adopt(fd, closeSync);
  const real = readlinkSync(`/proc/self/fd/${fd}`, 'latin1');
  const { inputs, results } = limit;
  const isResult = mayBeResult && Buffer.from(path).toString('latin1').startsWith(results);
  if (!real.startsWith(isResult ? results : inputs)) throw leadsOutside(path);
  rejected.move();
  return fd;
}
