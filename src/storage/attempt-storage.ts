/** How attempt directories reach the file system, with the implementation for Linux. */
import { Directory } from '../lib/linux/directory.ts';
import type { RpcChannel } from '../lib/rpc/channel.ts';
import { startConfined } from '../lib/system/confined-process.ts';
import { serviceUids } from '../lib/system/service-users.ts';
import type { WorkProtocol } from './work-protocol.ts';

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
  > & { rename(from: string, to: string): Promise<void> };

export interface AttemptStorage {
  open(path: string): DirectoryHandle;
  /** Like `open`, but returns undefined on failure. */
  find(path: string): DirectoryHandle | undefined;
  create(path: string, mode: number): Promise<DirectoryHandle>;
  /** Starts the handler for the content of an attempt's `work/`. Closing the channel ends it. */
  startInWork(this: void, directory: string): Promise<RpcChannel<WorkProtocol>>;
  /** Opens an attempt's `work/` for a snapshot. */
  openWork(directory: string): Directory;
}

function openWork(directory: string): Directory {
  using attempt = Directory.open(directory);
  return attempt.openDirectory('work');
}

/** Follows no symbolic links, and leaves the content of `work/` to confined processes. */
export const confinedStorage: AttemptStorage = {
  open: (path) => Directory.open(path),
  find: (path) => Directory.find(path),
  create: (path, mode) => Directory.create(path, mode),
  async startInWork(directory) {
    using work = openWork(directory);
    return await startConfined('__files', { directoryFd: work.fd, uid: serviceUids.files });
  },
  openWork,
};
