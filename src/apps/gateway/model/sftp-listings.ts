/**
 * Opens a directory again where its listing would wrongly be empty.
 *
 * After rewinddir(3), sshfs reads on at the end of the directory. With `sync_readdir`, nothing else does.
 * And the server omits each entry whose path it cannot examine, which is all of them if the directory is not
 * searchable or has been renamed.
 */
import type { Descriptors } from './sftp-descriptors.ts';
import {
  firstString,
  packetOf,
  partsOf,
  type RelayPorts,
  type Steps,
  stringOf,
  types,
} from './sftp-packets.ts';

interface Listing {
  /** The handle that sshfs has. It stays open, so that the server cannot reuse it. */
  readonly handle: string;
  /** The handle that is read instead. */
  reopened?: Buffer | undefined;
  hasEntries?: boolean;
  isAtEnd?: boolean;
}

export class Listings {
  readonly #byHandle = new Map<string, Listing>();
  readonly #ports: RelayPorts;
  readonly #steps: Steps;
  readonly #descriptors: Descriptors;

  constructor(ports: RelayPorts, steps: Steps, descriptors: Descriptors) {
    this.#ports = ports;
    this.#steps = steps;
    this.#descriptors = descriptors;
  }

  /** Takes an OPENDIR, READDIR or CLOSE, and returns the packets that the server gets. */
  request(packet: Buffer): Buffer[] {
    const [type, id, body] = partsOf(packet);
    if (type === types.opendir) {
      this.#steps.expect(id, (result, response) => {
        if (result !== types.handle) return true;
        const [handle] = firstString(response);
        this.#byHandle.set(handle, { handle });
        return true;
      });
      return [packet];
    }
    const listing = this.#byHandle.get(firstString(body)[0]);
    if (listing === undefined) return [packet];
    if (type === types.readdir && !listing.isAtEnd) return [this.#read(id, listing)];
    const closing = listing.reopened ? [packetOf(types.close, id, listing.reopened)] : [];
    if (listing.reopened) this.#steps.expect(id, () => false);
    listing.reopened = undefined;
    if (type === types.readdir) return [...closing, this.#reopen(id, listing)];
    this.#byHandle.delete(listing.handle);
    return [...closing, packet];
  }

  #reopen(id: number, listing: Listing): Buffer {
    this.#steps.expect(id, (result, handle) => {
      if (result !== types.handle) return true;
      listing.reopened = Buffer.from(handle);
      this.#ports.toServer(this.#read(id, listing));
      return false;
    });
    // The dot requires permission to search the directory.
    return packetOf(types.opendir, id, stringOf(`${this.#descriptors.linkOf(listing.handle)}/.`));
  }

  #read(id: number, listing: Listing): Buffer {
    this.#steps.expect(id, (result) => {
      listing.isAtEnd = result === types.status;
      listing.hasEntries ||= !listing.isAtEnd;
      // Most file systems list `.` even in an empty directory.
      if (listing.hasEntries || listing.reopened) return true;
      this.#ports.toServer(this.#reopen(id, listing));
      return false;
    });
    return packetOf(types.readdir, id, listing.reopened ?? stringOf(listing.handle));
  }
}
