/** Turns the fields of the share dialogs into a request, and describes what that request takes away. */

import type { ShareRequest } from '../../src/domain/nodes/lending-change.ts';

export interface ShareForm {
  readonly name: string;
  readonly write: boolean;
}

/** Keeps the settings of `present` for which the form has no field. */
export function shareOf(present: ShareRequest, { name: text, write }: ShareForm): ShareRequest {
  const { path, users, no_locks: hasNoLocks = false } = present;
  const name = text.trim();
  // A name that each node gives to its own mount of one file system is not served.
  const serve = name !== '' && (present.name === undefined || present.serve === true);
  return {
    path,
    write,
    ...(write && hasNoLocks && { no_locks: true }),
    ...(name !== '' && { name }),
    ...(serve && { serve, ...(users && { users }) }),
  };
}

/** One sentence for each thing that work can no longer do after the change. */
export function shareEffects(before: ShareRequest, after: ShareRequest): readonly string[] {
  return [
    before.name !== undefined &&
      before.name !== after.name &&
      `Work that mounts it as ${before.name} can no longer start.`,
    before.write && !after.write && 'Work that mounts it for writing can no longer start.',
    before.users && !after.users && `It is no longer limited to ${before.users.join(', ')}.`,
  ].filter((effect) => typeof effect === 'string');
}
