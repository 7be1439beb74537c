/** Framing rules of a memory session: size limits, header validation and the splitting of batches. */
import {
  commands,
  frameMagic,
  type Header,
  headerBytes,
  payloadBytesMax,
  readHeader,
  viewOf,
} from './frames.ts';

/** A payload or READ response up to this size is buffered. Larger reads and writes are streamed. */
export const bufferedBytesMax = 64 << 10;
/** Limit for one read or write of a region on another node, which is buffered while it is forwarded. */
export const forwardedBytesMax = 1 << 20;
/** Size of the offset at the start of a READ or WRITE payload. */
export const offsetBytes = 8;
/** Offset of the handle in a header. */
export const handleAt = 8;
export const empty: Uint8Array = new Uint8Array(0);

/** Returns an error message, or null if the header is valid. */
export function headerProblem(head: Header): string | null {
  const { version, command, flags, size, requestId } = head;
  if (version !== 1 && version !== 2) return `unsupported protocol version ${version}`;
  if (flags !== 0) return 'flags must be 0';
  if (version === 1 && requestId !== 0) return 'the request ID must be 0 in protocol version 1';
  const sizeMax = command === commands.WRITE ? payloadBytesMax : bufferedBytesMax;
  return isSizeFieldArgument(head) || size <= sizeMax
    ? null
    : `the payload may have at most ${sizeMax} bytes`;
}

/** In version 1, the size field of ALLOC and READ is the requested size, and no payload follows. */
export function isSizeFieldArgument({ version, command }: Header): boolean {
  return version === 1 && (command === commands.ALLOC || command === commands.READ);
}

/** Returns true if the command modifies the content of a region. */
export function isMutation(command: number): boolean {
  return command === commands.WRITE || command === commands.CAS || command === commands.ADD;
}

/** Returns true if the request addresses an existing region. */
export function addressesRegion({ version, command, handle }: Header): boolean {
  const isAbout =
    command >= commands.FREE && command <= commands.BATCH && command !== commands.LIST;
  const isInVersion1 =
    command === commands.FREE || command === commands.READ || command === commands.WRITE;
  return (version === 1 ? isInVersion1 : isAbout) && handle.key !== 0;
}

/** Returns the headers of consecutive, complete frames. */
export function headersOf(frames: Uint8Array): readonly Header[] {
  const heads: Header[] = [];
  const view = viewOf(frames);
  for (let at = 0; at < frames.length; at += headerBytes + (heads.at(-1)?.size ?? 0))
    heads.push(readHeader(view, at));
  return heads;
}

/** Splits a BATCH payload into frames. Returns null unless all of them are complete version 2 frames. */
export function splitBatch(
  view: DataView,
  start: number,
  end: number,
): readonly { readonly head: Header; readonly payloadAt: number }[] | null {
  const frames = [];
  for (let at = start; at < end;) {
    if (end - at < headerBytes || view.getUint32(at) !== frameMagic) return null;
    const head = readHeader(view, at);
    const payloadAt = at + headerBytes;
    at = payloadAt + head.size;
    if (at > end || head.version !== 2 || head.flags !== 0) return null;
    frames.push({ head, payloadAt });
  }
  return frames;
}
