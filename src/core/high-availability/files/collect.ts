/** Gathers the task files of all controllers on this one, before a backup, a promotion or a removal. */
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { FileCopies } from '../model/file-copies.ts';
import type { ReplicatedBlobsDeps } from './replicated-blobs.ts';
import { readTombstones } from './tombstones.ts';

/**
 * Fetches every file that a reachable controller has and this one lacks. Resolves with the node ids
 * of the unreachable controllers. Rejects if a file cannot be fetched.
 */
export async function collectFiles(deps: ReplicatedBlobsDeps): Promise<readonly string[]> {
  const { nodeId, local, peerFiles, store } = deps;
  const otherIds = deps.otherIds();
  if (otherIds.length === 0) return [];
  const listings = await peerFiles.list(otherIds);
  const copies = new FileCopies(listings.set(nodeId, await local.list()));
  const deleted = await readTombstones(store);
  for (const sha256 of copies.missingOn(nodeId)?.difference(deleted) ?? []) {
    await peerFiles.pull(sha256, copies.holdersOf(sha256)).catch((error: unknown) => {
      const { code, message } = toMusterError(error);
      throw new MusterError(code, 'a task file could not be fetched from another controller', {
        details: `${sha256}: ${message}`,
        suggestion: 'check the free disk space on this node, then try again',
      });
    });
  }
  return otherIds.filter((id) => !listings.has(id));
}
