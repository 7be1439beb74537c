/** The types that client connections share with the gateway. */

import type { RequestHead } from '../model/http1.ts';
import type { AccessRecord } from './access-log.ts';
import type { Refusal } from './error-response.ts';
import type { LoadBalancer } from './load-balancer.ts';

export interface Http2Request {
  readonly service: string;
  readonly request: RequestHead;
  readonly visit: AccessRecord;
  readonly address: string;
}

/** What a client connection needs from the gateway. `Gateway` documents the methods. */
export interface ConnectionContext {
  readonly replicas: LoadBalancer;
  now(): number;
  visited(service: string | null, request: RequestHead, address: string): AccessRecord;
  left(record: AccessRecord): void;
  whyNotFound(host: string): Refusal;
  secureAddress(request: RequestHead): Refusal;
  gone(client: object): void;
}
