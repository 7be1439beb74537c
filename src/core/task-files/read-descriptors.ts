/** Streams the files that a confined process has opened for the daemon. */
import { fstatSync, read } from 'node:fs';
import { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { isRegularFile } from '../../domain/tasks/file-tree.ts';
import { bytesOfPath } from '../../lib/byte-names.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Descriptor } from '../../lib/linux/mount-api.ts';
import type { Descriptors } from '../../lib/rpc/descriptor-channel.ts';
import type { Static, TSchema } from '../../lib/schema.ts';
import { Slots } from '../../lib/slots.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import { matches } from '../../lib/validate.ts';
import { backWithFile, type LocalFile } from './local-file.ts';
import type { FileStream, ProducedFile } from './ports/work-files.ts';
import { descriptorsPerCallMax, workOutputs } from './work-protocol.ts';

type Listed = Pick<
  ProducedFile,
  'path' | 'sizeBytes' | 'mode' | 'modifiedAt' | 'directory' | 'link'
>;

export interface FileSource<File> {
  /** Resolves with one descriptor for each file. */
  open(files: readonly File[]): Promise<readonly Descriptor[]>;
  /** Whether the file that was just read is still the one that was listed. Default: true. */
  isUnchanged?(file: File, fd: number): boolean;
}

const chunkBytes = 1 << 20;
const readAt = promisify(read);
/** For each connection, limits the concurrent results, whose descriptors must all fit in its socket. */
const openSlots = new WeakMap<Descriptors, Slots>();

/** Streams the files as a tar archive, or the content of the first. Each has exactly its listed size. */
export function streamOf<File extends Listed>(
  source: FileSource<File>,
  listed: readonly File[],
  isPacked: boolean,
): FileStream {
  const files = isPacked ? listed : listed.slice(0, 1);
  async function* chunks() {
    for (let start = 0; start < files.length; start += descriptorsPerCallMax) {
      const batch = files.slice(start, start + descriptorsPerCallMax);
      using held = new DisposableStack();
      const opened = (await source.open(batch.filter(isRegularFile))).map((each) => held.use(each));
      for (const file of batch) {
        if (isPacked) yield headerOf(file);
        if (isRegularFile(file)) yield* contentOf(source, file, opened.shift()?.fd);
        const padding = isPacked ? paddedBytes(file.sizeBytes) - file.sizeBytes : 0;
        if (padding > 0) yield new Uint8Array(padding);
      }
    }
    if (isPacked) yield tarEnd;
  }
  const sizeOf = (file: File) =>
    isPacked ? headerOf(file).length + paddedBytes(file.sizeBytes) : file.sizeBytes;
  const body = Readable.from(chunks(), { objectMode: false });
  if (!isPacked && files[0]) backWithFile(body, localFileOf(source, files[0]));
  return {
    sizeBytes: files.reduce((sum, file) => sum + sizeOf(file), isPacked ? tarEnd.length : 0),
    body,
  };
}

function headerOf({ path, sizeBytes, mode, modifiedAt = 0, directory, link }: Listed): Uint8Array {
  return tarHeader({
    name: bytesOfPath(path),
    sizeBytes,
    mode,
    modifiedAt: Math.max(0, Math.floor(modifiedAt / 1000)),
    ...(directory && { type: '5' }),
    ...(link !== undefined && { type: '2', link: bytesOfPath(link) }),
  });
}

async function* contentOf<File extends Listed>(
  source: FileSource<File>,
  file: File,
  fd: number | undefined,
): AsyncGenerator<Uint8Array> {
  // Reading a pipe or a socket could block one of the daemon's threads forever.
  if (fd === undefined || !fstatSync(fd).isFile()) throw invalidOutput();
  for (let position = 0; position < file.sizeBytes;) {
    const buffer = Buffer.allocUnsafe(Math.min(file.sizeBytes - position, chunkBytes));
    const { bytesRead } = await readAt(fd, buffer, 0, buffer.length, position);
    if (bytesRead === 0) throw changed(file);
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
  if (source.isUnchanged?.(file, fd) === false) throw changed(file);
}

function localFileOf<File extends Listed>(source: FileSource<File>, file: File): LocalFile {
  return {
    sizeBytes: file.sizeBytes,
    async open() {
      using held = new DisposableStack();
      const [opened, ...others] = (await source.open([file])).map((each) => held.use(each));
      if (!opened || others.length > 0 || !fstatSync(opened.fd).isFile()) throw invalidOutput();
      held.move();
      return opened;
    },
    verify(fd) {
      if (source.isUnchanged?.(file, fd) === false) throw changed(file);
    },
  };
}

function changed({ path }: Listed): MusterError {
  return new MusterError('CONFLICT', `${path} changed while it was being read`);
}

/** Makes a call whose result is `workOutputs.descriptors`, and takes them. */
export async function receiveDescriptors(
  descriptors: Descriptors,
  call: () => Promise<unknown>,
): Promise<readonly Descriptor[]> {
  const slots = openSlots.get(descriptors) ?? new Slots(4);
  openSlots.set(descriptors, slots);
  using _ = await slots.take();
  const numbers = checked(workOutputs.descriptors, await call());
  using held = new DisposableStack();
  const taken = numbers.map((number) => held.use(descriptors.take(number)));
  held.move();
  return taken;
}

export function checked<Schema extends TSchema>(schema: Schema, output: unknown): Static<Schema> {
  if (matches(schema, output)) return output;
  throw invalidOutput();
}

function invalidOutput(): MusterError {
  const message = "the process that handles the task's files sent an invalid response";
  return new MusterError('INTERNAL', message);
}
