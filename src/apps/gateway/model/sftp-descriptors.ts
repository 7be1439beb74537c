/** Derives the SFTP server's file descriptor for each handle. POSIX assigns the lowest free one. */
import { descriptorsPath } from '../../../domain/nodes/shares.ts';
import { firstString, partsOf, types } from './sftp-packets.ts';

/** The server starts with only its standard streams. */
const firstDescriptor = 3;

export class Descriptors {
  readonly #handles: (string | undefined)[] = [];
  /** The handles of the unanswered CLOSE requests, by their position among all requests. */
  readonly #closing = new Map<number, string>();
  #requestCount = 0;
  #responseCount = 0;

  /** The path of the handle's link in the server's sandbox. It leads to the file even after a rename. */
  linkOf(handle: string): string {
    return `${descriptorsPath}/${firstDescriptor + this.#handles.indexOf(handle)}`;
  }

  sent(request: Buffer): void {
    const [type, , body] = partsOf(request);
    if (type === types.close) this.#closing.set(this.#requestCount, firstString(body)[0]);
    this.#requestCount++;
  }

  /** @throws RangeError if nothing was requested. The server responds once to each request, in order. */
  received(type: number, body: Buffer): void {
    if (this.#responseCount === this.#requestCount)
      throw new RangeError('an SFTP response has no request');
    const closed = this.#closing.get(this.#responseCount);
    this.#closing.delete(this.#responseCount++);
    if (closed !== undefined) this.#replace(closed, undefined);
    else if (type === types.handle) this.#replace(undefined, firstString(body)[0]);
  }

  #replace(old: string | undefined, handle: string | undefined): void {
    const index = this.#handles.indexOf(old);
    if (index >= 0) this.#handles[index] = handle;
    else if (handle !== undefined) this.#handles.push(handle);
  }
}
