/** Reads the events of an inotify(7) instance. */
import { readSync } from 'node:fs';

/** From linux/inotify.h. */
export const inotify = {
  open: 0x20,
  movedFrom: 0x40,
  overflow: 0x4000,
  closeOnExec: 0x8_0000,
  onlyDirectory: 0x100_0000,
  isDirectory: 0x4000_0000,
} as const;

export interface InotifyEvent {
  readonly descriptor: number;
  readonly mask: number;
  /** Empty for the watched directory itself. Valid only during the call. */
  readonly name: Buffer;
}

/** The size of `struct inotify_event` without its name. */
const eventBytes = 16;
/** More than the default queue holds, so that a busy program cannot keep the reader from returning. */
const readsMax = 128;
const events = Buffer.alloc(64 << 10);

/** Empties the queue of a non-blocking instance. Returns false if an event may have been missed. */
export function readEvents(fd: number, visit: (event: InotifyEvent) => void): boolean {
  let isComplete = true;
  for (let reads = 0; reads < readsMax; reads += 1) {
    let length: number;
    try {
      length = readSync(fd, events);
    } catch (error) {
      return isComplete && error instanceof Error && 'code' in error && error.code === 'EAGAIN';
    }
    for (let at = 0; at < length;) {
      const padded = events.subarray(
        at + eventBytes,
        at + eventBytes + events.readUInt32LE(at + 12),
      );
      const mask = events.readUInt32LE(at + 4);
      if (mask & inotify.overflow) isComplete = false;
      const name = padded.subarray(0, Math.max(0, padded.indexOf(0)));
      visit({ descriptor: events.readInt32LE(at), mask, name });
      at += eventBytes + padded.length;
    }
  }
  return false;
}
