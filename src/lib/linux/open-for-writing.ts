/** Detects whether any process has a file open for writing. */
import { read } from 'bun:ffi';
import { constants } from 'node:os';
import { openCLibrary } from '../system/libc.ts';

/** From fcntl.h. The values are the same on x64 and arm64. */
const setSignal = 10;
const setLease = 1024;
const readLease = 0;
const noLease = 2;

/**
 * Returns a test for a read-only descriptor. The kernel refuses a read lease while the file has a writer;
 * see fcntl(2). The test returns false if leases are unavailable, as on some network file systems.
 */
export function prepareWriterTest(): (fd: number) => boolean {
  try {
    const { fcntl, __errno_location: errnoLocation } = openCLibrary({
      fcntl: { args: ['int', 'int', 'int'], returns: 'int' },
      __errno_location: { args: [], returns: 'ptr' },
    });
    const errno = errnoLocation();
    return (fd) => {
      // A writer that arrives during the lease causes a signal. Unlike SIGIO, SIGURG is ignored.
      fcntl(fd, setSignal, constants.signals.SIGURG);
      if (fcntl(fd, setLease, readLease) !== 0)
        return errno !== null && read.i32(errno, 0) === constants.errno.EAGAIN;
      fcntl(fd, setLease, noLease);
      return false;
    };
  } catch {
    return () => false;
  }
}
