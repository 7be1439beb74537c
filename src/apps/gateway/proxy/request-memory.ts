/** Bounds the memory of large and held requests, for which the connection limits alone allow too much. */
import { addressGroup, FairShare } from '../../../lib/fair-share.ts';
import { gatewayLimits } from '../limits.ts';
import type { RequestHead } from '../model/http1.ts';

/** Smaller heads are not counted, which keeps ordinary requests fast. */
const smallHeadBytes = 4 << 10;
/** A head was measured to take about four times its size, because each stage keeps a copy. */
const headCopies = 4;
/** What a socket or an HTTP/2 stream can buffer of a body that is not being read. */
const unreadBodyBytes = 256 << 10;

export interface EvictableRequest {
  evict(): void;
}

export class RequestMemory {
  readonly #used = new FairShare<EvictableRequest>(gatewayLimits.gatewayRequestBytesMax);

  /** Counts a request's head until `release`. May evict any request, including this one. */
  addHead(request: EvictableRequest, address: string, { lines, target }: RequestHead): void {
    const bytes = lines.length + target.length;
    if (bytes > smallHeadBytes) this.#add(request, address, headCopies * bytes);
  }

  /** Like `addHead`, for the body of a request that waits for a sleeping service. */
  addHeldBody(request: EvictableRequest, address: string, { framing }: RequestHead): void {
    if (framing.kind !== 'none') this.#add(request, address, unreadBodyBytes);
  }

  /** Like `addHead`, for more bytes of a buffered body. Older requests are nearer to their end, and stay. */
  addBody(request: EvictableRequest, address: string, bytes: number): void {
    this.#add(request, address, bytes, 'newest');
  }

  release(request: EvictableRequest): void {
    this.#used.release(request);
  }

  #add(request: EvictableRequest, address: string, bytes: number, evicts?: 'newest'): void {
    for (const excess of this.#used.take(addressGroup(address), request, bytes, evicts))
      excess.evict();
  }
}
