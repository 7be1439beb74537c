/** A client for etcd's JSON API on a Unix socket. It uses only calls that etcd 3.4 to 3.6 share. */

import { Agent } from 'node:http';
import { MusterError } from '../../../lib/errors.ts';
import { sendRequest } from '../../../lib/net/http-request.ts';

// In the JSON API, keys and values are base64, 64-bit integers are strings, and fields that have
// their default value are omitted.

export interface KeyValue {
  readonly key: string;
  readonly value?: string;
  readonly create_revision: string;
  readonly lease?: string;
  /** How often the key has been written. */
  readonly version: string;
}

interface Header {
  readonly header: { readonly revision: string };
}

interface Range {
  readonly kvs?: readonly KeyValue[];
}

export interface EtcdMemberInfo {
  readonly ID: string;
  /** Absent until the member has started. */
  readonly name?: string;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

interface Responses {
  'kv/range': Range;
  'kv/txn': Header & {
    readonly succeeded?: boolean;
    readonly responses?: readonly { readonly response_range?: Range }[];
  };
  'kv/compaction': unknown;
  'lease/grant': { readonly ID: string };
  'lease/keepalive': { readonly result?: { readonly TTL?: string } };
  'lease/revoke': unknown;
  'cluster/member/list': { readonly members: readonly EtcdMemberInfo[] };
  'cluster/member/add': unknown;
  'cluster/member/promote': unknown;
  'cluster/member/remove': unknown;
  'maintenance/alarm': {
    readonly alarms?: readonly { readonly memberID?: string; readonly alarm: string }[];
  };
  'maintenance/defragment': unknown;
  'maintenance/transfer-leadership': unknown;
}

/** Far above a page of the journal, which is the largest response. */
const responseBytesMax = 1 << 30;

export type EtcdResponse<Method extends keyof Responses> = Responses[Method];

/** Calls one etcd member. */
export class EtcdClient {
  readonly #socketPath: string;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  /** Rejects with UNAVAILABLE on any failure. A write may then still take effect. */
  async call<Method extends keyof Responses>(
    method: Method,
    body: object,
    timeoutMs: number,
  ): Promise<Responses[Method]> {
    try {
      const response = await sendRequest({
        protocol: 'http:',
        socketPath: this.#socketPath,
        agent: this.#agent,
        method: 'POST',
        path: `/v3/${method}`,
        body: JSON.stringify(body),
        timeoutMs,
        responseBytesMax,
      });
      // The member is a child process of this daemon, so its responses need no validation.
      const result = JSON.parse(String(response.body)) as Responses[Method] & {
        readonly error?: unknown;
      };
      if (response.status === 200 && result.error === undefined) return result;
      throw new Error(JSON.stringify(result.error ?? result));
    } catch (error) {
      throw new MusterError('UNAVAILABLE', 'a request to etcd failed', {
        details: `${method}: ${error instanceof Error ? error.message : String(error)}`,
        suggestion: 'check that a majority of the controllers is running: muster controllers list',
      });
    }
  }

  close(): void {
    this.#agent.destroy();
  }
}
