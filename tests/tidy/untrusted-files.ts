import { type Finding, matchesByLine, type SourceFile } from './source.ts';

/** Only the daemon writes to the blob store, so its files are trusted. */
const blobStore = /\/blob-store\./;

/** Who deletes there what the daemon alone has written, or commands of its own. */
const ownDirectories = /\/(secret-files|output-pipes|settle-attempt|engine|self-test)\.ts$/;

/**
 * Finds folders that others have filled and the runtime is to delete: it takes minutes where they are deep.
 */
export function untrustedTrees(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/(tasks\/files|drivers\/(process|images|container))\//.test(path))
    .filter(({ path }) => !path.endsWith('.test.ts') && !ownDirectories.test(path))
    .filter(({ path }) => !blobStore.test(path))
    .flatMap(({ path, text }) =>
      [...matchesByLine(text, /\brm\(.*\brecursive\b/g)].map(([, line]) => ({
        path,
        line,
        message: 'delete a folder that others have filled with removeTree',
      })),
    );
}

const home = 'src/tasks/files/open-untrusted.ts';

/**
 * Finds files of attempts that are opened for reading by hand: where a task could write there may be a link
 * to what only the daemon can read, or a FIFO, which keeps a thread waiting for ever.
 */
export function untrustedFiles(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/(tasks\/files|drivers\/process)\/.*\.ts$/.test(path))
    .filter(({ path }) => path !== home && !blobStore.test(path))
    .flatMap(({ path, text }) =>
      [...matchesByLine(text, /O_RDONLY|createReadStream/g)].map(([, line]) => ({
        path,
        line,
        message: `open what a task may have written with openUntrusted (${home})`,
      })),
    );
}
