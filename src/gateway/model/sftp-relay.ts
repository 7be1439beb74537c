/**
 * Makes up for shortcomings of sshfs in the SFTP stream of a mount.
 *
 * sshfs sets the owner and times of a symbolic link with a request that follows the link. Its attribute
 * cache is keyed by path, so it must be off, which would cost a round trip for each read(2). And after
 * rewinddir(3), it reads on at the end of the directory, which then appears empty.
 * sftp-open-files.ts and sftp-appends.ts deal with the effects of the kernel's page cache.
 */
import { Appends } from './sftp-appends.ts';
import { OpenFiles } from './sftp-open-files.ts';
import {
  Packets,
  packetOf,
  partsOf,
  type RelayPorts,
  Steps,
  statusOf,
  types,
} from './sftp-packets.ts';

const ownerAndTimesFlags = 0x2 | 0x8;
const lsetstat = Buffer.from('\0\0\0\x14lsetstat@openssh.com');
const handleBytesMax = 260;
const handlesMax = 256;
const attributesMs = 1000;

interface Listing {
  readonly path: Buffer;
  /** The handle that is read after a rewind. The first one stays open, so that the server cannot reuse it. */
  reopened?: Buffer | undefined;
  isAtEnd?: boolean;
}

/** Opens a directory again if it is read past its end. With `sync_readdir`, only a rewind does that. */
class Listings {
  readonly #byHandle = new Map<string, Listing>();
  readonly #ports: RelayPorts;
  readonly #steps: Steps;

  constructor(ports: RelayPorts, steps: Steps) {
    this.#ports = ports;
    this.#steps = steps;
  }

  request(packet: Buffer): Buffer[] {
    const [type, id, body] = partsOf(packet);
    if (type === types.opendir) {
      const path = Buffer.from(body);
      this.#steps.expect(id, (result, handle) => {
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
    if (listing.reopened) this.#steps.expect(id, () => false);
    listing.reopened = undefined;
    if (type === types.close) {
      this.#byHandle.delete(body.toString('latin1'));
      return [...closing, packet];
    }
    this.#steps.expect(id, (result, handle) => {
      if (result !== types.handle) return true;
      listing.reopened = Buffer.from(handle);
      this.#ports.toServer(this.#read(id, listing, handle));
      return false;
    });
    return [...closing, packetOf(types.opendir, id, listing.path)];
  }

  #read(id: number, listing: Listing, handle: Buffer): Buffer {
    this.#steps.expect(id, (result) => {
      listing.isAtEnd = result === types.status;
      return true;
    });
    return packetOf(types.readdir, id, handle);
  }
}

/** Both methods return whole packets, and throw a RangeError if the tunnel must close. */
export class SftpRelay {
  readonly #requests = new Packets();
  readonly #responses = new Packets();
  /** The latest request for the attributes of each open file, by handle. */
  readonly #stats = new Map<
    string,
    { readonly id: number; readonly atMs: number; attributes?: Buffer }
  >();
  readonly #steps = new Steps();
  readonly #ports: RelayPorts;
  readonly #listings: Listings;
  readonly #files: OpenFiles;
  readonly #appends: Appends;
  #hasLsetstat = false;

  constructor(ports: RelayPorts) {
    this.#ports = ports;
    this.#listings = new Listings(ports, this.#steps);
    this.#files = new OpenFiles(ports, this.#steps);
    this.#appends = new Appends(ports, this.#steps, this.#files, (it) => this.#translate(it));
  }

  fromClient(chunk: Buffer): Buffer[] {
    return this.#requests.add(chunk).flatMap((packet) => this.#appends.request(packet));
  }

  fromServer(chunk: Buffer): Buffer[] {
    return this.#responses.add(chunk).filter((packet) => {
      const [type, id, body] = partsOf(packet);
      if (type === types.handle && body.length > handleBytesMax)
        throw new RangeError('an SFTP handle is too long');
      if (type === types.version) this.#hasLsetstat = body.includes(lsetstat);
      const stat = type === types.attrs && this.#stats.values().find((it) => it.id === id);
      if (stat) stat.attributes = Buffer.from(body);
      return this.#steps.respond(type, id, body);
    });
  }

  #translate(packet: Buffer): Buffer[] {
    const [type, id, body] = partsOf(packet);
    if (type === types.read) return [packet];
    if (type === types.lstat) return this.#files.stat(packet);
    if (type === types.fstat && body.length <= handleBytesMax)
      return this.#answerFromCache(id, body.toString('latin1')) ? [] : [packet];
    // The request may change a file, or the meaning of a handle.
    this.#stats.clear();
    if (type === types.close && !this.#files.close(body)) {
      this.#ports.toClient(statusOf(id, 'ok'));
      return [];
    }
    this.#files.observe(packet);
    if ([types.opendir, types.readdir, types.close].includes(type))
      return this.#listings.request(packet);
    if (type !== types.setstat || !this.#hasLsetstat) return [packet];
    // The kernel has already followed the links that the program wanted followed.
    const flags = body.readUInt32BE(4 + body.readUInt32BE(0));
    return [flags & ~ownerAndTimesFlags ? packet : packetOf(types.extended, id, lsetstat, body)];
  }

  #answerFromCache(id: number, handle: string): boolean {
    const nowMs = this.#ports.clock.now();
    const { attributes, atMs = 0 } = this.#stats.get(handle) ?? {};
    if (attributes !== undefined && nowMs - atMs < attributesMs && this.#ports.hasRoom()) {
      this.#ports.toClient(packetOf(types.attrs, id, attributes));
      return true;
    }
    if (this.#stats.size >= handlesMax) this.#stats.clear();
    this.#stats.set(handle, { id, atMs: nowMs });
    return false;
  }
}
