/** Extracts the archives of a synced directory into the working directory. */
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { ControllerFiles } from '../../../platform/link/ports.ts';
import type { AttemptDirectories } from '../../../storage/ports/attempt-directories.ts';
import type { AttemptHook, PreparingAttempt } from '../attempt-hook.ts';
import { unlessAborted } from '../waiting.ts';

interface Deps {
  readonly directories: Pick<AttemptDirectories, 'extract'>;
  readonly files: Pick<ControllerFiles, 'fetchBlob' | 'openBlob'>;
}

/** Archives that are downloaded while an earlier one is being extracted. */
const prefetchedArchives = 3;

export function syncHook(deps: Deps): AttemptHook {
  return {
    name: 'sync',
    prepare: async (attempt) => ({ dependencyDigest: await extractSynced(deps, attempt) }),
  };
}

/** Resolves with the digest of the synced files on which the setup command depends. */
async function extractSynced(
  { directories, files }: Deps,
  { assignment, directory, abort, timer }: PreparingAttempt,
): Promise<string> {
  const { sync, setup } = assignment.spec;
  const archives = sync?.archives ?? [];
  const downloads: Promise<string>[] = [];
  let entriesMax: number = taskLimits.syncEntriesMax;
  let digest = 0n;
  let dependsOnAll = false;
  for (const [index, { sha256, size_bytes: sizeBytes }] of archives.entries()) {
    for (const next of archives.slice(downloads.length, index + 1 + prefetchedArchives)) {
      const download = files.fetchBlob(next.sha256, next.size_bytes);
      // A failure is reported below, when the archive is needed.
      download.catch(() => {});
      downloads.push(download);
    }
    const extract = async () => {
      await unlessAborted(abort, Promise.resolve(downloads[index]));
      const content = await files.openBlob(sha256, sizeBytes);
      const options = { kind: 'sync', entriesMax, ...(setup !== undefined && { setup }) } as const;
      const extraction = directories.extract(directory, content, options);
      return await unlessAborted(abort, extraction).finally(() => content.destroy());
    };
    const extracted = await timer.measure('inputs', extract, sizeBytes);
    entriesMax = Math.max(0, entriesMax - extracted.entries);
    digest ^= BigInt(`0x${extracted.dependencyDigest}`);
    dependsOnAll ||= extracted.dependsOnAll;
  }
  return dependsOnAll ? archives.map(({ sha256 }) => sha256).join() : digest.toString(16);
}
