/** The SFTP packets that the relay reads and writes, and the matching of responses to requests. */

/** From version 3 of the protocol. A packet has a length, a type and, after the handshake, a request id. */
export const types = {
  version: 2,
  open: 3,
  close: 4,
  read: 5,
  write: 6,
  lstat: 7,
  fstat: 8,
  setstat: 9,
  fsetstat: 10,
  opendir: 11,
  readdir: 12,
  remove: 13,
  rename: 18,
  readlink: 19,
  status: 101,
  handle: 102,
  data: 103,
  name: 104,
  attrs: 105,
  extended: 200,
};
const headerBytes = 9;
export const openFlags = { read: 0x1, write: 0x2, append: 0x4, create: 0x8, truncate: 0x10 };
/** The flag of attributes that include a size. */
export const sizeFlag = 0x1;
/** Every page size is a multiple of this one. */
export const pageBytes = 4096;
/** Each request of the kernel occupies a thread of sshfs, and libfuse starts no more than these. */
export const threadsMax = 10;
/** Positions in the attributes. OpenSSH always sends all fields. */
const sizeAt = 4;
export const modifiedAt = 28;
/** OpenSSH's limit. */
const packetBytesMax = 256 * 1024;

export interface RelayPorts {
  readonly clock: {
    now(): number;
    wallNow(): number;
    after(delayMs: number, callback: () => void): () => void;
  };
  toServer(request: Buffer): void;
  toClient(response: Buffer): void;
  /** Closes the tunnel, which loses the attempt. */
  abort(): void;
}

/** Handles a response, and returns whether sshfs gets it. */
type Step = (type: number, body: Buffer) => boolean;

/** Added requests use the id of their cause, because the server responds in order. */
export class Steps {
  readonly #byId = new Map<number, Step[]>();

  expect(id: number, step: Step): void {
    this.#byId.set(id, [...(this.#byId.get(id) ?? []), step]);
  }

  /** Returns whether sshfs gets the response. */
  respond(type: number, id: number, body: Buffer): boolean {
    const step = this.#byId.get(id)?.shift();
    if (this.#byId.get(id)?.length === 0) this.#byId.delete(id);
    return step?.(type, body) ?? true;
  }
}

/** Splits a stream into packets. */
export class Packets {
  #chunks: Buffer[] = [];
  #sizeBytes = 0;
  #neededBytes = 4;

  add(chunk: Buffer): Buffer[] {
    this.#chunks.push(chunk);
    this.#sizeBytes += chunk.length;
    if (this.#sizeBytes < this.#neededBytes) return [];
    const packets: Buffer[] = [];
    let rest = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    for (;;) {
      this.#neededBytes = rest.length < 4 ? 4 : 4 + rest.readUInt32BE(0);
      if (this.#neededBytes > 4 + packetBytesMax)
        throw new RangeError('an SFTP packet is too long');
      if (rest.length < this.#neededBytes) break;
      packets.push(rest.subarray(0, this.#neededBytes));
      rest = rest.subarray(this.#neededBytes);
    }
    this.#chunks = rest.length > 0 ? [rest] : [];
    this.#sizeBytes = rest.length;
    return packets;
  }
}

export function partsOf(packet: Buffer): [type: number, id: number, body: Buffer] {
  return [packet.readUInt8(4), packet.readUInt32BE(5), packet.subarray(headerBytes)];
}

export function packetOf(type: number, id: number, ...body: readonly Buffer[]): Buffer {
  const packet = Buffer.concat([Buffer.alloc(headerBytes), ...body]);
  packet.writeUInt32BE(packet.length - 4, 0);
  packet.writeUInt8(type, 4);
  packet.writeUInt32BE(id, 5);
  return packet;
}

/** Splits a body after its first string, such as a path or a handle. */
export function firstString(body: Buffer): [text: string, rest: Buffer] {
  const end = 4 + body.readUInt32BE(0);
  return [body.toString('latin1', 4, end), body.subarray(end)];
}

export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export const stringOf = (text: string) =>
  Buffer.concat([uint32(text.length), Buffer.from(text, 'latin1')]);

export const isSuccess = (type: number, body: Buffer) =>
  type === types.status && body.readUInt32BE(0) === 0;

const endOfFile = 1;

/** The length of the data in the response to a READ, or undefined for an error. */
export function dataBytesOf(type: number, body: Buffer): number | undefined {
  if (type === types.data) return body.readUInt32BE(0);
  return type === types.status && body.readUInt32BE(0) === endOfFile ? 0 : undefined;
}

/** By the error that sshfs reports. It has EIO for a status that version 3 does not define. */
const statusCodes = { ok: 0, EACCES: 3, EPERM: 4, EBADMSG: 5, EOPNOTSUPP: 8, EIO: 255 };

export const statusOf = (id: number, status: keyof typeof statusCodes) =>
  packetOf(types.status, id, uint32(statusCodes[status]));

export const sizeOf = (attributes: Buffer) => Number(attributes.readBigUInt64BE(sizeAt));

export function withSize(attributes: Buffer, sizeBytes: number): Buffer {
  const copy = Buffer.from(attributes);
  copy.writeBigUInt64BE(BigInt(sizeBytes), sizeAt);
  return copy;
}

/** Parses the body of a WRITE. */
export function writeOf(body: Buffer) {
  const [handle, rest] = firstString(body);
  return { handle, offset: Number(rest.readBigUInt64BE(0)), data: rest.subarray(12) };
}

export function writePacket(id: number, handle: string, offset: number, data: Buffer): Buffer {
  const position = Buffer.alloc(8);
  position.writeBigUInt64BE(BigInt(offset));
  return packetOf(types.write, id, stringOf(handle), position, uint32(data.length), data);
}
