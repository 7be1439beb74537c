/**
 * Makes up for shortcomings of sshfs in the SFTP stream of a mount.
 *
 * sshfs sets the owner and times of a symbolic link with a request that follows the link.
 * sftp-open-files.ts, sftp-sizes.ts, sftp-appends.ts and sftp-write-kinds.ts deal with the effects of the
 * kernel's page cache.
 */
import { Appends } from './sftp-appends.ts';
import { Damage } from './sftp-damage.ts';
import { Descriptors } from './sftp-descriptors.ts';
import { Listings } from './sftp-listings.ts';
import { OpenFiles } from './sftp-open-files.ts';
import {
  firstString,
  openFlags,
  Packets,
  packetOf,
  partsOf,
  type RelayPorts,
  Steps,
  statusOf,
  stringOf,
  types,
  uint32,
} from './sftp-packets.ts';
import { Sizes } from './sftp-sizes.ts';
import { Threads } from './sftp-threads.ts';
import { WriteKinds } from './sftp-write-kinds.ts';

const ownerAndTimesFlags = 0x2 | 0x8;
const lsetstat = Buffer.from('\0\0\0\x14lsetstat@openssh.com');
/** The relay keeps handles and attributes. This is the protocol's limit for a handle. */
const keptBytesMax = 260;

/** Both methods return whole packets, and throw a RangeError if the tunnel must close. */
export class SftpRelay {
  readonly #requests = new Packets();
  readonly #responses = new Packets();
  readonly #steps = new Steps();
  readonly #descriptors = new Descriptors();
  readonly #listings: Listings;
  readonly #files: OpenFiles;
  readonly #appends: Appends;
  readonly #sizes: Sizes;
  readonly #threads: Threads;
  readonly #writeKinds: WriteKinds;
  readonly #damage: Damage;
  readonly #ports: RelayPorts;
  #hasLsetstat = false;

  constructor(outer: RelayPorts) {
    const toServer = (request: Buffer) => {
      this.#descriptors.sent(request);
      outer.toServer(request);
    };
    const toClient = (response: Buffer) => {
      this.#responded(response);
      outer.toClient(response);
    };
    const ports = { ...outer, toServer, toClient };
    this.#ports = ports;
    this.#threads = new Threads(() => outer.clock.now());
    this.#listings = new Listings(ports, this.#steps, this.#descriptors);
    this.#files = new OpenFiles(ports, this.#steps, this.#descriptors, {
      renamed: (from, to) => {
        this.#sizes.rename(from, to);
        this.#writeKinds.rename(from, to);
      },
      closed: (file) => this.#sizes.close(file),
    });
    this.#writeKinds = new WriteKinds(this.#files);
    this.#damage = new Damage(ports, this.#steps);
    this.#appends = new Appends(ports, this.#steps, this.#files, this.#damage, {
      next: (packet) => this.#translate(packet).map((it) => this.#files.redirect(it)),
      isAppend: (packet) => this.#writeKinds.of(packet) === undefined,
    });
    this.#sizes = new Sizes(ports, this.#steps, this.#files, {
      heldBytesOf: (path) => this.#appends.heldBytesOf(path),
      saturatedAtMs: () => this.#threads.saturatedAtMs(),
      reportWrongRead: () => this.#damage.report('wrongRead'),
    });
  }

  fromClient(chunk: Buffer): Buffer[] {
    const packets = this.#requests.add(chunk);
    for (const packet of packets) {
      this.#threads.requested(packet);
      this.#writeKinds.requested(packet);
    }
    const requests = packets.flatMap((packet) => this.#appends.request(packet));
    for (const request of requests) this.#descriptors.sent(request);
    return requests;
  }

  fromServer(chunk: Buffer): Buffer[] {
    return this.#responses.add(chunk).filter((packet) => {
      const [type, id, body] = partsOf(packet);
      if ((type === types.handle || type === types.attrs) && body.length > keptBytesMax)
        throw new RangeError('an SFTP response is too long');
      if (type === types.version) this.#hasLsetstat = body.includes(lsetstat);
      this.#descriptors.received(type, body);
      const isPassed = this.#steps.respond(type, id, body);
      if (isPassed) this.#responded(packet);
      return isPassed;
    });
  }

  #responded(response: Buffer): void {
    this.#threads.responded(response);
    this.#writeKinds.responded(response);
  }

  #translate(packet: Buffer): Buffer[] {
    const [type, id, body] = partsOf(packet);
    if (type === types.read) return this.#sizes.read(packet);
    if (type === types.lstat) return this.#sizes.lstat(packet);
    if (type === types.fstat) return this.#sizes.fstat(packet);
    this.#sizes.observe(packet);
    const kind = this.#writeKinds.of(packet);
    if (kind === 'positioned') return [this.#writeAtOffset(packet)];
    if (kind === 'ambiguous') {
      this.#refuseWrite(id);
      return [];
    }
    const before = this.#files.observe(packet);
    if ([types.opendir, types.readdir, types.close].includes(type))
      return [...before, ...this.#listings.request(packet)];
    if (type !== types.setstat) return [packet];
    const checks = this.#files.checkChange(packet, (change) => {
      // Attributes that were cached during the check are outdated.
      this.#sizes.observe(change);
      this.#ports.toServer(change);
    });
    if (checks) return checks;
    if (!this.#hasLsetstat) return [packet];
    // The kernel has already followed the links that the program wanted followed.
    const flags = body.readUInt32BE(4 + body.readUInt32BE(0));
    return [flags & ~ownerAndTimesFlags ? packet : packetOf(types.extended, id, lsetstat, body)];
  }

  /** Opens the file again without O_APPEND, for this one WRITE. */
  #writeAtOffset(packet: Buffer): Buffer {
    const [, id, body] = partsOf(packet);
    const [appending, rest] = firstString(body);
    this.#steps.expect(id, (type, handle) => {
      if (type !== types.handle) {
        this.#refuseWrite(id);
        return false;
      }
      // A size that was cached during the OPEN is outdated.
      this.#sizes.observe(packet);
      this.#steps.expect(id, () => true);
      this.#steps.expect(id, () => false);
      this.#ports.toServer(packetOf(types.write, id, handle, rest));
      this.#ports.toServer(packetOf(types.close, id, handle));
      return false;
    });
    const link = stringOf(this.#descriptors.linkOf(appending));
    return packetOf(types.open, id, link, uint32(openFlags.write), uint32(0));
  }

  /** Also fails the attempt, because munmap(2) does not return the error. */
  #refuseWrite(id: number): void {
    this.#damage.report('refusedWrite');
    this.#ports.toClient(statusOf(id, 'EIO'));
  }
}
