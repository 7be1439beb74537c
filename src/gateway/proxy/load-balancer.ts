import type { Clock } from '../../lib/ports/clock.ts';
import {
  chooseReplica,
  type ReplicaUse,
  type ServiceReplica,
  type ServiceRoute,
  type ServiceRoutes,
} from '../model/routes.ts';
import type { ReplicaConnections } from './connection-pool.ts';
import type { Refusal } from './error-response.ts';
import type { Exchange } from './exchange.ts';

/** One that could not be reached is asked last for this long. */
const avoidMs = 5000;
/** A node without power closes no connection: after this silence it is looked for. */
const suspiciousMs = 1000;
/** Between two such looks. */
const lookAgainMs = 5000;
/** Longest wait for an answer to begin. Models that think, and polls, take minutes. */
const answerMsMax = 10 * 60_000;

/** What a port leads to, in place of the name of a service: no host name is like that. */
export const publishedAt = (port: number) => `:${port}`;

interface Use extends ReplicaUse {
  outstanding: number;
  avoidedUntilMs: number;
}

/** The replicas of all services, and what is under way to them. */
export class LoadBalancer {
  readonly connections: ReplicaConnections;
  readonly #clock: Clock;
  readonly #ownNodeId: string;
  #services = new Map<string, readonly ServiceReplica[]>();
  /** Routes for links, by `NAME` or `NAME:PORT`. Kept apart so that no host name can select one. */
  #links = new Map<string, readonly ServiceReplica[]>();
  /** Names of services, by the ports that lead to them. */
  #published = new Map<number, string>();
  /** Names of those that somebody has stopped. */
  #stopped = new Set<string>();
  #ids = new Set<string>();
  readonly #uses = new Map<string, Use>();
  /** Each knows its place: a set would be hashed anew every few requests. */
  readonly #exchanges: Exchange[] = [];
  /** When their nodes were looked for, monotonic ms. */
  readonly #lookedAt = new Map<string, number>();
  #turn = 0;

  constructor(deps: {
    readonly clock: Clock;
    readonly ownNodeId: string;
    readonly connections: ReplicaConnections;
  }) {
    this.connections = deps.connections;
    this.#clock = deps.clock;
    this.#ownNodeId = deps.ownNodeId;
  }

  now(): number {
    return this.#clock.now();
  }

  has(service: string): boolean {
    return this.#services.has(service);
  }

  /** The service that this port of every gateway leads to. */
  at(port: number): string | undefined {
    return this.#published.get(port);
  }

  /** Services with a replica on this node. */
  get hereNames(): readonly string[] {
    const isHere = ({ node_id: nodeId }: ServiceReplica) => nodeId === this.#ownNodeId;
    return [...this.#services].flatMap(([name, all]) =>
      all.some(isHere) && !name.startsWith(':') ? [name] : [],
    );
  }

  /** Whose port on this node another gateway may be led to. */
  here(replicaId: string): ServiceReplica | undefined {
    for (const replicas of [...this.#services.values(), ...this.#links.values()]) {
      const found = replicas.find(({ id }) => id === replicaId);
      if (found !== undefined) return found.node_id === this.#ownNodeId ? found : undefined;
    }
    return undefined;
  }

  follow({ services, links = [] }: ServiceRoutes): void {
    this.#links = new Map(
      links.map(({ name, port, replicas }) => [
        port === undefined ? name : `${name}:${port}`,
        replicas,
      ]),
    );
    const keyOf = ({ name, port }: ServiceRoute) => (port === undefined ? name : publishedAt(port));
    this.#services = new Map(services.map((route) => [keyOf(route), route.replicas]));
    this.#published = new Map(
      services.flatMap(({ name, port }) => (port === undefined ? [] : [[port, name]])),
    );
    this.#stopped = new Set(services.flatMap((one) => (one.is_stopped ? [keyOf(one)] : [])));
    this.#ids = new Set(
      [...services, ...links].flatMap(({ replicas }) => replicas.map(({ id }) => id)),
    );
    this.sweep();
  }

  choose(service: string, tried: readonly string[]): ServiceReplica | undefined {
    return this.#chooseAmong(this.#services.get(service), tried);
  }

  /** Like `choose`, for a connection through a link. The result can be a private port. */
  chooseLinked(
    service: string,
    port: number,
    tried: readonly string[],
  ): ServiceReplica | undefined {
    const linked = this.#links.get(`${service}:${port}`) ?? this.#links.get(service);
    return this.#chooseAmong(linked ?? this.#services.get(service), tried);
  }

  #chooseAmong(replicas: readonly ServiceReplica[] | undefined, tried: readonly string[]) {
    this.#turn += 1;
    return chooseReplica(replicas ?? [], {
      ownNodeId: this.#ownNodeId,
      now: this.#clock.now(),
      turn: this.#turn,
      tried,
      uses: this.#uses,
    });
  }

  whyNone(service: string, triedCount: number): Refusal {
    if (triedCount > 0) {
      return {
        status: 502,
        message: `The service ${service} cannot be reached`,
        suggestion: `Its replicas do not answer. If this goes on: muster services show ${service}`,
        retryAfter: 5,
      };
    }
    if (this.#stopped.has(service)) {
      return {
        status: 503,
        message: `The service ${service} is stopped`,
        suggestion: `Somebody has stopped it. To start it: muster services start ${service}`,
      };
    }
    return {
      status: 503,
      message: `The service ${service} is not ready`,
      suggestion: `None of its replicas is. It may be starting; if this goes on: muster services show ${service}`,
      retryAfter: 5,
    };
  }

  began(exchange: Exchange, replicaId: string): void {
    exchange.place = this.#exchanges.push(exchange) - 1;
    this.took(replicaId);
  }

  ended(exchange: Exchange, replicaId: string): void {
    const last = this.#exchanges.pop();
    if (last !== undefined && last !== exchange) {
      this.#exchanges[exchange.place] = last;
      last.place = exchange.place;
    }
    this.gaveBack(replicaId);
  }

  /** Something more is under way to it. */
  took(replicaId: string): void {
    const use = this.#uses.get(replicaId);
    if (use === undefined) this.#uses.set(replicaId, { outstanding: 1, avoidedUntilMs: 0 });
    else use.outstanding += 1;
  }

  gaveBack(replicaId: string): void {
    const use = this.#uses.get(replicaId);
    if (use !== undefined) use.outstanding -= 1;
  }

  unreachable(replicaId: string): void {
    const use = this.#uses.get(replicaId);
    if (use !== undefined) use.avoidedUntilMs = this.#clock.now() + avoidMs;
  }

  /** Looks after what waits for long. Returns whether there is anything to look after. */
  sweep(): boolean {
    const now = this.#clock.now();
    for (const exchange of [...this.#exchanges]) {
      const { replica, isAnswered, askedAt } = exchange;
      if (replica === null || isAnswered || askedAt === 0) continue;
      if (now - askedAt > answerMsMax) exchange.giveUp(noAnswer);
      else if (now - askedAt > suspiciousMs) this.#suspect(replica);
    }
    for (const [id, use] of this.#uses) {
      if (use.outstanding === 0 && use.avoidedUntilMs < now && !this.#ids.has(id)) {
        this.#uses.delete(id);
        this.#lookedAt.delete(id);
      }
    }
    const idleCount = this.connections.sweep((id) => this.#ids.has(id));
    return idleCount > 0 || this.#exchanges.length > 0;
  }

  /** Is its node there? If not, what waits for it goes to others. */
  #suspect(replica: ServiceReplica): void {
    const now = this.#clock.now();
    const lookedAt = this.#lookedAt.get(replica.id) ?? Number.NEGATIVE_INFINITY;
    if (replica.node_id === this.#ownNodeId || now - lookedAt < lookAgainMs) return;
    this.#lookedAt.set(replica.id, now);
    this.connections.open(replica).then(
      (connection) => connection.destroy(),
      () => {
        this.unreachable(replica.id);
        for (const exchange of [...this.#exchanges]) {
          if (exchange.replica?.id === replica.id) exchange.giveUp(nodeGone);
        }
      },
    );
  }
}

const noAnswer: Refusal = {
  status: 504,
  message: 'The service does not answer',
  suggestion: 'It got the request ten minutes ago and has said nothing since: muster services show',
};

const nodeGone: Refusal = {
  status: 502,
  message: 'The machine that answered this request is gone',
  suggestion: 'What was sent may have had an effect: look before you send it again.',
};
