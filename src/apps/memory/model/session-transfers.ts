/** Handlers for the commands that access the content of a region: READ, WRITE, CAS and ADD. */
import { copyOf } from '../../../lib/bytes.ts';
import { gpuLostText, outcomeUnknownText } from './errors.ts';
import {
  commands,
  type Header,
  headerBytes,
  memoryErrors,
  payloadBytesMax,
  readUint64,
  rights,
  viewOf,
} from './frames.ts';
import { copyBytes } from './incoming.ts';
import { responseBufferBytesMax } from './outgoing.ts';
import { notPrimaryCode } from './replication.ts';
import { bufferedBytesMax, empty } from './session-framing.ts';
import type { SessionState, Transfer } from './session-state.ts';

/** Handles READ. */
export function read(session: SessionState, head: Header): void {
  const slot = session.findRegion(head, rights.read);
  if (slot < 0) return;
  const offset = readUint64(session.input.view, session.input.start);
  const length = session.input.view.getUint32(session.input.start + 8);
  if (length > payloadBytesMax)
    session.output.respondError(head, memoryErrors.INVALID, 'a READ may request at most 16 MiB');
  else if (session.requireRange(head, slot, offset, length))
    sendRange(session, head, slot, offset, length);
}

/** Responds with a range of a region. A large range is streamed. */
export function sendRange(
  session: SessionState,
  head: Header,
  slot: number,
  offset: number,
  length: number,
): void {
  const regions = session.regions;
  const deviceBuffer = session.memory.deviceBufferOf(slot);
  const isSmall = length <= bufferedBytesMax || session.output.isInBatch;
  if (deviceBuffer !== null) {
    if (isSmall && !session.output.canRespond(head, length)) return;
    // For a streamed read, read one byte now, to detect a failed GPU while an error can still be
    // sent.
    const first = new Uint8Array(isSmall ? length : 1);
    if (!deviceBuffer.read(offset, first))
      return session.output.respondError(head, memoryErrors.CORRUPT, gpuLostText);
    if (isSmall) return session.output.respond(head, first);
  } else if (isSmall) {
    const start = session.memory.startOf(slot) + offset;
    session.output.respond(head, session.memory.bytesOf(slot), commands.OK, start, length);
    return;
  }
  // Send data with the header, so that the client does not wake up for the header alone.
  const isDirect =
    deviceBuffer === null && !regions.isReplicated(slot) && !session.dependsOnUnstored;
  const first = isDirect ? bufferedBytesMax : 0;
  session.output.reserve(headerBytes + first);
  session.output.responses.putHeader(head, commands.OK, length);
  if (isDirect)
    session.output.responses.put(
      session.memory.bytesOf(slot),
      session.memory.startOf(slot) + offset,
      first,
    );
  session.output.flush();
  session.replicated.length = 0;
  session.dependsOnUnstored = false;
  const transfer = { head, offset: offset + first, remainingBytes: length - first };
  session.streamedRead = transfer;
  if (!session.output.hasBackpressure) continueRead(session, transfer);
}

/**
 * Streams a large response until the socket is full. The region is looked up again for each chunk,
 * because it may have been resized or freed.
 */
export function continueRead(session: SessionState, transfer: Transfer): void {
  while (transfer.remainingBytes > 0 && !session.output.hasBackpressure) {
    const { handle } = transfer.head;
    const slot = session.regions.find(handle, session.user, rights.read);
    if (slot === memoryErrors.BUSY)
      return session.waitFor<void>(session.untilLoaded(handle), () =>
        continueRead(session, transfer),
      );
    const end = transfer.offset + transfer.remainingBytes;
    if (slot < 0 || end > session.regions.sizeOf(slot)) {
      // The region was freed mid-response. Closing the connection is the only way to report that.
      session.end();
      return;
    }
    const count = Math.min(transfer.remainingBytes, responseBufferBytesMax);
    const chunk = chunkOf(session, slot, transfer.offset, count);
    if (chunk === null) return session.end();
    const isUnstored = session.regions.persistent.changes.hasUnstored(handle.key);
    if (isUnstored || session.regions.isReplicated(slot))
      return sendWhenDurable(session, transfer, copyOf(chunk), isUnstored);
    const taken = session.wire.write(chunk, chunk.length);
    transfer.offset += taken;
    transfer.remainingBytes -= taken;
    if (taken < count) return;
  }
  if (transfer.remainingBytes === 0) session.streamedRead = null;
}

/** Holds a chunk until the disk or the backup has it, so that no client sees data that a crash could lose. */
function sendWhenDurable(
  session: SessionState,
  transfer: Transfer,
  bytes: Uint8Array,
  waitsForDisk: boolean,
): void {
  const { persistent, replicas } = session.regions;
  session.waitFor<number>(
    (done) =>
      waitsForDisk
        ? persistent.changes.whenStored(done)
        : replicas?.whenReplicated(transfer.head.handle, done),
    (code) => {
      transfer.offset += bytes.length;
      transfer.remainingBytes -= bytes.length;
      if (code < 0) session.end();
      else {
        session.output.send(bytes);
        continueRead(session, transfer);
      }
    },
  );
}

/** Returns a range of a region's bytes, or null if the GPU that held the region has failed. */
function chunkOf(
  session: SessionState,
  slot: number,
  offset: number,
  length: number,
): Uint8Array | null {
  const deviceBuffer = session.memory.deviceBufferOf(slot);
  if (deviceBuffer === null) {
    const start = session.memory.startOf(slot) + offset;
    return session.memory.bytesOf(slot).subarray(start, start + length);
  }
  const chunk = new Uint8Array(length);
  return deviceBuffer.read(offset, chunk) ? chunk : null;
}

/** Handles a WRITE whose payload is fully buffered. */
export function write(session: SessionState, head: Header): void {
  const slot = session.findRegion(head, rights.write);
  if (slot < 0) return;
  if (head.size < 8) {
    session.output.respondError(
      head,
      memoryErrors.INVALID,
      'a WRITE payload must start with an 8-byte offset',
    );
    return;
  }
  const offset = readUint64(session.input.view, session.input.start);
  const length = head.size - 8;
  if (session.requireRange(head, slot, offset, length))
    storeRange(session, head, slot, offset, { from: session.input.start + 8, length });
}

/** A range of bytes within a source buffer. */
interface ByteRange {
  readonly from: number;
  readonly length: number;
}

/** Copies bytes of the current request into a region and responds. */
export function storeRange(
  session: SessionState,
  head: Header,
  slot: number,
  offset: number,
  { from, length }: ByteRange,
): void {
  const isStored = copyIntoRegion(session, slot, offset, session.input.bytes, { from, length });
  if (!isStored) return session.output.respondError(head, memoryErrors.CORRUPT, gpuLostText);
  session.regions.changed(slot, offset, length);
  session.output.respond(head, empty);
}

/** Writes bytes to a region. Returns false if the GPU that held the region has failed. */
function copyIntoRegion(
  session: SessionState,
  slot: number,
  offset: number,
  bytes: Uint8Array,
  { from, length }: ByteRange,
): boolean {
  const deviceBuffer = session.memory.deviceBufferOf(slot);
  if (deviceBuffer !== null) return deviceBuffer.write(offset, bytes.subarray(from, from + length));
  const to = session.memory.startOf(slot) + offset;
  copyBytes(bytes, from, length, session.memory.bytesOf(slot), to);
  return true;
}

/** Starts a large WRITE, whose data is copied into the region as it arrives. */
export function beginWrite(session: SessionState, head: Header): void {
  const isVersion1 = head.version === 1;
  const offset = isVersion1 ? 0 : readUint64(session.input.view, session.input.start);
  const length = isVersion1 ? head.size : head.size - 8;
  const slot = session.requireClient(head) ? session.findRegion(head, rights.write) : -1;
  if (slot >= 0 && session.requireRange(head, slot, offset, length))
    session.streamedWrite = { head, offset, remainingBytes: length };
  else session.input.skipped = length;
  // Clearing `replicated` skips the usual wait for the backup after this request, because an
  // accepted write waits after its last chunk instead. An error response still has to wait.
  if (session.streamedWrite !== null) session.replicated.length = 0;
}

/** Consumes the available data of a large WRITE. Returns false if more input is needed. */
export function continueWrite(
  session: SessionState,
  transfer: Transfer,
  available: number,
): boolean {
  if (transfer.failure !== undefined) {
    session.streamedWrite = null;
    session.input.skipped = transfer.remainingBytes;
    session.output.respondError(transfer.head, transfer.failure, outcomeUnknownText);
    return true;
  }
  const slot = session.regions.find(transfer.head.handle, session.user, rights.write);
  if (slot === memoryErrors.BUSY) {
    session.waitFor<void>(session.untilLoaded(transfer.head.handle), () => {});
    return true;
  }
  if (slot < 0 || transfer.offset + transfer.remainingBytes > session.regions.sizeOf(slot)) {
    session.streamedWrite = null;
    session.input.skipped = transfer.remainingBytes;
    session.output.respondError(
      transfer.head,
      memoryErrors.NOTFOUND,
      'the region was freed during the write',
    );
    return true;
  }
  const count = Math.min(available, transfer.remainingBytes);
  if (count === 0) return false;
  const bytes = session.input.peekUpTo(count);
  if (!copyIntoRegion(session, slot, transfer.offset, bytes, { from: 0, length: bytes.length })) {
    session.streamedWrite = null;
    session.input.skipped = transfer.remainingBytes;
    session.output.respondError(transfer.head, memoryErrors.CORRUPT, gpuLostText);
    return true;
  }
  session.input.consume(bytes.length);
  transfer.offset += count;
  transfer.remainingBytes -= count;
  const { handle } = transfer.head;
  const isReplicated = session.regions.isReplicated(slot);
  // Record each chunk as it arrives, because other sessions can already read it.
  session.regions.changed(slot, transfer.offset - count, count);
  if (transfer.remainingBytes > 0) {
    if (isReplicated) followBackup(session, transfer);
    return true;
  }
  session.streamedWrite = null;
  if (isReplicated) session.replicated.push(handle);
  session.output.respond(transfer.head, empty);
  return true;
}

/** Fails a large WRITE if its data so far is not replicated. Suspends it only if the window is full. */
function followBackup(session: SessionState, transfer: Transfer): void {
  const { replicas } = session.regions;
  const { handle } = transfer.head;
  const settle = (code: number) => {
    if (code >= 0 || session.isEnded || session.streamedWrite !== transfer) return;
    if (code === notPrimaryCode) session.end();
    else transfer.failure = code;
  };
  if (replicas?.isBehind(handle))
    session.waitFor<number>((done) => replicas.whenReplicated(handle, done), settle);
  else replicas?.whenReplicated(handle, settle);
}

/** Handles CAS and ADD. */
export function updateAtomically(session: SessionState, head: Header): void {
  const isCas = head.command === commands.CAS;
  const slot = session.findRegion(head, rights.read | rights.write);
  const { view, start: at } = session.input;
  const offset = slot < 0 ? 0 : readUint64(view, at);
  if (slot < 0 || !session.requireRange(head, slot, offset, 8)) return;
  const deviceBuffer = session.memory.deviceBufferOf(slot);
  const copy = deviceBuffer === null ? empty : new Uint8Array(8);
  if (deviceBuffer?.read(offset, copy) === false)
    return session.output.respondError(head, memoryErrors.CORRUPT, gpuLostText);
  const region = viewOf(deviceBuffer === null ? session.memory.bytesOf(slot) : copy);
  const start = deviceBuffer === null ? session.memory.startOf(slot) + offset : 0;
  const before = region.getBigUint64(start);
  const first = view.getBigUint64(at + 8);
  const sum = BigInt.asUintN(64, before + first);
  if (!isCas) region.setBigUint64(start, sum);
  else if (before === first) region.setBigUint64(start, view.getBigUint64(at + 16));
  if (deviceBuffer?.write(offset, copy) === false)
    return session.output.respondError(head, memoryErrors.CORRUPT, gpuLostText);
  session.regions.changed(slot, offset, 8);
  session.output.reserve(headerBytes + 8);
  session.output.responses.putHeader(head, commands.OK, 8);
  session.output.responses.view.setBigUint64(session.output.responses.length, isCas ? before : sum);
  session.output.responses.length += 8;
}
