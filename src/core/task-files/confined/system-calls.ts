/** The system calls that the file process needs and the runtime lacks. They exist only on Linux. */
import { portableSystem } from '../../../lib/operating-system.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';

/** Loaded at import, because a confined process can no longer reach the C library. */
export const linux =
  portableSystem === null
    ? openCLibrary({
        ioctl: { args: ['int', 'u64', 'u64'], returns: 'int' },
        syncfs: { args: ['int'], returns: 'int' },
        inotify_init1: { args: ['int'], returns: 'int' },
        inotify_add_watch: { args: ['int', 'ptr', 'int'], returns: 'int' },
      })
    : undefined;

/** From linux/fs.h. */
const FICLONE = 0x4004_9409;

/** Makes `target` share the blocks of `source`. Returns false if the file system has no reflinks. */
export function reflink(source: number, target: number): boolean {
  return linux?.ioctl(target, FICLONE, source) === 0;
}
