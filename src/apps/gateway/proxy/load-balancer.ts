/** The gateway's routing table, load balancing and passive health checks. */
import { Notifier } from '../../../lib/notifier.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import {
  chooseReplica,
  publishedPortKey,
  type ReplicaLoad,
  type ServiceReplica,
  type ServiceRoute,
  type ServiceRoutes,
  serviceOfHost,
} from '../model/routes.ts';
import { sleepersOf, withWoken } from '../model/sleeping.ts';
import type { ReplicaConnections } from './connection-pool.ts';
import type { ProxyError } from './error-response.ts';
import { IdleServices } from './idle-services.ts';
import { RequestMemory } from './request-memory.ts';

/** How long an unreachable replica is used only as a last resort. */
const avoidMs = 5000;
/**
 * If a response from a remote replica takes this long, the gateway probes the replica, because a
 * node that loses power does not close its connections.
 */
const probeAfterMs = 1000;
/** How long a tunnel waits for the route to its replica. The peer's connect timeout is longer. */
export const routeWaitMs = 1500;
/** Minimum interval between probes of one replica. */
const probeIntervalMs = 5000;
/**
 * Timeout for the response head. It is long because language models and long polling can take
 * minutes.
 */
const responseTimeoutMs = 10 * 60_000;

/** The gateway of the replica's node has responded, but the replica is not ready. */
export class ReplicaRefused extends Error {}

interface MutableReplicaLoad extends ReplicaLoad {
  outstanding: number;
  avoidedUntilMs: number;
}

/** A request in progress, which the load balancer aborts on a timeout or when its node fails. */
interface ActiveExchange {
  /** The index of this exchange in the load balancer's array of active exchanges. */
  activeIndex: number;
  readonly replica: ServiceReplica | null;
  readonly sentAtMs: number;
  readonly hasResponse: boolean;
  retryOrFail(error: ProxyError): void;
}

/** Tracks the replicas of all services and the requests in flight to each. */
export class LoadBalancer {
  readonly connections: ReplicaConnections;
  readonly requestMemory = new RequestMemory();
  readonly #clock: Clock;
  readonly #ownNodeId: string;
  readonly #idle: IdleServices;
  /** By routing key: the service's name, or `publishedPortKey`. */
  #services = new Map<string, ServiceRoute>();
  /**
   * Routes for `--link` connections, by `NAME` or `NAME:PORT`. They are separate from `#services`,
   * so that no host name can select one.
   */
  #links = new Map<string, readonly ServiceReplica[]>();
  /** Service names by published port. */
  #published = new Map<number, string>();
  /** Service names by custom domain. */
  #domains = new Map<string, string>();
  #ids = new Set<string>();
  /** The replicas of the previous routing table, to which other gateways may still send requests. */
  #previousIds = new Set<string>();
  readonly #routesChanged = new Notifier();
  readonly #replicaLoads = new Map<string, MutableReplicaLoad>();
  /**
   * Requests in progress. Each stores its array index in `activeIndex` for O(1) removal. A Set
   * would rehash every few requests.
   */
  readonly #exchanges: ActiveExchange[] = [];
  /** When each replica was last probed, in monotonic ms. */
  readonly #probedAt = new Map<string, number>();
  #roundRobinIndex = 0;
  /** The table as the daemon sent it. It has sleeping replicas only while there is no controller. */
  #table: ServiceRoutes = { services: [] };
  #sleepers: ReadonlyMap<string, readonly ServiceReplica[]> = new Map();
  /** The ids of the sleeping replicas on other nodes that have since accepted a connection. */
  #woken = new Set<string>();
  /** The services for which `#wakeRemotely` is in progress. */
  readonly #waking = new Set<string>();

  constructor(deps: {
    readonly clock: Clock;
    readonly ownNodeId: string;
    readonly connections: ReplicaConnections;
    /** Called at intervals while a service that scales to zero is in use. */
    readonly serviceUsed: (service: string) => void;
  }) {
    this.#idle = new IdleServices(deps.clock, (service) => {
      deps.serviceUsed(service);
      void this.#wakeRemotely(service);
    });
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

  /** Returns the route that a host name, with an optional port, selects. */
  routeOfHost(host: string): ServiceRoute | undefined {
    return this.#services.get(this.serviceAtDomain(host) ?? serviceOfHost(host));
  }

  /** Returns the name of the service that has declared this host name with `--domain`. */
  serviceAtDomain(host: string): string | undefined {
    if (this.#domains.size === 0) return undefined;
    return this.#domains.get(host.replace(/\.?(?::\d+)?$/, '').toLowerCase());
  }

  /** Returns the name of the service that publishes this port. */
  serviceAtPort(port: number): string | undefined {
    return this.#published.get(port);
  }

  /** Names of the services that have a replica on this node. */
  get localServiceNames(): readonly string[] {
    const isLocal = ({ node_id: nodeId }: ServiceReplica) => nodeId === this.#ownNodeId;
    return [...this.#services].flatMap(([name, { replicas }]) =>
      replicas.some(isLocal) && !name.startsWith(':') ? [name] : [],
    );
  }

  /**
   * Returns the replica if it runs on this node. Other gateways may open tunnels only to such
   * replicas.
   */
  localReplica(replicaId: string): ServiceReplica | undefined {
    const routed = [...this.#services.values()].map(({ replicas }) => replicas);
    for (const replicas of [...routed, ...this.#links.values()]) {
      const found = replicas.find(({ id }) => id === replicaId);
      if (found !== undefined) return found.node_id === this.#ownNodeId ? found : undefined;
    }
    return undefined;
  }

  /**
   * Like `localReplica`, but waits briefly for an unknown replica. Gateways receive their routes at
   * different times, so another gateway can use a new replica before this one has its route.
   */
  async awaitLocalReplica(replicaId: string): Promise<ServiceReplica | undefined> {
    for (const [name, replicas] of this.#sleepers)
      if (replicas.some(({ id }) => id === replicaId)) this.#idle.markUsed(name);
    if (!this.#ids.has(replicaId) && !this.#previousIds.has(replicaId)) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancelTimer = this.#clock.after(routeWaitMs, resolve);
      const unsubscribe = this.#routesChanged.subscribe(() => {
        if (this.#ids.has(replicaId)) resolve();
      });
      await promise;
      cancelTimer();
      unsubscribe();
    }
    return this.localReplica(replicaId);
  }

  /** Opens tunnels to the sleeping replicas on other nodes, which wakes them. Never rejects. */
  async #wakeRemotely(service: string): Promise<void> {
    const all = this.#sleepers.get(service) ?? [];
    const remote = all.filter((it) => it.node_id !== this.#ownNodeId && !this.#woken.has(it.id));
    if (remote.length === 0 || this.#waking.has(service)) return;
    this.#waking.add(service);
    const results = await Promise.allSettled(
      remote.map(async (replica) => {
        (await this.connections.openSocket(replica)).destroy();
        this.#woken.add(replica.id);
        this.setRoutes(this.#table);
      }),
    );
    this.#waking.delete(service);
    const lost = results.filter(
      (it) => it.status === 'rejected' && !(it.reason instanceof ReplicaRefused),
    );
    if (lost.length === all.length) this.#idle.release(service);
  }

  setRoutes(table: ServiceRoutes): void {
    this.#table = table;
    this.#sleepers = sleepersOf(table);
    const asleep = [...this.#sleepers.values()].flat().map(({ id }) => id);
    this.#woken = this.#woken.intersection(new Set(asleep));
    const routes = withWoken(table, ({ id }) => this.#woken.has(id));
    const { services, links = [] } = routes;
    this.#idle.setRoutes(routes);
    this.#links = new Map(
      links.map(({ name, port, replicas }) => [
        port === undefined ? name : `${name}:${port}`,
        replicas,
      ]),
    );
    const keyOf = ({ name, port, ...more }: ServiceRoute) =>
      port === undefined ? name : publishedPortKey({ port, ...more });
    this.#services = new Map(services.map((route) => [keyOf(route), route]));
    this.#published = new Map(
      services.flatMap(({ name, port, protocol }) =>
        port === undefined || protocol ? [] : [[port, name]],
      ),
    );
    this.#domains = new Map(
      services.flatMap(({ name, domains = [] }) => domains.map((domain) => [domain, name])),
    );
    this.#previousIds = this.#ids;
    this.#ids = new Set(
      [...services, ...links].flatMap(({ replicas }) => replicas.map(({ id }) => id)),
    );
    this.#routesChanged.notify();
    this.sweep();
  }

  get routedIds(): ReadonlySet<string> {
    return this.#ids;
  }

  /** Whether the routing table lists the replica. */
  isRouted(replicaId: string): boolean {
    return this.#ids.has(replicaId);
  }

  isSticky(service: string): boolean {
    return this.#services.get(service)?.is_sticky === true;
  }

  choose(
    service: string,
    tried: readonly string[],
    preferredId?: string,
  ): ServiceReplica | undefined {
    const route = this.#services.get(service);
    if (route !== undefined) this.#idle.markUsed(route.name);
    return this.#chooseAmong(route?.replicas, tried, preferredId);
  }

  /**
   * If the service scales to zero and has no ready replica, wakes it and returns a promise that resolves
   * when the client should stop waiting. Otherwise returns null. Never rejects.
   * @param tried The replicas that have refused this client. One that has just been stopped for being idle
   *   can still be in the routing table.
   */
  hold(
    service: string,
    isCancelled: () => boolean,
    tried: readonly string[] = [],
  ): Promise<void> | null {
    const name = this.#services.get(service)?.name ?? '';
    const isOver = () =>
      isCancelled() ||
      (this.#services.get(service)?.replicas.some(({ id }) => !tried.includes(id)) ?? true);
    return this.#idle.hold(name, isOver);
  }

  /** Like `hold`, for a workload that connects to the service with `--link`. */
  holdLinked(service: string, port: number, isCancelled: () => boolean): Promise<void> | null {
    const isOver = () => isCancelled() || this.#linkedReplicas(service, port)?.length !== 0;
    return this.#idle.hold(service, isOver);
  }

  /**
   * Like `choose`, for a workload that connects to the service with `--link`. The result can be a
   * private port.
   */
  chooseLinked(
    service: string,
    port: number,
    tried: readonly string[],
  ): ServiceReplica | undefined {
    this.#idle.markUsed(service);
    return this.#chooseAmong(this.#linkedReplicas(service, port), tried);
  }

  #linkedReplicas(service: string, port: number): readonly ServiceReplica[] | undefined {
    const linked = this.#links.get(`${service}:${port}`) ?? this.#links.get(service);
    return linked ?? this.#services.get(service)?.replicas;
  }

  #chooseAmong(
    replicas: readonly ServiceReplica[] | undefined,
    tried: readonly string[],
    preferredId?: string,
  ) {
    this.#roundRobinIndex += 1;
    return chooseReplica(replicas ?? [], {
      ownNodeId: this.#ownNodeId,
      now: this.#clock.now(),
      roundRobinIndex: this.#roundRobinIndex,
      tried,
      preferredId,
      replicaLoads: this.#replicaLoads,
    });
  }

  noReplicaError(service: string, triedCount: number): ProxyError {
    if (triedCount > 0) {
      return {
        status: 502,
        message: `Service ${service} is unreachable`,
        suggestion: `Its replicas are not responding. If this persists, run: muster services show ${service}`,
        retryAfter: 5,
      };
    }
    if (this.#services.get(service)?.is_stopped) {
      return {
        status: 503,
        message: `Service ${service} is stopped`,
        suggestion: `To start it, run: muster services start ${service}`,
      };
    }
    return {
      status: 503,
      message: `Service ${service} is not ready`,
      suggestion: `No replica is ready. The service may still be starting. If this persists, run: muster services show ${service}`,
      retryAfter: 5,
    };
  }

  addExchange(exchange: ActiveExchange, replicaId: string): void {
    exchange.activeIndex = this.#exchanges.push(exchange) - 1;
    this.acquire(replicaId);
  }

  removeExchange(exchange: ActiveExchange, replicaId: string): void {
    const last = this.#exchanges.pop();
    if (last !== undefined && last !== exchange) {
      this.#exchanges[exchange.activeIndex] = last;
      last.activeIndex = exchange.activeIndex;
    }
    this.release(replicaId);
  }

  /** The number of requests and connections in flight to the replica. */
  outstandingOf(replicaId: string): number {
    return this.#replicaLoads.get(replicaId)?.outstanding ?? 0;
  }

  /** Counts one more request or connection in flight to the replica. */
  acquire(replicaId: string): void {
    const use = this.#replicaLoads.get(replicaId);
    if (use === undefined) this.#replicaLoads.set(replicaId, { outstanding: 1, avoidedUntilMs: 0 });
    else use.outstanding += 1;
  }

  release(replicaId: string): void {
    const use = this.#replicaLoads.get(replicaId);
    if (use !== undefined) use.outstanding -= 1;
  }

  markUnreachable(replicaId: string): void {
    const use = this.#replicaLoads.get(replicaId);
    if (use !== undefined) use.avoidedUntilMs = this.#clock.now() + avoidMs;
  }

  /** Applies timeouts and drops stale state. Returns whether another sweep is needed. */
  sweep(): boolean {
    const now = this.#clock.now();
    for (const exchange of [...this.#exchanges]) {
      const { replica, hasResponse, sentAtMs } = exchange;
      if (replica === null || hasResponse || sentAtMs === 0) continue;
      if (now - sentAtMs > responseTimeoutMs) exchange.retryOrFail(responseTimeout);
      else if (now - sentAtMs > probeAfterMs) this.#probe(replica);
    }
    for (const [id, use] of this.#replicaLoads) {
      if (use.outstanding === 0 && use.avoidedUntilMs < now && !this.#ids.has(id)) {
        this.#replicaLoads.delete(id);
        this.#probedAt.delete(id);
      }
    }
    this.#idle.sweep((id) => this.outstandingOf(id) > 0);
    const idleCount = this.connections.sweep((id) => this.#ids.has(id));
    return idleCount > 0 || this.#exchanges.length > 0;
  }

  /**
   * Probes a remote replica with a new connection. On failure, its waiting requests are retried or
   * fail.
   */
  #probe(replica: ServiceReplica): void {
    const now = this.#clock.now();
    const probedAt = this.#probedAt.get(replica.id) ?? Number.NEGATIVE_INFINITY;
    if (replica.node_id === this.#ownNodeId || now - probedAt < probeIntervalMs) return;
    this.#probedAt.set(replica.id, now);
    this.connections.open(replica).then(
      (connection) => connection.destroy(),
      () => {
        this.markUnreachable(replica.id);
        for (const exchange of [...this.#exchanges]) {
          if (exchange.replica?.id === replica.id) exchange.retryOrFail(nodeUnreachable);
        }
      },
    );
  }
}

const responseTimeout: ProxyError = {
  status: 504,
  message: 'The service did not respond in time',
  suggestion:
    'No response arrived within ten minutes. Check the service with: muster services show',
};

const nodeUnreachable: ProxyError = {
  status: 502,
  message: 'The node that was handling this request is unreachable',
  suggestion: 'The request may have been processed. Check before you retry.',
};
