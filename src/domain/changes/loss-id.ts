/** Binds the confirmation of a deletion to the list of data that the user was shown. */
import { hash } from 'node:crypto';
import { MusterError } from '../../lib/errors.ts';

/** Identifies the data, in any order. A client returns the id unchanged with its request. */
export const lossIdFor = (data: readonly string[]): string =>
  hash('sha256', JSON.stringify(data.toSorted())).slice(0, 16);

/** Throws CONFLICT if the request has the id of other data than it would now destroy. */
export function assertLossWasShown(lossId: string | undefined, data: readonly string[]): void {
  if (lossId === undefined || data.length === 0 || lossId === lossIdFor(data)) return;
  throw new MusterError('CONFLICT', 'the data that would be lost has changed since it was shown', {
    details: data.join('\n  '),
    suggestion: 'nothing was removed; check this list, and start the removal again',
  });
}
