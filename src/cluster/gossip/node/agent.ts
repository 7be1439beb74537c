import { MusterError } from '../../../lib/errors.ts';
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
import type { Address } from '../model/swim/address.ts';
import type { SerfHandlers, SerfNode } from './serf-node.ts';

/** Something that happened in the cluster, as Serf names it: `member-join` …, `user`, `query`. */
export type AgentNews =
  | { readonly event: `member-${MemberChange}`; readonly member: Member }
  | {
      readonly event: 'user';
      readonly lTime: number;
      readonly name: string;
      readonly payload: Uint8Array;
      readonly canCoalesce: boolean;
    }
  | { readonly event: 'query'; readonly name: string; readonly query: IncomingQuery };

/** Regular expressions (RE2) that must match as a whole; an empty one matches all. */
export interface MemberFilter {
  readonly name: string;
  readonly status: string;
  readonly tags: ReadonlyMap<string, string>;
}

export interface AgentDeps {
  /** Throws UNAVAILABLE while there is none. */
  serf(): SerfNode;
  readonly log: Log;
  /** Of the program, for people. */
  readonly version: string;
  /** Tags that the node sets by itself; they cannot be changed from outside. */
  readonly ownTags: readonly string[];
  /** `HOST`, `HOST:PORT`; rejects when the name is not known. */
  resolve(address: string): Promise<readonly Address[]>;
  /** Ends the node; it has left the cluster. */
  stop(): void;
}

/** What an agent of Serf does for its clients. They have shown the key, and may do all of it. */
export class AgentOperations {
  readonly #deps: AgentDeps;
  readonly #listeners = new Set<(news: AgentNews) => void>();

  constructor(deps: AgentDeps) {
    this.#deps = deps;
  }

  /** To be told by Serf. */
  readonly handlers: Required<Pick<SerfHandlers, 'memberChanged' | 'userEvent' | 'query'>> = {
    memberChanged: (change, member) => this.#tell({ event: `member-${change}`, member }),
    userEvent: ({ name, payload, lTime, canCoalesce }) =>
      this.#tell({ event: 'user', name, payload, lTime, canCoalesce }),
    query: (query) => this.#tell({ event: 'query', name: query.name, query }),
  };

  #tell(news: AgentNews): void {
    for (const listener of this.#listeners) listener(news);
  }

  /** Returns how to stop listening. */
  subscribe(listener: (news: AgentNews) => void): () => void {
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
          [...tags].every(([tag, wanted]) => isMatch(wanted, member.tags.get(tag) ?? '')),
      );
  }

  /** Resolves with how many nodes answered. */
  async join(addresses: readonly string[], { replay }: { readonly replay: boolean }) {
    const { serf, resolve, log } = this.#deps;
    log.info('joining other nodes, asked over the agent RPC', { addresses });
    const found = await Promise.all(addresses.map(async (address) => resolve(address)));
    return await serf().join(found.flat(), { ignoreOld: !replay });
  }

  /** Rejects with PERMISSION_DENIED for tags that the node sets by itself. */
  async changeTags(set: ReadonlyMap<string, string>, remove: readonly string[]): Promise<void> {
    const { serf, ownTags, log } = this.#deps;
    const own = [...set.keys(), ...remove].find((tag) => ownTags.includes(tag));
    if (own !== undefined) {
      throw new MusterError('PERMISSION_DENIED', `the tag ${own} is set by the node itself`, {
        suggestion: 'choose another name for yours',
      });
    }
    log.info('tags changed over the agent RPC', { set: [...set.keys()], remove });
    const kept = [...serf().tags].filter(([tag]) => !remove.includes(tag));
    await serf().setTags(new Map([...kept, ...set]));
  }

  /** Throws PAYLOAD_TOO_LARGE. */
  sendEvent(name: string, payload: Uint8Array, canCoalesce: boolean): void {
    this.#deps.serf().sendEvent(name, payload, canCoalesce);
  }

  /** Resolves when its time is up. Serf's own queries are refused but `_serf_ping`, which all answer. */
  async query(
    request: QueryRequest,
    heard: { acked(from: string): void; responded(from: string, payload: Uint8Array): void },
  ): Promise<void> {
    const { name, payload = new Uint8Array(0) } = request;
    const isPing = name === `${internalPrefix}ping` && payload.length === 0;
    if (name.startsWith(internalPrefix) && !isPing) {
      throw new MusterError('INVALID_ARGUMENT', `queries may not begin with ${internalPrefix}`, {
        suggestion: 'choose another name',
      });
    }
    await this.#deps.serf().query(request, heard);
  }

  /** Throws PAYLOAD_TOO_LARGE, TIMEOUT. */
  respond(query: IncomingQuery, payload: Uint8Array): void {
    this.#deps.serf().respond(query, payload);
  }

  async forceLeave(name: string, prune: boolean): Promise<void> {
    const { serf, log } = this.#deps;
    log.info('a member is sent away, asked over the agent RPC', { node: name, prune });
    await serf().removeMember(name, { prune });
  }

  /** @param key base64; empty for lists */
  async changeKeys(operation: KeyOperation, key: string): Promise<KeyResult> {
    const { serf, log } = this.#deps;
    if (operation !== 'list-keys') log.info('keys change over the agent RPC', { operation });
    return await serf().changeKeys(operation, new Uint8Array(Buffer.from(key, 'base64')));
  }

  coordinateOf(node: string): Coordinate | undefined {
    return this.#deps.serf().coordinateOf(node);
  }

  /** Figures by section, as `serf info` shows them. */
  stats(): ReadonlyMap<string, ReadonlyMap<string, string>> {
    const serf = this.#deps.serf();
    const { version } = this.#deps;
    const figures = Object.entries(serf.stats()).map(([name, value]): [string, string] => [
      name,
      String(value),
    ]);
    return new Map([
      ['agent', new Map([['name', serf.name]])],
      ['runtime', new Map([['version', version]])],
      ['serf', new Map(figures)],
      ['tags', serf.tags],
    ]);
  }

  /** Says goodbye to the cluster; `stop` comes next. */
  async leave(): Promise<void> {
    this.#deps.log.info('leaving the cluster, asked over the agent RPC');
    await this.#deps.serf().leave();
  }

  stop(): void {
    this.#deps.stop();
  }
}

function isMatch(expression: string, text: string): boolean {
  return expression === '' || matchesExpression(`^(?:${expression})$`, text);
}
