/** Binds the confirmation of a deletion to the list of data that the user was shown. */
import { crc32 } from 'node:zlib';
import { MusterError } from '../../lib/errors.ts';

/** Identifies a description of data. A client returns the id unchanged with its request. */
export const lossIdFor = (data: readonly unknown[]): string =>
  crc32(JSON.stringify(data)).toString(16).padStart(8, '0');

/** Throws CONFLICT if the request has the id of other data than it would now destroy. */
export function assertLossWasShown(lossId: string | undefined, data: readonly string[]): void {
  if (lossId === undefined || data.length === 0 || lossId === lossIdFor(data)) return;
  throw new MusterError('CONFLICT', 'the data that would be lost has changed since it was shown', {
    details: data.join('\n  '),
    suggestion: 'nothing was removed; check this list, and start the removal again',
  });
}
