import { type HostSigninDeps, HostSignins } from '../../accounts/controller/host-signins.ts';
import { Identities } from '../../accounts/controller/identities.ts';
import { Keys } from '../../accounts/controller/keys.ts';
import { Sessions } from '../../accounts/controller/sessions.ts';
import { Users } from '../../accounts/controller/users.ts';
import type { Passwords } from '../../accounts/ports.ts';
import type { ControllerView } from '../../cluster/api.ts';
import type { ThisNode } from '../../cluster/controller.ts';
import type {
  JoinRequestInfo,
  RenewalRequest,
} from '../../cluster/enrolment/controller/admission.ts';
import { newGossipKey, readCluster } from '../../cluster/enrolment/controller/create-cluster.ts';
import { Enrolment } from '../../cluster/enrolment/controller/enrolment.ts';
import type {
  ClusterFacts,
  ControllerAddress,
} from '../../cluster/enrolment/model/join-messages.ts';
import { GossipKeyChange } from '../../cluster/gossip/controller/key-rotation.ts';
import type { Member } from '../../cluster/gossip/model/serf/serf-types.ts';
import type { ClusterRecord, NodeRecord } from '../../cluster/identity/model/node-record.ts';
import type { AuthorityKeys, SecretBox, SigningAuthority } from '../../cluster/identity/ports.ts';
import { NodeMetrics } from '../../cluster/nodes/controller.ts';
import { decodeNodeTags } from '../../cluster/nodes/model/node-tags.ts';
import { ClusterCa } from '../../cluster/pki/controller.ts';
import type { PeerIdentity } from '../../cluster/pki/model/certificates.ts';
import { Certificates, ServiceCertificates } from '../../gateway/controller/certificates.ts';
import { Gateways } from '../../gateway/controller/reports.ts';
import { defectOf, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, NodeLog } from '../../lib/ports/log.ts';
import type { LineListener, Neighbourhood } from '../../lib/ports/network.ts';
import type { CommandLine, OwnProcess, ProgramFiles } from '../../lib/ports/process.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { Memory } from '../../memory/controller/memory.ts';
import { ReplicaRecords } from '../../memory/controller/replica-records.ts';
import { Alerts } from '../../observability/alerts/controller/alerts.ts';
import type { AlertChannel } from '../../observability/alerts/ports.ts';
import { Events } from '../../observability/events/controller.ts';
import type { ClusterEvent } from '../../observability/events/model/event-log.ts';
import type { Counts } from '../../observability/metrics/controller.ts';
import { LinkServer } from '../../platform/link/controller/server.ts';
import { LinkEnvelope } from '../../platform/link/model/line-codec.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { ImageByDigest } from '../../services/controller/operations.ts';
import { Services, serviceCounts } from '../../services/controller/services.ts';
import { Secrets } from '../../services/secrets/controller.ts';
import { Volumes } from '../../services/volumes/controller.ts';
import { Groups } from '../../tasks/arrays/controller/arrays.ts';
import { Logs } from '../../tasks/controller/logs/logs.ts';
import { browserChannel, Notices } from '../../tasks/controller/notifications.ts';
import { Queue } from '../../tasks/controller/queue.ts';
import { type FilesKept, Retention } from '../../tasks/controller/retention.ts';
import { StdinSpool } from '../../tasks/controller/stdin-spool.ts';
import { Uploads } from '../../tasks/controller/uploads.ts';
import type { Blobs } from '../../tasks/ports/blobs.ts';
import { Schedules } from '../../tasks/schedules/controller.ts';
import { Terminals } from '../../tasks/terminals/controller.ts';
import { createOperations, type Operations } from './operations.ts';

/** What a controller has of the machine that it sits on. Whoever made it lets go of it. */
export interface ControllerDeps {
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly log: Log;
  /** Tells this start of the daemon from others: hexadecimal. */
  readonly boot: string;
  /** The node of this machine. */
  node(): ThisNode;
  readonly nodeLog: NodeLog;
  readonly ownProcess: OwnProcess;
  readonly commandLine: CommandLine;
  readonly passwords: Passwords;
  readonly secretBox: SecretBox;
  /** Accounts of the machine that may sign in; null: none. */
  readonly hostAccounts: Pick<HostSigninDeps, 'accounts' | 'roles'> | null;
  readonly blobs: Blobs;
  readonly filesKept: FilesKept;
  readonly programs: ProgramFiles;
  /** Where the input of tasks waits for them: absolute path. */
  readonly stdinDirectory: string;
  readonly alertChannels: readonly AlertChannel[];
  imageByDigest: ImageByDigest;
  /** The CA that the record names, and the keys of all; null: they are not here. */
  openAuthority(cluster: ClusterRecord): Promise<OpenAuthority | null>;
  /** Where nodes open their links. */
  listener(members: LinkMembers): LineListener;
  readonly neighbourhood: Neighbourhood;
  /** Where this node is reached now. */
  address(): ControllerAddress;
  /** What the gossip of this node counts; empty while it takes no part. */
  gossipCounts(): Counts;
  /** What gossip is encrypted with, the key for sending first; none: it is not. */
  gossipKeys(): readonly string[];
  /** The settings of this node say the key, so that it is not the cluster's to change. */
  readonly isGossipKeyPinned: boolean;
  /** Encrypts gossip with the first of these keys, understands all of them, and keeps them. */
  useGossipKeys(keys: readonly string[]): Promise<void>;
  /** Has all members of gossip forget one that failed or left. */
  prune(name: string): void;
  /**
   * Trusts whom the cluster trusts now, and shows a certificate of the CA that signs; never rejects. Called
   * also while the controller opens.
   */
  followCa(controller: Controller): Promise<void>;
  /** A machine waits for approval. */
  requested(request: JoinRequestInfo): void;
}

export interface OpenAuthority {
  readonly signing: SigningAuthority;
  readonly keys: AuthorityKeys;
}

/** Who may open links, and who is told of those that may not. */
export interface LinkMembers {
  isAllowed(peer: PeerIdentity): boolean;
  refused(address: string | null, reason: string): void;
}

/**
 * Opens the controller of the cluster that the store holds. The store must be open. Rejects with
 * INVALID_CONFIG when the cluster or its CA is not here.
 */
export async function openController(store: Store, deps: ControllerDeps): Promise<Controller> {
  const cluster = await readCluster(store);
  const authority = cluster && (await deps.openAuthority(cluster));
  if (!cluster || !authority) {
    throw new MusterError('INVALID_CONFIG', 'this controller has lost its cluster', {
      details: cluster ? 'the key of its CA is not here' : 'the store knows no cluster',
      suggestion: 'bring it back from a backup: muster restore FOLDER',
    });
  }
  const controller = new Controller(store, deps, cluster, authority);
  try {
    await controller.start();
    return controller;
  } catch (error) {
    await controller.close();
    throw error;
  }
}

/** What keeps the truth of a cluster and decides: one for each cluster. */
export class Controller {
  readonly #deps: ControllerDeps;
  readonly #gossipKeys: GossipKeyChange;
  readonly #uploads: Uploads;
  readonly #retention: Retention;
  readonly #serviceCertificates: ServiceCertificates;
  readonly #memory: Memory;
  readonly #replicas: ReplicaRecords;
  readonly events: Events;
  readonly queue: Queue;
  readonly services: Services;
  readonly groups: Groups;
  readonly schedules: Schedules;
  readonly secrets: Secrets;
  readonly volumes: Volumes;
  readonly certificates: Certificates;
  readonly metrics: NodeMetrics;
  readonly alerts: Alerts;
  readonly notices: Notices;
  readonly ca: ClusterCa;
  readonly enrolment: Enrolment;
  readonly keys: Keys;
  readonly sessions: Sessions;
  readonly users: Users;
  readonly hostSignins: HostSignins | null;
  readonly identities: Identities;
  readonly stdin: StdinSpool;
  readonly linkServer: LinkServer;
  readonly operations: Operations;

  /** Use `openController`. */
  constructor(
    store: Store,
    deps: ControllerDeps,
    cluster: ClusterRecord,
    authority: OpenAuthority,
  ) {
    const { clock, random, log, blobs } = deps;
    this.#deps = deps;
    this.events = new Events(deps.boot);
    this.volumes = new Volumes(
      store,
      clock,
      (owner) => this.#accountOf(owner),
      (groupId) => this.services.all.find(({ id }) => id === groupId)?.project,
    );
    const wake = () => this.queue.wake();
    this.services = new Services({
      store,
      clock,
      random,
      wake,
      addressOf: (nodeId) => this.queue.addressOf(nodeId),
      tellRoutes: (data) => this.queue.links.broadcast({ message_type: 'service_routes', data }),
    });
    this.notices = new Notices({
      store,
      clock,
      log,
      channels: [...deps.alertChannels, browserChannel(clock, (all) => this.events.record(all))],
      cluster: { id: cluster.id, name: cluster.name },
      consoleOrigin: this.#consoleOrigin,
    });
    this.groups = new Groups(store, wake, this.notices);
    this.schedules = new Schedules(store, clock, wake);
    this.queue = this.#createQueue(store);
    this.secrets = new Secrets({
      store,
      clock,
      box: deps.secretBox,
      services: this.services,
      groups: this.groups,
      schedules: this.schedules,
      tasks: this.queue.dispatcher,
    });
    this.certificates = new Certificates({
      store,
      clock,
      box: deps.secretBox,
      tell: (data) => this.queue.links.broadcast({ message_type: 'custom_certificates', data }),
    });
    this.metrics = new NodeMetrics({
      clock,
      ask: (nodeId, data) =>
        this.queue.links.get(nodeId)?.send({ message_type: 'metrics_request', data }),
    });
    this.alerts = this.#createAlerts(store, cluster);
    this.ca = this.#createCa(store, cluster, authority);
    this.enrolment = new Enrolment({
      store,
      authority: this.ca,
      clock,
      random,
      cluster,
      facts: () => this.#facts(),
      neighbourhood: deps.neighbourhood,
      isService: (name) => this.services.find(name) !== undefined,
      mayInvite: (maker) => this.identities.mayInvite(maker),
      onRequest: (request) => deps.requested(request),
      onChanged: (node) => this.#memberChanged(node),
    });
    this.keys = new Keys({ store, clock, random, authority: this.ca });
    this.sessions = new Sessions({ store, clock, random });
    this.users = new Users({ store, clock, passwords: deps.passwords });
    this.hostSignins = this.#createHostSignins();
    this.identities = new Identities(this.keys, this.sessions, this.users, this.hostSignins);
    this.#uploads = this.#createUploads();
    this.stdin = new StdinSpool(deps.stdinDirectory, this.queue, clock, this.#uploads);
    this.#retention = new Retention({
      store,
      blobs,
      clock,
      log,
      filesKept: deps.filesKept,
      uploads: this.#uploads,
      neededFiles: () => this.#neededFiles(),
    });
    this.#serviceCertificates = this.#createServiceCertificates();
    this.#replicas = new ReplicaRecords(store);
    this.#memory = this.#createMemory();
    this.linkServer = this.#createLinks();
    this.#gossipKeys = this.#createKeyChange(store);
    this.operations = this.#createOperations(store, cluster);
  }

  async start(): Promise<void> {
    await this.enrolment.start();
    await this.ca.start();
    await this.keys.start();
    await this.sessions.start();
    await this.users.start();
    await this.hostSignins?.start();
    await this.volumes.start();
    await this.services.start();
    await this.groups.start();
    await this.schedules.start();
    await this.secrets.start();
    await this.certificates.start();
    await this.#replicas.start();
    this.queue.limit(this.users.limits());
    await this.queue.start();
    await this.stdin.start();
    await this.alerts.start();
    await this.notices.start();
    await this.linkServer.start();
    this.#retention.start();
    await this.#gossipKeys.start();
  }

  /** The links go first, so that nothing new comes in while the queue stores what it has. Idempotent. */
  async close(): Promise<void> {
    this.hostSignins?.stop();
    this.#retention.stop();
    this.ca.stop();
    await this.#gossipKeys.stop();
    await this.linkServer.stop();
    await this.stdin.stop();
    await this.alerts.stop();
    await this.notices.stop();
    await this.enrolment.stop();
    await this.queue.stop();
  }

  /** Which start of it this is, and since when. */
  running(): { readonly boot: string; readonly uptime_ms: number } {
    return this.operations.running();
  }

  /** Is there no task that a copy of it could run as well? */
  get isIdle(): boolean {
    const [task] = this.queue.dispatcher.activeTasks();
    return task === undefined;
  }

  /** A copy of its data was started, and has to stop. */
  copyFound(at: string): void {
    const { clock } = this.#deps;
    const node = this.#deps.node();
    const cause = `a copy of this controller was started and has to stop: what it did stays at ${at}`;
    const about = { node: node.name, nodeId: node.id, taskId: null, at: clock.wallNow() };
    this.events.record([{ kind: 'cluster', what: 'copy_found', cause, ...about }]);
    this.alerts.copyFound(at);
  }

  /** Something about the members of gossip changed. Who was removed or renamed is forgotten there. */
  gossipHeard(members: readonly Member[]): void {
    this.queue.gossipHeard(members, this.#deps.node().name);
    for (const { name, tags, status } of members) {
      const id = decodeNodeTags(tags)?.id;
      const isGone = status === 'failed' || status === 'left';
      const node = isGone && id !== undefined ? this.enrolment.node(id) : undefined;
      if (node && (node.state === 'removed' || node.name !== name)) this.#deps.prune(name);
    }
  }

  /** The members whose beacons arrive here are others than before. */
  beaconsHeard(nodeIds: ReadonlySet<string>): void {
    this.queue.beaconsHeard(nodeIds);
  }

  /** The next certificate of the node of this machine, in PEM. */
  async certify(
    request: RenewalRequest,
    addresses: readonly string[],
    names: readonly string[],
  ): Promise<string> {
    const { id } = this.#deps.node();
    return (await this.enrolment.renew(id, request, addresses, names)).certificate_pem;
  }

  #neededFiles(): ReadonlySet<string> {
    const all = [this.services, this.groups, this.schedules];
    const later = all.flatMap((one) => one.neededFiles());
    return this.queue.neededFiles().union(new Set(later));
  }

  #happened(events: readonly ClusterEvent[]): void {
    this.events.record(events);
    this.alerts.heard(events);
    this.notices.wake();
  }

  #memberChanged(node: NodeRecord): void {
    const formerName = this.queue.dispatcher.node(node.id)?.name;
    this.queue.memberChanged(node);
    if (formerName !== node.name) this.queue.links.get(node.id)?.send(this.#factsFor(node.id));
    if (node.state !== 'removed') return;
    this.metrics.forget(node.id);
    this.#replicas
      .forget((id) => this.enrolment.node(id)?.state === 'active')
      .catch((error: unknown) => {
        const problem = toMusterError(error).message;
        this.#deps.log.warn('regions of removed machines stay known', { problem });
      });
    // The doors of other nodes are to refuse it from now on.
    this.#tellFacts();
    this.#gossipKeys.begin();
  }

  #nodeNamesItself(nodeId: string, name: string): void {
    this.enrolment.nodeNamesItself(nodeId, name).catch((error: unknown) => {
      const problem = toMusterError(error).message;
      this.#deps.log.warn('a node is not called as its settings say', { nodeId, name, problem });
    });
  }

  #createCa(store: Store, cluster: ClusterRecord, { signing, keys }: OpenAuthority): ClusterCa {
    const { clock, log, node } = this.#deps;
    return new ClusterCa({
      store,
      clock,
      log,
      cluster,
      signing,
      keys,
      replaceAuthority: (replace) => this.enrolment.replaceAuthority(replace),
      isAnyoneBehind: () =>
        this.queue.nodes().some(({ id, state }) => {
          const isExpected = state !== 'offline' && state !== 'left';
          return isExpected && id !== node().id && !this.enrolment.hasMoved(id);
        }),
      follow: () => this.#deps.followCa(this),
      tell: this.#tellFacts,
      changeGossipKey: () => this.#gossipKeys.begin(),
      happened: (events) => this.events.record(events),
    });
  }

  #createAlerts(store: Store, cluster: ClusterRecord): Alerts {
    const { clock, random, log, alertChannels: channels } = this.#deps;
    return new Alerts({
      store,
      clock,
      random,
      log,
      channels,
      cluster: { id: cluster.id, name: cluster.name },
      nodes: () => this.queue.nodes(),
      services: () => serviceCounts(this.services, this.queue.dispatcher, clock.wallNow()),
      certificates: () => this.certificates.expiries,
      happened: (all) => this.events.record(all),
      consoleOrigin: this.#consoleOrigin,
    });
  }

  #createQueue(store: Store): Queue {
    const { clock, random, boot, log, ownProcess } = this.#deps;
    const reconcilers = [this.services, this.groups, this.schedules, this.notices];
    return new Queue({
      store,
      clock,
      random,
      boot,
      reconcilers,
      volumes: this.volumes,
      memoryBytes: ownProcess.memoryBytesMax,
      accountOf: (owner) => this.#accountOf(owner),
      happened: (all) => this.#happened(all),
      failed: (error) => log.error(...defectOf(error)),
      onDropped: (dropped) =>
        log.warn('dropped invalid entries from the response of a node', { ...dropped }),
    });
  }

  /** `user:ann` for `key:laptop`, which is one of ann's. Told apart from earlier holders of the name. */
  #accountOf(owner: string): string {
    const [, kind, name = ''] = /^(user|key|node):(.*)$/s.exec(owner) ?? [];
    switch (kind) {
      case 'user':
        return `${owner}/${this.users.find(name)?.createdAt ?? 0}`;
      case 'key': {
        const { user = null, createdAt = 0 } = this.keys.named(name) ?? {};
        return user === null ? `${owner}/${createdAt}` : this.#accountOf(`user:${user}`);
      }
      case 'node':
        return `node:${this.enrolment.listNodes().findLast((one) => one.name === name)?.id ?? name}`;
      default:
        return owner;
    }
  }

  #createUploads(): Uploads {
    const { blobs, clock, filesKept } = this.#deps;
    const { accountBytesMax } = filesKept;
    return new Uploads({ blobs, clock, accountBytesMax, neededFiles: () => this.#neededFiles() });
  }

  #createMemory(): Memory {
    return new Memory({
      tasks: this.queue.dispatcher,
      queue: this.queue,
      links: this.queue.links,
      identities: this.identities,
      replicas: this.#replicas,
      clock: this.#deps.clock,
      record: (nodeId) => this.enrolment.node(nodeId),
      members: () => this.#members(),
      caPem: () => this.ca.facts.ca_pem,
    });
  }

  #members(): readonly NodeRecord[] {
    return this.enrolment.listNodes().filter(({ state }) => state === 'active');
  }

  #createServiceCertificates(): ServiceCertificates {
    return new ServiceCertificates({
      clock: this.#deps.clock,
      neighbourhood: this.#deps.neighbourhood,
      authority: this.ca,
      nodes: () => this.#members(),
      isService: (name) => this.services.find(name) !== undefined,
    });
  }

  #createHostSignins(): HostSignins | null {
    const { hostAccounts, node, clock } = this.#deps;
    if (hostAccounts === null) return null;
    const dependents = () => [
      ...this.sessions.list().map(({ record }) => record),
      ...this.keys.list(),
    ];
    return new HostSignins({
      ...hostAccounts,
      // Accounts keep the name that they had: tasks and keys are theirs by it.
      node: () => this.enrolment.node(node().id)?.formerNames?.at(-1) ?? node().name,
      clock,
      isTaken: (name) => this.users.find(name) !== undefined,
      dependents: () => dependents().flatMap(({ user }) => user ?? []),
    });
  }

  #createLinks(): LinkServer {
    const { clock, log, boot, node, listener } = this.#deps;
    return new LinkServer({
      listener: listener({
        isAllowed: (peer) => this.enrolment.mayLink(peer),
        refused: (address, reason) => {
          this.linkServer.counters.refused_peer += 1;
          log.warn('a link was refused', address === null ? { reason } : { address, reason });
        },
      }),
      queue: this.queue,
      envelope: new LinkEnvelope({ senderId: node().id, boot }),
      clock,
      log,
      measured: (nodeId, look) => this.metrics.record(nodeId, look),
      registered: (nodeId, { name }) => {
        const { routes } = this.services;
        if (name !== undefined) this.#nodeNamesItself(nodeId, name);
        return [
          this.#factsFor(nodeId),
          { message_type: 'custom_certificates', data: this.certificates.shown } as const,
          ...(routes === null ? [] : [{ message_type: 'service_routes', data: routes } as const]),
        ];
      },
      handlers: {
        renew: async ({ addresses, https_port: httpsPort, ...request }, nodeId) => {
          const claim = addresses && httpsPort ? { addresses, httpsPort } : null;
          const { certificate_pem } = await this.enrolment.renewClaimed(nodeId, request, claim);
          return { certificate_pem };
        },
        auth_request: async (asked, nodeId) => this.#memory.callerOf(asked, nodeId),
        memory_route_request: (asked) => this.#memory.placeFor(asked),
        replica_claim_request: (asked, nodeId) => this.#memory.claim(asked, nodeId),
        replica_placement_request: (asked, nodeId) => this.#memory.backupFor(asked, nodeId),
        region_access_request: (asked, nodeId) => this.#memory.accessFor(asked, nodeId),
        certify_service: (request) => this.#serviceCertificates.certify(request),
        secrets_request: async ({ task_id: taskId, attempt }, nodeId) => ({
          values: this.secrets.ofAttempt({ taskId, attempt }, nodeId),
        }),
      },
    });
  }

  #createKeyChange(store: Store): GossipKeyChange {
    const { clock, log, random, gossipKeys, isGossipKeyPinned, useGossipKeys } = this.#deps;
    return new GossipKeyChange({
      store,
      clock,
      log,
      keys: () => (isGossipKeyPinned || gossipKeys().length === 0 ? null : gossipKeys()),
      newKey: () => newGossipKey(random),
      use: useGossipKeys,
      tell: this.#tellFacts,
    });
  }

  #createOperations(store: Store, cluster: ClusterRecord): Operations {
    const { clock } = this.#deps;
    const { events, queue, services, groups, schedules, secrets, volumes, certificates } = this;
    const { metrics, alerts, ca, enrolment, stdin } = this;
    const { keys, sessions, users, hostSignins, identities } = this;
    const { links } = queue;
    return createOperations({
      ...this.#deps,
      events,
      queue,
      services,
      groups,
      schedules,
      secrets,
      volumes,
      certificates,
      metrics,
      alerts,
      ca,
      enrolment,
      stdin,
      notices: this.notices,
      keys,
      sessions,
      users,
      hostSignins,
      identities,
      memory: this.#memory,
      store,
      cluster,
      retention: this.#retention,
      uploads: this.#uploads,
      links,
      logs: new Logs(queue, links, clock),
      terminals: new Terminals(links, clock),
      gateways: new Gateways({
        links,
        clock,
        nameOf: (nodeId) => queue.nodes().find(({ id }) => id === nodeId)?.name,
        isService: (name) => services.find(name) !== undefined,
      }),
      controllers: () => [this.#controller()],
      linkCounts: () => ({ ...this.linkServer.counters }),
      consoleOrigin: this.#consoleOrigin,
    });
  }

  #controller(): ControllerView {
    const { id, name } = this.#deps.node();
    const { link, https } = this.#deps.address();
    return { id, name, link, https };
  }

  readonly #consoleOrigin = (): string => `https://${this.#deps.address().https}`;

  /** Tells all connected nodes what every member must know. */
  readonly #tellFacts = (): void => {
    this.queue.links.broadcast({ message_type: 'cluster_info', data: this.#facts() });
  };

  /** The same for one node, with its name. */
  #factsFor(nodeId: string): OutgoingMessage {
    const { name } = this.enrolment.node(nodeId) ?? {};
    const data = { ...this.#facts(), ...(name !== undefined && { node_name: name }) };
    return { message_type: 'cluster_info', data };
  }

  #facts(): ClusterFacts {
    const [key = '', ...others] = this.#deps.gossipKeys();
    const controllers = [this.#deps.address()];
    const removed = this.enrolment.revocations.told();
    return {
      controllers,
      gossip_key: key,
      other_gossip_keys: others,
      removed_nodes: removed,
      ...this.ca.facts,
    };
  }
}
