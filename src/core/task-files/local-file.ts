/**
 * Copies large local files in a thread, so that their content never passes through the event loop. Such a
 * file travels to the blob store as an ordinary stream, which the store recognises and leaves unread.
 */
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { Worker } from 'node:worker_threads';
import { type ErrorData, fromErrorData, MusterError } from '../../lib/errors.ts';
import type { Descriptor } from '../../lib/linux/mount-api.ts';
import { Slots } from '../../lib/slots.ts';
import { moduleAddress } from '../../lib/subprocess.ts';

export interface LocalFile {
  readonly sizeBytes: number;
  /** Opens a regular file. */
  open(): Promise<Descriptor>;
  /** Called after the copy. Throws if the file has changed meanwhile. */
  verify(fd: number): void;
}

/** A range of bytes to copy between two descriptors. */
export interface Slice {
  readonly source: number;
  readonly target: number;
  readonly start: number;
  readonly end: number;
}

export interface SliceResult {
  /** The size without holes. */
  readonly writtenBytes: number;
  /** The hash of all slices so far. */
  readonly sha256: string;
}

/** A smaller file is copied in less time than a thread needs to start. */
const threadBytesMin = 16 << 20;
/** The bytes between two checks of the quota and the free space. */
const sliceBytes = 8 << 20;
/** Further copies wait. */
const threads = new Slots(4);
const files = new WeakMap<Readable, LocalFile>();

/** Declares that the stream has exactly the content of the file. */
export function backWithFile(content: Readable, file: LocalFile): void {
  if (file.sizeBytes >= threadBytesMin) files.set(content, file);
}

/** The file that can be copied instead of reading the stream. */
export function fileBehind(content: Readable): LocalFile | undefined {
  return content.readableDidRead ? undefined : files.get(content);
}

/**
 * Copies the file, apart from blocks of zeros, and resolves with its hash. The stream emits `copied` with the
 * size of each slice, and destroying it aborts the copy.
 * @param onSlice Receives the bytes written. It may reject to abort.
 */
export async function copyInThread(
  content: Readable,
  file: LocalFile,
  target: number,
  onSlice: (writtenBytes: number) => Promise<void>,
): Promise<string> {
  using _ = await threads.take();
  using source = await file.open();
  const thread = new Worker(moduleAddress('core/task-files/copy-thread', import.meta.url), {
    name: 'copy',
  });
  try {
    for (let start = 0; ; start += sliceBytes) {
      if (content.destroyed) throw new MusterError('UNAVAILABLE', 'the upload was aborted');
      const end = Math.min(start + sliceBytes, file.sizeBytes);
      thread.postMessage({ source: source.fd, target, start, end } satisfies Slice);
      // See copy-thread.ts for the reply.
      const [reply] = (await once(thread, 'message')) as [SliceResult | { error: ErrorData }];
      if ('error' in reply) throw fromErrorData(reply.error);
      await onSlice(reply.writtenBytes);
      content.emit('copied', end - start);
      if (end < file.sizeBytes) continue;
      file.verify(source.fd);
      return reply.sha256;
    }
  } finally {
    await thread.terminate();
  }
}
