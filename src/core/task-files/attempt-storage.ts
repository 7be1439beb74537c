/** How attempt directories reach the file system, with the implementation for Linux. */
import { Directory } from '../../lib/linux/directory.ts';

/** The methods of `Directory` that every operating system can provide. */
export type DirectoryHandle = Disposable &
  Pick<
    Directory,
    | 'chmod'
    | 'createFile'
    | 'empty'
    | 'list'
    | 'makeDirectory'
    | 'openDescriptor'
    | 'openFile'
    | 'read'
    | 'realPath'
    | 'remove'
    | 'replaceFile'
    | 'stat'
    | 'statfs'
    | 'sync'
    | 'watch'
    | 'writeFile'
  > & {
    openDirectory(path: string): DirectoryHandle;
    rename(from: string, to: string): Promise<void>;
  };

export interface AttemptStorage {
  open(path: string): DirectoryHandle;
  /** Like `open`, but returns undefined on failure. */
  find(path: string): DirectoryHandle | undefined;
  create(path: string, mode: number): Promise<DirectoryHandle>;
}

/** Follows no symbolic links, and leaves the content of `work/` to confined processes. */
export const confinedStorage: AttemptStorage = {
  open: (path) => Directory.open(path),
  find: (path) => Directory.find(path),
  create: (path, mode) => Directory.create(path, mode),
};
