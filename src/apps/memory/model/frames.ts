/**
 * Wire format of the remote memory protocol, as specified in docs/reference/memory-protocol.md. A frame
 * is a 24-byte header followed by the payload, and all numbers are big-endian. Version 1 is the
 * protocol of Ether, a separate remote memory project whose clients Muster supports. Version 2
 * moves arguments into the payload and allows many requests in flight.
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
  /** Replication from primary to backup. See `Replication`. */
  COPY: 0x26,
  SPAWN: 0x30,
  PROC_STATUS: 0x31,
  PROC_KILL: 0x32,
  PROC_STDOUT: 0x33,
  PROC_STDERR: 0x34,
  PROC_WAIT: 0x35,
  NODE_LIST: 0x43,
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

/** Lease types, which determine when a region is freed automatically. */
export const leases = { connection: 0, time: 1, untilFreed: 2 } as const;
/** Lease value for REALLOC that keeps the current lease. */
export const sameLease = 255;

/** Permission bits for a region. */
export const rights = { read: 1, write: 2, own: 4 } as const;

/**
 * Identifies a region in the cluster: a 16-bit prefix of its node's id and an unguessable 48-bit
 * key. The parts are stored separately, so that each fits in a JavaScript number.
 */
export interface Handle {
  readonly node: number;
  readonly key: number;
}
export const noHandle: Handle = { node: 0, key: 0 };

/** Keys at or above this value identify regions in GPU memory, which a separate process holds. */
export const gpuKeyMin = 2 ** 47;

export interface Header {
  readonly version: number;
  readonly command: number;
  readonly flags: number;
  readonly handle: Handle;
  /**
   * The payload length. In version 1, ALLOC and READ have no payload, and this field holds the
   * number of bytes to allocate or read.
   */
  readonly size: number;
  /** Echoed in the response in version 2. Always 0 in version 1. */
  readonly requestId: number;
}

const word = 2 ** 32;

/**
 * Reads a 64-bit integer as a number. Values above 2^53 lose precision, which is harmless because
 * they still exceed every valid size.
 */
export function readUint64(view: DataView, at: number): number {
  return view.getUint32(at) * word + view.getUint32(at + 4);
}

export function writeUint64(view: DataView, at: number, value: number): void {
  view.setUint32(at, Math.floor(value / word));
  view.setUint32(at + 4, value % word);
}

/** Decodes the 24 bytes at offset `at` without validating them. */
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
  // Equivalent to `key % word`, which is ten times slower.
  view.setUint32(at + 4, key - high * word);
}

/** Formats a handle as sixteen hexadecimal digits. */
export function handleText({ node, key }: Handle): string {
  return node.toString(16).padStart(4, '0') + key.toString(16).padStart(12, '0');
}

/** Returns undefined if the text is not a valid handle. */
export function parseHandle(text: string): Handle | undefined {
  if (!/^[0-9a-f]{16}$/i.test(text)) return undefined;
  return { node: Number.parseInt(text.slice(0, 4), 16), key: Number.parseInt(text.slice(4), 16) };
}

/** A frame header in which only the command is required. */
export type FrameHead = Partial<Header> & { readonly command: number };

/** Encodes a complete frame. The version defaults to 2. */
export function encodeFrame(head: FrameHead, payload: Uint8Array = new Uint8Array(0)): Uint8Array {
  const frame = new Uint8Array(headerBytes + payload.length);
  const defaults = { version: 2, flags: 0, handle: noHandle, size: payload.length, requestId: 0 };
  writeHeader(viewOf(frame), 0, { ...defaults, ...head });
  frame.set(payload, headerBytes);
  return frame;
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Builds a payload from fixed-size fields and a variable-length tail. */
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

/** Arguments of ALLOC and REALLOC. REALLOC has no label. */
export interface Allocation {
  readonly size: number;
  /** A value of `leases`, or `sameLease`. */
  readonly lease: number;
  /** Duration of a timed lease. */
  readonly seconds: number;
  /** A human-readable name. */
  readonly label: string;
  /** ALLOC only: whether the region survives a reboot of its node. */
  readonly isPersistent?: boolean;
  /** ALLOC only: the number of nodes that hold the region, 1 or 2. */
  readonly replicas?: number;
  /** ALLOC only: whether the region is in GPU memory. */
  readonly isOnGpu?: boolean;
  /** ALLOC only: whether the request may be forwarded to an untrusted node. */
  readonly allowUntrusted?: boolean;
  /** ALLOC only: if set, the cluster selects the node. Otherwise the receiving node holds the region. */
  readonly placement?: Placement | undefined;
}

/** Restricts where the cluster places a region. */
export interface Placement {
  /** A node selector, or empty for any node. */
  readonly selector: string;
  /** The index of a GPU as in GPU_INFO, or null for any. */
  readonly gpuIndex: number | null;
}
/** The bits of the flags byte in ALLOC. SPAWN uses the same bit for untrusted nodes. */
const gpuFlag = 1;
const untrustedFlag = 2;
const placementFlag = 4;
const anyGpu = 0xffff;
export const allocationBytes = 16;
export const replicasMax = 2;

export function encodeAllocation(allocation: Allocation): Uint8Array {
  const { size, lease, seconds, label } = allocation;
  const { isPersistent = false, replicas = 1, isOnGpu = false, placement } = allocation;
  const tail = placement ? `${placement.selector}\0${label}` : label;
  const flags =
    (isOnGpu ? gpuFlag : 0) |
    (allocation.allowUntrusted ? untrustedFlag : 0) |
    (placement ? placementFlag : 0);
  return withTail(allocationBytes + (placement ? 2 : 0), tail, (view) => {
    writeUint64(view, 0, size);
    view.setUint32(8, seconds);
    view.setUint8(12, lease);
    view.setUint8(13, isPersistent ? 1 : 0);
    // A single replica is encoded as 0, as it was before replication existed.
    view.setUint8(14, replicas === 1 ? 0 : replicas);
    view.setUint8(15, flags);
    if (placement) view.setUint16(allocationBytes, placement.gpuIndex ?? anyGpu);
  });
}

/** Returns null if the payload is too short or a field is out of range. */
export function decodeAllocation(payload: Uint8Array): Allocation | null {
  if (payload.length < allocationBytes) return null;
  const view = viewOf(payload);
  const replicas = Math.max(1, view.getUint8(14));
  const flags = view.getUint8(15);
  const allFlags = gpuFlag | untrustedFlag | placementFlag;
  if (view.getUint8(13) > 1 || replicas > replicasMax || flags > allFlags) return null;
  let labelAt = allocationBytes;
  let placement: Placement | undefined;
  if ((flags & placementFlag) !== 0) {
    const selectorAt = allocationBytes + 2;
    labelAt = payload.indexOf(0, selectorAt) + 1;
    if (labelAt === 0) return null;
    const gpu = view.getUint16(allocationBytes);
    if (gpu !== anyGpu && (flags & gpuFlag) === 0) return null;
    const selector = decodeText(payload.subarray(selectorAt, labelAt - 1));
    placement = { selector, gpuIndex: gpu === anyGpu ? null : gpu };
  }
  return {
    size: readUint64(view, 0),
    seconds: view.getUint32(8),
    lease: view.getUint8(12),
    label: decodeText(payload.subarray(labelAt)),
    isPersistent: view.getUint8(13) === 1,
    replicas,
    isOnGpu: (flags & gpuFlag) !== 0,
    ...((flags & untrustedFlag) !== 0 && { allowUntrusted: true }),
    ...(placement && { placement }),
  };
}

/** Arguments of GRANT. */
export interface Grant {
  /** Bits of `rights`. 0 revokes the grant. */
  readonly rights: number;
  /** The grantee's name as AUTH returns it, such as `user:anna`. */
  readonly grantee: string;
}

export function encodeGrant({ rights: allowed, grantee }: Grant): Uint8Array {
  return withTail(1, grantee, (view) => view.setUint8(0, allowed));
}

export function decodeGrant(payload: Uint8Array): Grant | null {
  if (payload.length < 2) return null;
  return { rights: viewOf(payload).getUint8(0), grantee: decodeText(payload.subarray(1)) };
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

/**
 * Encodes an offset and 64-bit values. CAS takes the expected and the new value, and ADD takes the
 * addend. A null offset is omitted, which gives the payload of a response to these commands.
 */
export function encodeWords(offset: number | null, ...words: readonly bigint[]): Uint8Array {
  const start = offset === null ? 0 : 8;
  return withTail(start + words.length * 8, '', (view) => {
    if (offset !== null) writeUint64(view, 0, offset);
    for (const [index, each] of words.entries()) view.setBigUint64(start + index * 8, each);
  });
}

/** The metadata of one region: the response to STAT, and each entry of LIST. */
export interface RegionInfo {
  readonly handle: Handle;
  readonly size: number;
  /** Time left on a timed lease. 0 for other leases. */
  readonly seconds: number;
  readonly lease: number;
  /** The caller's permission bits. */
  readonly rights: number;
  readonly label: string;
  /** Whether the region survives a reboot. */
  readonly isPersistent: boolean;
  /** The desired number of replicas. */
  readonly replicas: number;
  /** The number of replicas that are in sync. */
  readonly replicasNow: number;
}
const regionInfoBytes = 23;
/** Flags that share a byte with the permission bits. */
const persistentBit = 8;
const replicatedBit = 16;
/** The region is replicated but has no backup in sync. */
const degradedBit = 32;

export function encodeRegionInfo(info: RegionInfo): Uint8Array {
  return withTail(regionInfoBytes, info.label, (view) => {
    writeHandle(view, 0, info.handle);
    writeUint64(view, 8, info.size);
    view.setUint32(16, info.seconds);
    view.setUint8(20, info.lease);
    const isReplicated = info.replicas > 1;
    const replicationBits = isReplicated
      ? replicatedBit | (info.replicasNow > 1 ? 0 : degradedBit)
      : 0;
    view.setUint8(21, info.rights | (info.isPersistent ? persistentBit : 0) | replicationBits);
    view.setUint8(22, view.byteLength - regionInfoBytes);
  });
}

/** Decodes consecutive entries. Returns null if the last one is truncated. */
export function decodeRegionInfo(payload: Uint8Array): readonly RegionInfo[] | null {
  const view = viewOf(payload);
  const found: RegionInfo[] = [];
  for (let at = 0; at < payload.length;) {
    if (at + regionInfoBytes > payload.length) return null;
    const end = at + regionInfoBytes + view.getUint8(at + 22);
    if (end > payload.length) return null;
    const bits = view.getUint8(at + 21);
    const replicas = (bits & replicatedBit) === 0 ? 1 : 2;
    found.push({
      handle: readHandle(view, at),
      size: readUint64(view, at + 8),
      seconds: view.getUint32(at + 16),
      lease: view.getUint8(at + 20),
      rights: bits & (rights.read | rights.write | rights.own),
      label: decodeText(payload.subarray(at + regionInfoBytes, end)),
      isPersistent: (bits & persistentBit) !== 0,
      replicas,
      replicasNow: (bits & degradedBit) === 0 ? replicas : 1,
    });
    at = end;
  }
  return found;
}

/** The memory statistics of a node: the response to STAT without a handle. */
export interface MemoryStats {
  /** The memory that the node lends for regions. */
  readonly lentBytes: number;
  /** The memory used by all regions. */
  readonly usedBytes: number;
  readonly regions: number;
  /** The memory used by the caller's regions. `ownBytesMax` is the caller's quota. */
  readonly ownBytes: number;
  readonly ownBytesMax: number;
}
const memoryStatsBytes = 40;

export function encodeMemoryStats(info: MemoryStats): Uint8Array {
  const { lentBytes, usedBytes, regions, ownBytes, ownBytesMax } = info;
  return withTail(memoryStatsBytes, '', (view) => {
    const numbers = [lentBytes, usedBytes, regions, ownBytes, ownBytesMax];
    for (const [index, number] of numbers.entries()) writeUint64(view, index * 8, number);
  });
}

export function decodeMemoryStats(payload: Uint8Array): MemoryStats | null {
  if (payload.length < memoryStatsBytes) return null;
  const view = viewOf(payload);
  return {
    lentBytes: readUint64(view, 0),
    usedBytes: readUint64(view, 8),
    regions: readUint64(view, 16),
    ownBytes: readUint64(view, 24),
    ownBytesMax: readUint64(view, 32),
  };
}

/** Arguments of SPAWN. In numeric fields, 0 selects the default. */
export interface Spawn {
  readonly memoryMb: number;
  readonly cpuCores: number;
  readonly gpuCount: number;
  readonly timeoutSeconds: number;
  /** Whether the process may run on an untrusted node. */
  readonly allowUntrusted?: boolean;
  /** The executable and its arguments. */
  readonly command: readonly string[];
}

export function encodeSpawn(spawn: Spawn): Uint8Array {
  const { memoryMb, cpuCores, gpuCount, timeoutSeconds, command } = spawn;
  return withTail(16, command.map((argument) => `${argument}\0`).join(''), (view) => {
    const numbers = [memoryMb, cpuCores, gpuCount, timeoutSeconds];
    for (const [index, number] of numbers.entries()) view.setUint32(index * 4, number);
    view.setUint16(8, spawn.allowUntrusted ? untrustedFlag : 0);
  });
}

/** Returns null if a flag is unknown, the command is missing or its last argument is not NUL-terminated. */
export function decodeSpawn(payload: Uint8Array): Spawn | null {
  if (payload.length < 18 || payload.at(-1) !== 0) return null;
  const view = viewOf(payload);
  const flags = view.getUint16(8);
  if ((flags & ~untrustedFlag) !== 0) return null;
  return {
    ...(flags !== 0 && { allowUntrusted: true }),
    memoryMb: view.getUint32(0),
    cpuCores: view.getUint32(4),
    gpuCount: view.getUint16(10),
    timeoutSeconds: view.getUint32(12),
    command: decodeText(payload.subarray(16, -1)).split('\0'),
  };
}

/**
 * The states of a process that was started with SPAWN. The numbers come from the Ether project's
 * roadmap.
 */
export const processStates = {
  pending: 0,
  running: 1,
  completed: 2,
  failed: 3,
  killed: 4,
  timeout: 5,
} as const;

/** Encodes the response to PROC_STATUS and PROC_WAIT. A null exit code is sent as -1. */
export function encodeProcessState(state: number, exitCode: number | null): Uint8Array {
  return withTail(8, '', (view) => {
    view.setUint8(0, state);
    view.setInt32(4, exitCode ?? -1);
  });
}

/** Encodes the response to PROC_STDOUT and PROC_STDERR. */
export function encodeOutput(mayMoreCome: boolean, bytes: Uint8Array): Uint8Array {
  return withTail(1, bytes, (view) => view.setUint8(0, mayMoreCome ? 1 : 0));
}

/** The response to GPU_INFO. The fields match Ether's `ether_gpu_info_t`, in the same order. */
export interface GpuInfoPayload {
  readonly index: number;
  readonly name: string;
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** The compute capability, such as 86 for 8.6, or 0 if the GPU has none. */
  readonly capability: number;
  /** Percent. */
  readonly utilization: number;
  /** °C. */
  readonly temperature: number;
}
const gpuNameBytes = 256;
const gpuInfoBytes = 4 + gpuNameBytes + 28;

export function encodeGpu(gpu: GpuInfoPayload): Uint8Array {
  return withTail(gpuInfoBytes, '', (view) => {
    view.setInt32(0, gpu.index);
    // The last byte stays zero to terminate the name.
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

/** One entry of the response to NODE_LIST. The fields follow Ether's `ether_node_info_t`. */
export interface NodeInfoPayload {
  readonly id: string;
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly isTrusted: boolean;
  readonly lentBytes: number;
  readonly freeBytes: number;
  readonly cpus: number;
  readonly gpus: number;
  /** Seconds since 1970. */
  readonly lastSeenSeconds: number;
}

export function encodeNodeInfo(node: NodeInfoPayload): Uint8Array {
  return withTail(35, `${node.id}\0${node.name}\0${node.host}\0`, (view) => {
    writeUint64(view, 0, node.lentBytes);
    writeUint64(view, 8, node.freeBytes);
    writeUint64(view, 16, node.lastSeenSeconds);
    view.setUint32(24, node.cpus);
    view.setUint32(28, node.gpus);
    view.setUint16(32, node.port);
    view.setUint8(34, node.isTrusted ? 1 : 0);
  });
}

/** The payload of an ERROR response in version 2. Version 1 errors have no payload. */
export interface ErrorPayload {
  /** A value of `memoryErrors`. Later versions may add others. */
  readonly code: number;
  readonly text: string;
}

export function encodeErrorPayload({ code, text }: ErrorPayload): Uint8Array {
  return withTail(6, text, (view) => {
    view.setInt32(0, code);
    view.setUint16(4, view.byteLength - 6);
  });
}

export function decodeErrorPayload(payload: Uint8Array): ErrorPayload | null {
  if (payload.length < 6) return null;
  const view = viewOf(payload);
  return { code: view.getInt32(0), text: decodeText(payload.subarray(6, 6 + view.getUint16(4))) };
}
