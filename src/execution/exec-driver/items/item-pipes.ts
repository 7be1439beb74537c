/**
 * Reads the output that an item has left in its pipes. The bytes stay in a pipe until they have been stored,
 * so they are not lost if this process is killed or the disk is full.
 */

import { readSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';

// From fcntl.h. The values are the same on x64 and arm64.
const F_SETPIPE_SZ = 1031;
const F_GETPIPE_SZ = 1032;
const O_NONBLOCK = 0o4000;
const O_CLOEXEC = 0o2000000;
const SPLICE_F_NONBLOCK = 2;
const POLLIN = 1;

export const defaultPipeBytes = 64 << 10;
/**
 * The capacity of the pipes of verbose items. Linux allows 1 MiB for each pipe, and 64 MiB for all pipes of a
 * user, of which two pipes for each CPU take at most half.
 */
export const largePipeBytes = Math.max(
  defaultPipeBytes,
  2 ** Math.min(20, Math.floor(24 - Math.log2(availableParallelism()))),
);

/** An item can exceed the capacity, by enlarging its pipe or with splice(2). */
const contentBytesMax = 2 * largePipeBytes;

const openLibrary = () =>
  openCLibrary({
    fcntl: { args: ['int', 'int', 'int'], returns: 'int' },
    pipe2: { args: ['ptr', 'int'], returns: 'int' },
    poll: { args: ['ptr', 'u64', 'int'], returns: 'int' },
    tee: { args: ['int', 'int', 'u64', 'int'], returns: 'int' },
  });
let library: ReturnType<typeof openLibrary> | undefined;

/** Leaves the capacity as it is if the kernel refuses. */
export function enlargePipe(pipe: number): void {
  (library ??= openLibrary()).fcntl(pipe, F_SETPIPE_SZ, largePipeBytes);
}

/** Returns the whole content of a pipe without removing it, or undefined if that is not possible. */
export function peekPipe(pipe: number): Buffer | undefined {
  const calls = (library ??= openLibrary());
  // struct pollfd: a descriptor, the requested events and the returned ones.
  const entry = Buffer.alloc(8);
  entry.writeInt32LE(pipe, 0);
  entry.writeInt16LE(POLLIN, 4);
  if (calls.poll(entry, 1, 0) < 0) return undefined;
  if ((entry.readInt16LE(6) & POLLIN) === 0) return Buffer.alloc(0);
  // A pipe that was shared between calls could pass the rest of a failed read to another account.
  const ends = new Int32Array(2);
  if (calls.pipe2(ends, O_NONBLOCK | O_CLOEXEC) !== 0) return undefined;
  using reader = descriptor(ends[0] ?? -1);
  using writer = descriptor(ends[1] ?? -1);
  // With the same number of buffers, the copy is complete.
  const capacity = calls.fcntl(pipe, F_GETPIPE_SZ, 0);
  if (capacity <= 0 || calls.fcntl(writer.fd, F_SETPIPE_SZ, capacity) < capacity) return undefined;
  const sizeBytes = calls.tee(pipe, writer.fd, contentBytesMax + 1, SPLICE_F_NONBLOCK);
  if (sizeBytes <= 0 || sizeBytes > contentBytesMax) return undefined;
  return takeFromPipe(reader.fd, Buffer.allocUnsafe(sizeBytes));
}

/** Fills `bytes` from a pipe that does not block. Throws if the pipe has fewer. */
export function takeFromPipe(pipe: number, bytes: Buffer): Buffer {
  for (let at = 0; at < bytes.length;) {
    const count = readSync(pipe, bytes, at, bytes.length - at, null);
    if (count === 0) throw new Error('the pipe has lost some of its content');
    at += count;
  }
  return bytes;
}
