/**
 * Frames of remote memory, as docs/guides/remote-memory.md says: 24 bytes of header, then the payload; all numbers
 * big-endian. Version 1 is Ether's; version 2 has arguments in the payload and many requests under way.
 */

export const frameMagic = 0xe7e7e7e7;
export const headerBytes = 24;
export const payloadBytesMax = 16 << 20;

export const commands = {
  PING: 0x01,
  PONG: 0x02,
  AUTH: 0x0f,
  ALLOC: 0x10,
  FREE: 0x11,
  REALLOC: 0x12,
  GRANT: 0x13,
  LIST: 0x14,
  WRITE: 0x20,
  READ: 0x21,
  CAS: 0x22,
  ADD: 0x23,
  STAT: 0x24,
  BATCH: 0x25,
  /** Between machines that have the same region: see `Replicas`. */
  COPY: 0x26,
  SPAWN: 0x30,
  PROC_STATUS: 0x31,
  PROC_KILL: 0x32,
  PROC_STDOUT: 0x33,
  PROC_STDERR: 0x34,
  PROC_WAIT: 0x35,
  ROUTE_REQUEST: 0x44,
  GPU_COUNT: 0x50,
  GPU_INFO: 0x51,
  OK: 0xf0,
  ERROR: 0xff,
} as const;

export const memoryErrors = {
  NOMEM: -1,
  INVALID: -2,
  CORRUPT: -3,
  OVERFLOW: -4,
  NETWORK: -5,
  TIMEOUT: -6,
  NOTFOUND: -7,
  DENIED: -8,
  QUOTA: -9,
  BUSY: -10,
} as const;

/** When a region is freed by itself. */
export const leases = { connection: 0, time: 1, untilFreed: 2 } as const;
/** REALLOC: the lease stays as it is. */
export const sameLease = 255;

/** Bits of what somebody may do with a region. */
export const rights = { read: 1, write: 2, own: 4 } as const;

/**
 * Names a region of the cluster: 16 bits that lead to its node, and 48 that nobody can guess. Each part
 * fits a number.
 */
export interface Handle {
  readonly node: number;
  readonly key: number;
}
export const noHandle: Handle = { node: 0, key: 0 };

/** Keys from here on are of regions in the memory of a GPU, which another process of the node has. */
export const gpuKeyMin = 2 ** 47;

export interface Header {
  readonly version: number;
  readonly command: number;
  readonly flags: number;
  readonly handle: Handle;
  /** Version 2: bytes of payload that follow. Version 1: also what ALLOC and READ want, without payload. */
  readonly size: number;
  /** Version 2: copied to the answer. Version 1: 0. */
  readonly requestId: number;
}

const word = 2 ** 32;

/** Above 2^53 not exact, but still larger than anything that can be had. */
export function readUint64(view: DataView, at: number): number {
  return view.getUint32(at) * word + view.getUint32(at + 4);
}

export function writeUint64(view: DataView, at: number, value: number): void {
  view.setUint32(at, Math.floor(value / word));
  view.setUint32(at + 4, value % word);
}

/** @param at where 24 bytes are, whatever they say */
export function readHeader(view: DataView, at: number): Header {
  return {
    version: view.getUint8(at + 4),
    command: view.getUint8(at + 5),
    flags: view.getUint16(at + 6),
    handle: readHandle(view, at + 8),
    size: view.getUint32(at + 16),
    requestId: view.getUint32(at + 20),
  };
}

export function writeHeader(view: DataView, at: number, header: Header): void {
  view.setUint32(at, frameMagic);
  view.setUint8(at + 4, header.version);
  view.setUint8(at + 5, header.command);
  view.setUint16(at + 6, header.flags);
  writeHandle(view, at + 8, header.handle);
  view.setUint32(at + 16, header.size);
  view.setUint32(at + 20, header.requestId);
}

export function readHandle(view: DataView, at: number): Handle {
  return { node: view.getUint16(at), key: view.getUint16(at + 2) * word + view.getUint32(at + 4) };
}

export function writeHandle(view: DataView, at: number, { node, key }: Handle): void {
  view.setUint16(at, node);
  const high = Math.floor(key / word);
  view.setUint16(at + 2, high);
  // As `key % word`, which takes ten times as long.
  view.setUint32(at + 4, key - high * word);
}

/** Sixteen hexadecimal digits. */
export function handleText({ node, key }: Handle): string {
  return node.toString(16).padStart(4, '0') + key.toString(16).padStart(12, '0');
}

/** Undefined: that is none. */
export function parseHandle(text: string): Handle | undefined {
  if (!/^[0-9a-f]{16}$/i.test(text)) return undefined;
  return { node: Number.parseInt(text.slice(0, 4), 16), key: Number.parseInt(text.slice(4), 16) };
}

/** What is said about a region or asked with it, without the payload. */
export type FrameHead = Partial<Header> & { readonly command: number };

/** A whole frame of version 2, unless the header says otherwise. */
export function encodeFrame(head: FrameHead, payload: Uint8Array = new Uint8Array(0)): Uint8Array {
  const frame = new Uint8Array(headerBytes + payload.length);
  const usual = { version: 2, flags: 0, handle: noHandle, size: payload.length, requestId: 0 };
  writeHeader(viewOf(frame), 0, { ...usual, ...head });
  frame.set(payload, headerBytes);
  return frame;
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Room for fixed fields, then what follows them. */
function withTail(fixedBytes: number, tail: string | Uint8Array, write: (view: DataView) => void) {
  const after = typeof tail === 'string' ? encoder.encode(tail) : tail;
  const payload = new Uint8Array(fixedBytes + after.length);
  write(viewOf(payload));
  payload.set(after, fixedBytes);
  return payload;
}

export function decodeText(payload: Uint8Array): string {
  return decoder.decode(payload);
}

/** Arguments of ALLOC, and without a label of REALLOC. */
export interface Allocation {
  readonly size: number;
  /** Of `leases`, or `sameLease`. */
  readonly lease: number;
  /** How long the lease is, when it is a time. */
  readonly seconds: number;
  /** What people call it. */
  readonly label: string;
  /** Of a new region: does it survive a reboot of its machine? */
  readonly isPersistent?: boolean;
  /** Of a new region: how many machines have it, 1 or 2. */
  readonly replicas?: number;
  /** Of a new region: is it in the memory of a GPU? */
  readonly isOnGpu?: boolean;
}
export const allocationBytes = 16;
export const replicasMax = 2;

export function encodeAllocation(allocation: Allocation): Uint8Array {
  const { size, lease, seconds, label } = allocation;
  const { isPersistent = false, replicas = 1, isOnGpu = false } = allocation;
  return withTail(allocationBytes, label, (view) => {
    writeUint64(view, 0, size);
    view.setUint32(8, seconds);
    view.setUint8(12, lease);
    view.setUint8(13, isPersistent ? 1 : 0);
    // As it was before there were any.
    view.setUint8(14, replicas === 1 ? 0 : replicas);
    view.setUint8(15, isOnGpu ? 1 : 0);
  });
}

/** Null: too short, or a field has a value that means nothing. */
export function decodeAllocation(payload: Uint8Array): Allocation | null {
  if (payload.length < allocationBytes) return null;
  const view = viewOf(payload);
  const replicas = Math.max(1, view.getUint8(14));
  if (view.getUint8(13) > 1 || replicas > replicasMax || view.getUint8(15) > 1) return null;
  return {
    size: readUint64(view, 0),
    seconds: view.getUint32(8),
    lease: view.getUint8(12),
    label: decodeText(payload.subarray(allocationBytes)),
    isPersistent: view.getUint8(13) === 1,
    replicas,
    isOnGpu: view.getUint8(15) === 1,
  };
}

/** Arguments of GRANT. */
export interface Grant {
  /** Bits of `rights`; 0 takes all back. */
  readonly rights: number;
  /** As AUTH calls them: `user:anna`. */
  readonly whom: string;
}

export function encodeGrant({ rights: allowed, whom }: Grant): Uint8Array {
  return withTail(1, whom, (view) => view.setUint8(0, allowed));
}

export function decodeGrant(payload: Uint8Array): Grant | null {
  if (payload.length < 2) return null;
  return { rights: viewOf(payload).getUint8(0), whom: decodeText(payload.subarray(1)) };
}

export function encodeWrite(offset: number, data: Uint8Array): Uint8Array {
  return withTail(8, data, (view) => writeUint64(view, 0, offset));
}

export function encodeRead(offset: number, length: number): Uint8Array {
  return withTail(12, '', (view) => {
    writeUint64(view, 0, offset);
    view.setUint32(8, length);
  });
}

/** Arguments of CAS (expected, new) and of ADD (what is added), and the answer of both, without offset. */
export function encodeWords(offset: number | null, ...words: readonly bigint[]): Uint8Array {
  const start = offset === null ? 0 : 8;
  return withTail(start + words.length * 8, '', (view) => {
    if (offset !== null) writeUint64(view, 0, offset);
    for (const [index, each] of words.entries()) view.setBigUint64(start + index * 8, each);
  });
}

/** How one region stands: the answer to STAT, and each entry of LIST. */
export interface RegionFacts {
  readonly handle: Handle;
  readonly size: number;
  /** Until its lease ends; 0 when that is not a time. */
  readonly seconds: number;
  readonly lease: number;
  /** Of who asks. */
  readonly rights: number;
  readonly label: string;
  /** Does it survive a reboot? */
  readonly isPersistent: boolean;
  /** How many machines are to have it. */
  readonly replicas: number;
  /** How many have all of it now. */
  readonly replicasNow: number;
}
const factsBytes = 23;
/** Beside the rights. */
const persistentBit = 8;
const replicatedBit = 16;
/** One of its two machines is missing. */
const aloneBit = 32;

export function encodeFacts(facts: RegionFacts): Uint8Array {
  return withTail(factsBytes, facts.label, (view) => {
    writeHandle(view, 0, facts.handle);
    writeUint64(view, 8, facts.size);
    view.setUint32(16, facts.seconds);
    view.setUint8(20, facts.lease);
    const isReplicated = facts.replicas > 1;
    const kept = isReplicated ? replicatedBit | (facts.replicasNow > 1 ? 0 : aloneBit) : 0;
    view.setUint8(21, facts.rights | (facts.isPersistent ? persistentBit : 0) | kept);
    view.setUint8(22, view.byteLength - factsBytes);
  });
}

/** Entries that follow each other; null: they end in the middle of one. */
export function decodeFacts(payload: Uint8Array): readonly RegionFacts[] | null {
  const view = viewOf(payload);
  const found: RegionFacts[] = [];
  for (let at = 0; at < payload.length; ) {
    if (at + factsBytes > payload.length) return null;
    const end = at + factsBytes + view.getUint8(at + 22);
    if (end > payload.length) return null;
    const bits = view.getUint8(at + 21);
    const replicas = (bits & replicatedBit) === 0 ? 1 : 2;
    found.push({
      handle: readHandle(view, at),
      size: readUint64(view, at + 8),
      seconds: view.getUint32(at + 16),
      lease: view.getUint8(at + 20),
      rights: bits & (rights.read | rights.write | rights.own),
      label: decodeText(payload.subarray(at + factsBytes, end)),
      isPersistent: (bits & persistentBit) !== 0,
      replicas,
      replicasNow: (bits & aloneBit) === 0 ? replicas : 1,
    });
    at = end;
  }
  return found;
}

/** How the memory of a node stands: the answer to STAT without a handle. */
export interface MemoryFacts {
  /** What its owner lends to regions. */
  readonly lentBytes: number;
  /** What all regions take. */
  readonly usedBytes: number;
  readonly regions: number;
  /** What those of who asks take, and may. */
  readonly ownBytes: number;
  readonly ownBytesMax: number;
}
const memoryFactsBytes = 40;

export function encodeMemoryFacts(facts: MemoryFacts): Uint8Array {
  const { lentBytes, usedBytes, regions, ownBytes, ownBytesMax } = facts;
  return withTail(memoryFactsBytes, '', (view) => {
    const numbers = [lentBytes, usedBytes, regions, ownBytes, ownBytesMax];
    for (const [index, number] of numbers.entries()) writeUint64(view, index * 8, number);
  });
}

export function decodeMemoryFacts(payload: Uint8Array): MemoryFacts | null {
  if (payload.length < memoryFactsBytes) return null;
  const view = viewOf(payload);
  return {
    lentBytes: readUint64(view, 0),
    usedBytes: readUint64(view, 8),
    regions: readUint64(view, 16),
    ownBytes: readUint64(view, 24),
    ownBytesMax: readUint64(view, 32),
  };
}

/** Arguments of SPAWN. In numbers, 0 means: as usual. */
export interface Spawn {
  readonly memoryMb: number;
  readonly cpuCores: number;
  readonly gpuCount: number;
  readonly timeoutSeconds: number;
  /** Program and arguments. */
  readonly command: readonly string[];
}

export function encodeSpawn(spawn: Spawn): Uint8Array {
  const { memoryMb, cpuCores, gpuCount, timeoutSeconds, command } = spawn;
  return withTail(16, command.map((argument) => `${argument}\0`).join(''), (view) => {
    const numbers = [memoryMb, cpuCores, gpuCount, timeoutSeconds];
    for (const [index, number] of numbers.entries()) view.setUint32(index * 4, number);
  });
}

/** Null: no command, or its last argument has no end. */
export function decodeSpawn(payload: Uint8Array): Spawn | null {
  if (payload.length < 18 || payload.at(-1) !== 0) return null;
  const view = viewOf(payload);
  return {
    memoryMb: view.getUint32(0),
    cpuCores: view.getUint32(4),
    gpuCount: view.getUint32(8),
    timeoutSeconds: view.getUint32(12),
    command: decodeText(payload.subarray(16, -1)).split('\0'),
  };
}

/** How a process is, as Ether's roadmap numbers it. */
export const processStates = {
  pending: 0,
  running: 1,
  completed: 2,
  failed: 3,
  killed: 4,
  timeout: 5,
} as const;

/** The answer to PROC_STATUS and PROC_WAIT. @param exitCode null: there is none */
export function encodeProcessState(state: number, exitCode: number | null): Uint8Array {
  return withTail(8, '', (view) => {
    view.setUint8(0, state);
    view.setInt32(4, exitCode ?? -1);
  });
}

/** The answer to PROC_STDOUT and PROC_STDERR. */
export function encodeOutput(mayMoreCome: boolean, bytes: Uint8Array): Uint8Array {
  return withTail(1, bytes, (view) => view.setUint8(0, mayMoreCome ? 1 : 0));
}

/** The answer to GPU_INFO, with the fields of Ether's `ether_gpu_info_t` in their order. */
export interface GpuFacts {
  readonly index: number;
  readonly name: string;
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** 86 for 8.6; 0: it has none. */
  readonly capability: number;
  /** Percent. */
  readonly utilization: number;
  /** °C. */
  readonly temperature: number;
}
const gpuNameBytes = 256;
const gpuFactsBytes = 4 + gpuNameBytes + 28;

export function encodeGpu(gpu: GpuFacts): Uint8Array {
  return withTail(gpuFactsBytes, '', (view) => {
    view.setInt32(0, gpu.index);
    // The last byte of the name stays zero.
    const name = new Uint8Array(view.buffer, view.byteOffset + 4, gpuNameBytes - 1);
    encoder.encodeInto(gpu.name, name);
    const at = 4 + gpuNameBytes;
    writeUint64(view, at, gpu.totalBytes);
    writeUint64(view, at + 8, gpu.freeBytes);
    view.setInt32(at + 16, gpu.capability);
    view.setFloat32(at + 20, gpu.utilization);
    view.setFloat32(at + 24, gpu.temperature);
  });
}

/** Why a request of version 2 was refused; version 1 has no payload for it. */
export interface Refusal {
  /** Of `memoryErrors`; others may come with later versions. */
  readonly code: number;
  readonly text: string;
}

export function encodeRefusal({ code, text }: Refusal): Uint8Array {
  return withTail(6, text, (view) => {
    view.setInt32(0, code);
    view.setUint16(4, view.byteLength - 6);
  });
}

export function decodeRefusal(payload: Uint8Array): Refusal | null {
  if (payload.length < 6) return null;
  const view = viewOf(payload);
  return { code: view.getInt32(0), text: decodeText(payload.subarray(6, 6 + view.getUint16(4))) };
}
