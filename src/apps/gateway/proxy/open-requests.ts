/** The requests that a gateway is forwarding, each with the check that admitted it. */

import type { AccessRecord } from './access-log.ts';
import type { Downstream } from './exchange.ts';

export interface OpenRequest {
  readonly downstream: Pick<Downstream, 'abortResponse'>;
  /** When the client's credential expires, in wall-clock ms. */
  readonly expiresAt: number | undefined;
  isStillAdmitted(): boolean;
}

export class OpenRequests {
  readonly #all = new Map<AccessRecord, OpenRequest>();
  #hasChanges = false;

  add(record: AccessRecord, request: OpenRequest): void {
    this.#all.set(record, request);
  }

  delete(record: AccessRecord): void {
    this.#all.delete(record);
  }

  /** Call this when the routes or the credentials have changed. */
  invalidate(): void {
    this.#hasChanges = true;
  }

  /** Ends the streams and WebSockets whose request would now be refused. */
  sweep(wallMs: number): void {
    const hasChanges = this.#hasChanges;
    this.#hasChanges = false;
    for (const [record, request] of this.#all) {
      const isDue = hasChanges || wallMs >= (request.expiresAt ?? Number.POSITIVE_INFINITY);
      if (!isDue || request.isStillAdmitted()) continue;
      this.#all.delete(record);
      request.downstream.abortResponse();
    }
  }
}
