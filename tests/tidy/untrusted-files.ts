/** The repository rule for deleting directories that tasks can write. */
import { type Finding, isTest, matchesByLine, type SourceFile } from './source.ts';

/** Only the daemon writes to the blob store, so its files are trusted. */
const blobStore = /\/blob-store\./;

/** Exempt files: they delete only directories written by the daemon or by its own commands. */
const exempt = /\/engine\.ts$/;

/**
 * Finds recursive `rm` calls on untrusted directories. They can take minutes on a deeply nested
 * tree.
 */
export function untrustedTrees(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) =>
      /^src\/(core\/task-files|execution\/(exec-driver|images|mounts|volumes|runtimes\/engine))\//.test(
        path,
      ),
    )
    .filter(({ path }) => !isTest(path) && !exempt.test(path))
    .filter(({ path }) => !blobStore.test(path))
    .flatMap(({ path, text }) =>
      [...matchesByLine(text, /\brm\(.*\brecursive\b/g)].map(([, line]) => ({
        path,
        line,
        message: 'use removeTree to delete an untrusted directory',
      })),
    );
}
