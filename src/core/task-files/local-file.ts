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
  await using thread = new CopyThread();
  for (let start = 0; ; start += sliceBytes) {
    if (content.destroyed) throw new MusterError('UNAVAILABLE', 'the upload was aborted');
    const end = Math.min(start + sliceBytes, file.sizeBytes);
    const { writtenBytes, sha256 } = await thread.process({
      source: source.fd,
      target,
      start,
      end,
    });
    await onSlice(writtenBytes);
    content.emit('copied', end - start);
    if (end < file.sizeBytes) continue;
    file.verify(source.fd);
    return sha256;
  }
}

/** A thread that runs copy-thread.ts for one file. */
export class CopyThread implements AsyncDisposable {
  readonly #worker = new Worker(moduleAddress('core/task-files/copy-thread', import.meta.url), {
    name: 'copy',
  });

  /** Copies and hashes a slice, or only hashes bytes. Calls must not overlap. */
  async process(part: Slice | Uint8Array): Promise<SliceResult> {
    this.#worker.postMessage(part);
    // See copy-thread.ts for the reply.
    const [reply] = (await once(this.#worker, 'message')) as [SliceResult | { error: ErrorData }];
    if ('error' in reply) throw fromErrorData(reply.error);
    return reply;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#worker.terminate();
  }
}
