/**
 * Makes up for shortcomings of sshfs in the SFTP stream of a mount.
 *
 * sshfs sets the owner and times of a symbolic link with a request that follows the link. Its attribute
 * cache is keyed by path, so it must be off, which would cost a round trip for each read(2). And after
 * rewinddir(3), it reads on at the end of the directory, which then appears empty.
 */

/** From version 3 of the protocol. A packet has a length, a type and, after the handshake, a request id. */
const types = {
  version: 2,
  close: 4,
  read: 5,
  lstat: 7,
  fstat: 8,
  setstat: 9,
  opendir: 11,
  readdir: 12,
  status: 101,
  handle: 102,
  attrs: 105,
  extended: 200,
};
const headerBytes = 9;
const ownerAndTimesFlags = 0x2 | 0x8;
const lsetstat = Buffer.from('\0\0\0\x14lsetstat@openssh.com');
/** OpenSSH's limit. */
const packetBytesMax = 256 * 1024;
const handleBytesMax = 260;
const handlesMax = 256;
const attributesMs = 1000;

/** Splits a stream into packets. */
class Packets {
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

interface Listing {
  readonly path: Buffer;
  /** The handle that is read after a rewind. The first one stays open, so that the server cannot reuse it. */
  reopened?: Buffer | undefined;
  isAtEnd?: boolean;
}

/** Sends a request to the server. */
type Send = (request: Buffer) => void;
/** Returns whether sshfs gets the response. */
type Step = (type: number, body: Buffer, send: Send) => boolean;

/** Opens a directory again if it is read past its end. With `sync_readdir`, only a rewind does that. */
class Listings {
  readonly #byHandle = new Map<string, Listing>();
  /** By request id. Added requests use the id of their cause, because the server responds in order. */
  readonly #steps = new Map<number, Step[]>();

  request(packet: Buffer): Buffer[] {
    const [type, id, body] = partsOf(packet);
    if (type === types.opendir) {
      const path = Buffer.from(body);
      this.#expect(id, (result, handle) => {
        if (result === types.handle) this.#byHandle.set(handle.toString('latin1'), { path });
        return true;
      });
      return [packet];
    }
    const listing = this.#byHandle.get(body.toString('latin1'));
    if (listing === undefined) return [packet];
    if (type === types.readdir && !listing.isAtEnd)
      return [this.#read(id, listing, listing.reopened ?? body)];
    const closing = listing.reopened ? [packetOf(types.close, id, listing.reopened)] : [];
    if (listing.reopened) this.#expect(id, () => false);
    listing.reopened = undefined;
    if (type === types.close) {
      this.#byHandle.delete(body.toString('latin1'));
      return [...closing, packet];
    }
    this.#expect(id, (result, handle, send) => {
      if (result !== types.handle) return true;
      listing.reopened = Buffer.from(handle);
      send(this.#read(id, listing, handle));
      return false;
    });
    return [...closing, packetOf(types.opendir, id, listing.path)];
  }

  /** Returns whether sshfs gets the response. */
  respond(packet: Buffer, send: Send): boolean {
    const [type, id, body] = partsOf(packet);
    if (type === types.handle && body.length > handleBytesMax)
      throw new RangeError('an SFTP handle is too long');
    const step = this.#steps.get(id)?.shift();
    if (this.#steps.get(id)?.length === 0) this.#steps.delete(id);
    return step?.(type, body, send) ?? true;
  }

  #read(id: number, listing: Listing, handle: Buffer): Buffer {
    this.#expect(id, (result) => {
      listing.isAtEnd = result === types.status;
      return true;
    });
    return packetOf(types.readdir, id, handle);
  }

  #expect(id: number, step: Step): void {
    this.#steps.set(id, [...(this.#steps.get(id) ?? []), step]);
  }
}

/** Both methods return whole packets, and throw a RangeError for a malformed one. */
export class SftpRelay {
  readonly #requests = new Packets();
  readonly #responses = new Packets();
  /** The latest request for the attributes of each open file, by handle. */
  readonly #stats = new Map<
    string,
    { readonly id: number; readonly atMs: number; attributes?: Buffer }
  >();
  readonly #listings = new Listings();
  #hasLsetstat = false;

  /** @param answer Sends a response to sshfs, or returns false to leave the request to the server. */
  fromClient(chunk: Buffer, nowMs: number, answer: (response: Buffer) => boolean): Buffer[] {
    return this.#requests.add(chunk).flatMap((packet) => {
      const [type, id, body] = partsOf(packet);
      if (type === types.read || type === types.lstat) return [packet];
      if (type === types.fstat && body.length <= handleBytesMax) {
        const handle = body.toString('latin1');
        const { attributes, atMs = 0 } = this.#stats.get(handle) ?? {};
        const isFresh = attributes !== undefined && nowMs - atMs < attributesMs;
        if (isFresh && answer(packetOf(types.attrs, id, attributes))) return [];
        if (this.#stats.size >= handlesMax) this.#stats.clear();
        this.#stats.set(handle, { id, atMs: nowMs });
        return [packet];
      }
      // The request may change a file, or the meaning of a handle.
      this.#stats.clear();
      if ([types.opendir, types.readdir, types.close].includes(type))
        return this.#listings.request(packet);
      if (type !== types.setstat || !this.#hasLsetstat) return [packet];
      // The kernel has already followed the links that the program wanted followed.
      const flags = body.readUInt32BE(4 + body.readUInt32BE(0));
      return [flags & ~ownerAndTimesFlags ? packet : packetOf(types.extended, id, lsetstat, body)];
    });
  }

  fromServer(chunk: Buffer, send: Send): Buffer[] {
    const packets = this.#responses.add(chunk).filter((it) => this.#listings.respond(it, send));
    for (const [type, id, body] of packets.map(partsOf)) {
      if (type === types.version) this.#hasLsetstat = body.includes(lsetstat);
      const stat = type === types.attrs && this.#stats.values().find((it) => it.id === id);
      if (stat) stat.attributes = Buffer.from(body);
    }
    return packets;
  }
}

function partsOf(packet: Buffer): [type: number, id: number, body: Buffer] {
  return [packet.readUInt8(4), packet.readUInt32BE(5), packet.subarray(headerBytes)];
}

export function packetOf(type: number, id: number, ...body: readonly Buffer[]): Buffer {
  const packet = Buffer.concat([Buffer.alloc(headerBytes), ...body]);
  packet.writeUInt32BE(packet.length - 4, 0);
  packet.writeUInt8(type, 4);
  packet.writeUInt32BE(id, 5);
  return packet;
}
