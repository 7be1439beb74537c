/** The types that client connections share with the gateway. */

import type { RequestHead } from '../model/http1.ts';
import type { AccessRecord } from './access-log.ts';
import type { ProxyError } from './error-response.ts';
import type { LoadBalancer } from './load-balancer.ts';

export interface Http2Request {
  readonly service: string;
  readonly request: RequestHead;
  readonly accessRecord: AccessRecord;
  readonly address: string;
}

/** What a client connection needs from the gateway. `Gateway` documents the methods. */
export interface ConnectionContext {
  readonly replicas: LoadBalancer;
  now(): number;
  beginAccessRecord(service: string | null, request: RequestHead, address: string): AccessRecord;
  finishAccessRecord(record: AccessRecord): void;
  notFoundError(host: string): ProxyError;
  httpsRedirect(request: RequestHead): ProxyError;
  removeClient(client: object): void;
}
