/** Advisory locks with flock(2). A lock lasts until every copy of its descriptor has been closed. */
import { openCLibrary } from '../system/libc.ts';

const LOCK_EX = 2;
const LOCK_NB = 4;

const openLibrary = () => openCLibrary({ flock: { args: ['int', 'int'], returns: 'int' } });
let library: ReturnType<typeof openLibrary> | undefined;

/** Returns false if another open file holds the lock, or if the file system has no locks. */
export function tryLock(fd: number): boolean {
  return (library ??= openLibrary()).flock(fd, LOCK_EX | LOCK_NB) === 0;
}
