/** The types that client connections share with the gateway. */

import type { Credential } from '../model/access.ts';
import type { RequestHead } from '../model/http1.ts';
import type { ClientInfo } from '../model/upstream-request.ts';
import type { AccessRecord } from './access-log.ts';
import type { ProxyError } from './error-response.ts';
import type { Downstream, Upstream } from './exchange.ts';
import type { LoadBalancer } from './load-balancer.ts';

/** A request, with the facts about its connection that decide whether it is admitted. */
export interface Arrival {
  readonly request: RequestHead;
  readonly peerAddress: string;
  /** False for plain HTTP, which is forwarded only for a direct port or a trusted proxy. */
  readonly isTls: boolean;
  /** The local port of a plain HTTP connection. */
  readonly plainPort?: number | undefined;
}

/** A request that may be forwarded to its service. */
export interface AdmittedRequest {
  readonly service: string;
  readonly request: RequestHead;
  readonly accessRecord: AccessRecord;
  readonly client: ClientInfo & { readonly user?: Credential };
  /** The client's API key, if the request is for the model endpoint and its body selects the service. */
  readonly modelKey?: Credential;
}

/** A request to which the gateway responds itself. */
export interface AnsweredRequest {
  readonly accessRecord: AccessRecord;
  readonly response: ProxyError;
}

/** What a client connection needs from the gateway. `Gateway` documents the methods. */
export interface ConnectionContext {
  readonly replicas: LoadBalancer;
  now(): number;
  admit(
    arrival: Arrival,
    downstream: Pick<Downstream, 'abortResponse'>,
  ): AdmittedRequest | AnsweredRequest;
  upstreamFor(admitted: AdmittedRequest, downstream: Downstream): Upstream;
  finishAccessRecord(record: AccessRecord): void;
  removeClient(client: object): void;
}
