/**
 * Implements the commands of Serf's agent RPC, the protocol with which the `serf` CLI controls a
 * node.
 */
import { MusterError } from '../../../lib/errors.ts';
import type { Address } from '../../../lib/ip-address.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Coordinate } from '../model/serf/coordinates.ts';
import { matchesExpression } from '../model/serf/expression.ts';
import {
  internalPrefix,
  type KeyOperation,
  type KeyResult,
} from '../model/serf/internal-queries.ts';
import type { QueryRequest } from '../model/serf/queries.ts';
import type { IncomingQuery, Member, MemberChange } from '../model/serf/serf-types.ts';
import type { SerfHandlers, SerfNode } from './serf-node.ts';

/** A cluster event, under Serf's event names: `member-*`, `user` and `query`. */
export type AgentEvent =
  | { readonly event: `member-${MemberChange}`; readonly member: Member }
  | {
      readonly event: 'user';
      readonly lTime: number;
      readonly name: string;
      readonly payload: Uint8Array;
      readonly canCoalesce: boolean;
    }
  | { readonly event: 'query'; readonly name: string; readonly query: IncomingQuery };

/** Regular expressions (RE2) that must match the entire value. An empty one matches everything. */
export interface MemberFilter {
  readonly name: string;
  readonly status: string;
  readonly tags: ReadonlyMap<string, string>;
}

export interface AgentDeps {
  /** Returns the running Serf node. Throws UNAVAILABLE if there is none. */
  serf(): SerfNode;
  readonly log: Log;
  /** The version that `serf info` displays. */
  readonly version: string;
  /** Reserved tags, which the node sets itself and clients cannot change. */
  readonly ownTags: readonly string[];
  /** Resolves `HOST` or `HOST:PORT`. Rejects if the lookup fails. */
  resolve(address: string): Promise<readonly Address[]>;
  /** Stops the node after it has left the cluster. */
  stop(): void;
}

/** Executes agent commands for authenticated clients. It performs no further authorisation. */
export class AgentOperations {
  readonly #deps: AgentDeps;
  readonly #listeners = new Set<(agentEvent: AgentEvent) => void>();

  constructor(deps: AgentDeps) {
    this.#deps = deps;
  }

  /** Register these with the Serf node to forward its events to subscribers. */
  readonly handlers: Required<Pick<SerfHandlers, 'memberChanged' | 'userEvent' | 'query'>> = {
    memberChanged: (change, member) => this.#emit({ event: `member-${change}`, member }),
    userEvent: ({ name, payload, lTime, canCoalesce }) =>
      this.#emit({ event: 'user', name, payload, lTime, canCoalesce }),
    query: (query) => this.#emit({ event: 'query', name: query.name, query }),
  };

  #emit(agentEvent: AgentEvent): void {
    for (const listener of this.#listeners) listener(agentEvent);
  }

  /** Subscribes to cluster events. Returns a function that unsubscribes. */
  subscribe(listener: (agentEvent: AgentEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  members({ name, status, tags }: MemberFilter): readonly Member[] {
    return this.#deps
      .serf()
      .members()
      .filter(
        (member) =>
          isMatch(name, member.name) &&
          isMatch(status, member.status) &&
          [...tags].every(([tag, pattern]) => isMatch(pattern, member.tags.get(tag) ?? '')),
      );
  }

  /**
   * Joins a cluster through the given addresses. Resolves with the number of nodes that responded.
   */
  async join(addresses: readonly string[], { replay }: { readonly replay: boolean }) {
    const { serf, resolve, log } = this.#deps;
    log.info('agent RPC: joining nodes', { addresses });
    const found = await Promise.all(addresses.map(async (address) => resolve(address)));
    return await serf().join(found.flat(), { ignoreOld: !replay });
  }

  /** Sets and removes tags. Rejects with PERMISSION_DENIED for reserved tags. */
  async changeTags(set: ReadonlyMap<string, string>, remove: readonly string[]): Promise<void> {
    const { serf, ownTags, log } = this.#deps;
    const reserved = [...set.keys(), ...remove].find((tag) => ownTags.includes(tag));
    if (reserved !== undefined) {
      throw new MusterError('PERMISSION_DENIED', `the tag ${reserved} is reserved`, {
        suggestion: 'choose another tag name',
      });
    }
    log.info('agent RPC: changing tags', { set: [...set.keys()], remove });
    const retained = [...serf().tags].filter(([tag]) => !remove.includes(tag));
    await serf().setTags(new Map([...retained, ...set]));
  }

  /** Broadcasts a user event to all nodes. Throws PAYLOAD_TOO_LARGE. */
  sendEvent(name: string, payload: Uint8Array, canCoalesce: boolean): void {
    this.#deps.serf().sendEvent(name, payload, canCoalesce);
  }

  /**
   * Sends a query, and resolves when it times out. Rejects Serf's internal queries, except
   * `_serf_ping`.
   */
  async query(
    request: QueryRequest,
    callbacks: { acked(from: string): void; responded(from: string, payload: Uint8Array): void },
  ): Promise<void> {
    const { name, payload = new Uint8Array(0) } = request;
    const isPing = name === `${internalPrefix}ping` && payload.length === 0;
    if (name.startsWith(internalPrefix) && !isPing) {
      throw new MusterError('INVALID_ARGUMENT', `queries may not begin with ${internalPrefix}`, {
        suggestion: 'choose another name',
      });
    }
    await this.#deps.serf().query(request, callbacks);
  }

  /**
   * Responds to a query. Throws PAYLOAD_TOO_LARGE, or TIMEOUT if the query's deadline has passed.
   */
  respond(query: IncomingQuery, payload: Uint8Array): void {
    this.#deps.serf().respond(query, payload);
  }

  async forceLeave(name: string, prune: boolean): Promise<void> {
    const { serf, log } = this.#deps;
    log.info('agent RPC: force-leaving a member', { node: name, prune });
    await serf().removeMember(name, { prune });
  }

  /** @param key The key in base64. Empty for `list-keys`. */
  async changeKeys(operation: KeyOperation, key: string): Promise<KeyResult> {
    const { serf, log } = this.#deps;
    if (operation !== 'list-keys') log.info('agent RPC: changing the keyring', { operation });
    return await serf().changeKeys(operation, new Uint8Array(Buffer.from(key, 'base64')));
  }

  coordinateOf(node: string): Coordinate | undefined {
    return this.#deps.serf().coordinateOf(node);
  }

  /** Statistics by section, as `serf info` shows them. */
  stats(): ReadonlyMap<string, ReadonlyMap<string, string>> {
    const serf = this.#deps.serf();
    const { version } = this.#deps;
    const stats = Object.entries(serf.stats()).map(([name, value]): [string, string] => [
      name,
      String(value),
    ]);
    return new Map([
      ['agent', new Map([['name', serf.name]])],
      ['runtime', new Map([['version', version]])],
      ['serf', new Map(stats)],
      ['tags', serf.tags],
    ]);
  }

  /** Leaves the cluster gracefully. The caller then calls `stop`. */
  async leave(): Promise<void> {
    this.#deps.log.info('agent RPC: leaving the cluster');
    await this.#deps.serf().leave();
  }

  stop(): void {
    this.#deps.stop();
  }
}

function isMatch(expression: string, text: string): boolean {
  return expression === '' || matchesExpression(`^(?:${expression})$`, text);
}
