import { Readable } from 'node:stream';
import type { MeasuredMachine } from '../../cluster/discovery/model/descriptor.ts';
import type { ControllerAddress } from '../../cluster/enrolment/model/join-messages.ts';
import { addressText, splitHostPort } from '../../cluster/gossip/model/swim/address.ts';
import { controllersNow } from '../../cluster/identity/node/membership.ts';
import { ClockDrift, Measuring } from '../../cluster/inventory/node.ts';
import {
  freelyLent,
  type LendingChange,
  type LendingRules,
  type LendingState,
} from '../../cluster/lending/model/rules.ts';
import { Lending } from '../../cluster/lending/node.ts';
import { allowedLevels, exposureOf, registration } from '../../cluster/nodes/node/registration.ts';
import type { AttemptKey, DriverCapabilities } from '../../drivers/ports.ts';
import { NodeGateway, serviceCertificate } from '../../gateway/node.ts';
import { toHex } from '../../lib/bytes.ts';
import { parseDuration } from '../../lib/duration.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { version } from '../../lib/executable.ts';
import type { Log, NodeLog } from '../../lib/ports/log.ts';
import type { LineTarget } from '../../lib/ports/network.ts';
import { parseSize } from '../../lib/size.ts';
import { isoTimeOrNull } from '../../lib/wall-time.ts';
import { NodeMemory, type NodeMemoryDeps } from '../../memory/node.ts';
import { type MemoryProcesses, type MemoryQuestion, usualMemoryPort } from '../../memory/ports.ts';
import { type LogLinesWanted, logLineJson } from '../../observability/logs/model/log-line.ts';
import { type Config, listOf, paceOf, textOf } from '../../platform/config/model/config.ts';
import { handle, type LinkHandlers } from '../../platform/link/api.ts';
import { LinkEnvelope } from '../../platform/link/model/line-codec.ts';
import type { DataOf, OutgoingMessage } from '../../platform/link/model/messages.ts';
import { LinkClient } from '../../platform/link/node.ts';
import type { Lending as Lent, LentNow } from '../../tasks/model/executor.ts';
import { defaultTiming } from '../../tasks/model/timing.ts';
import { KeptFileSender } from '../../tasks/node/collect-outcome.ts';
import { cacheOf } from '../../tasks/node/prepare-attempt.ts';
import { Worker } from '../../tasks/node/worker.ts';
import type {
  ControllerClient,
  ControllerFiles,
  ControllerTarget,
} from '../../tasks/ports/controller-client.ts';
import { NodeTerminals, serveConnection } from '../../tasks/terminals/node.ts';
import type { NodeContext, NodeWorkerDeps } from './context.ts';

/** Fetched inputs that no task used for this long are deleted. */
const cacheMs = 24 * 3600 * 1000;
/** The same while little of the disk is free. */
const lowDiskCacheMs = 60_000;
const cacheSweepMs = 3600 * 1000;

/** Part of the machine that is lent to programs, where its owner says nothing. */
const usuallyLent = 0.25;
/** The cluster is told of what they have in such steps. */
const heldStepBytes = 64 << 20;

/** What of this node its worker needs. */
interface Surroundings {
  /** Where gossip hears a controller now. */
  whereIs(nodeId: string): ControllerAddress | undefined;
  linkOpened(): void;
  /** A controller told what every member must know of the cluster. */
  factsTold(facts: DataOf<'cluster_info'>): void;
}

/** This node as a worker: what it lends, what it runs, its link. */
export class NodeWorker {
  readonly #context: NodeContext;
  readonly #workerDeps: NodeWorkerDeps;
  readonly #around: Surroundings;
  readonly #worker: Worker;
  readonly #link: LinkClient;
  readonly #door: ControllerClient;
  readonly #kept: KeptFileSender;
  readonly #measuring: Measuring;
  readonly #drift: ClockDrift;
  readonly #terminals: NodeTerminals;
  readonly #lending: Lending;
  readonly #gateway: NodeGateway;
  readonly #memory: NodeMemory;
  readonly #gpuMemory: NodeMemory;
  /** What of it the controller was told last. */
  #toldLending: LendingState | null = null;
  /** Free at the start; null before it. */
  #diskBytes: number | null = null;
  #connectedTo: string | null = null;
  #cancelSweep: () => void = () => {};
  /** Ends what is sent of the log. */
  readonly #stopping = new AbortController();

  constructor(context: NodeContext, workerDeps: NodeWorkerDeps, around: Surroundings) {
    const { config, clock, log, membership } = context;
    const { probe, gpus, driver, directories, ptys } = workerDeps;
    this.#context = context;
    this.#workerDeps = workerDeps;
    this.#around = around;
    this.#door = workerDeps.controllerServer(() => this.#controllerTarget());
    this.#kept = new KeptFileSender({ directories, files: this.#door, log });
    this.#worker = new Worker({
      driver,
      gpus,
      directories,
      files: this.#door,
      ports: workerDeps.ownPorts,
      clock,
      log,
      nodeName: () => membership().node.name,
      baseEnv: workerDeps.baseEnv,
      regionFiles: workerDeps.regionFiles,
      lend: (capabilities) => this.#lend(capabilities),
      secretsOf: (key) => this.#secretsOf(key),
      wayToRegion: ({ taskId: task_id, attempt }, wanted) =>
        this.#link.request('region_access_request', { task_id, attempt, ...wanted }),
      sharedDirectory: (path, isWhole) =>
        workerDeps.sharedDirectories.find(
          path,
          this.#lending.state.rules.directories ?? [],
          isWhole,
        ),
      cannotWrite: () => void this.#measuring.tell(),
      register: () => this.#link.renew(),
      send: (draft) => this.#link.send(draft),
    });
    const isShellAllowed = textOf(config, 'worker.shell') === 'on';
    this.#terminals = new NodeTerminals({
      ptys,
      driver,
      log,
      nodeCommand: (command) => (isShellAllowed ? workerDeps.loginCommand(command) : null),
      dial: (terminalId) => this.#door.openChannel('terminals', terminalId),
    });
    this.#drift = new ClockDrift({
      clock,
      servers: listOf(config, 'ntp.servers'),
      ask: workerDeps.askTimeServer,
    });
    this.#measuring = new Measuring({
      probe,
      gpus,
      driver,
      clock,
      log,
      heartbeatMs: defaultTiming.heartbeatMs,
      clockDrift: () => this.#drift.seconds,
      canWrite: () => directories.isWritable,
      running: () => this.#worker.running(),
      send: (draft) => this.#link.send(draft),
    });
    const { cpus, memoryBytes } = workerDeps.capacity();
    this.#lending = new Lending({
      clock,
      log,
      file: workerDeps.lendingFile,
      presence: workerDeps.presence,
      folders: workerDeps.sharedDirectories,
      zone: (wallMs) => -new Date(wallMs).getTimezoneOffset(),
      machine: { milliCpus: Math.floor(cpus * 1000), memoryBytes },
      defaults: defaultRules(config, membership().node.roles.includes('controller')),
      isPhone: probe.deviceInfo().platform === 'android',
      measure: async () => {
        await this.#measuring.measure();
        return this.#measuring.latest.system_metrics;
      },
      changed: () => this.#lent(),
    });
    this.#link = this.#createLink();
    this.#gateway = this.#createGateway();
    this.#memory = this.#createMemory(workerDeps.memories);
    this.#gpuMemory = this.#createMemory(workerDeps.gpuMemories, () => this.#freeGpu());
  }

  #createGateway(): NodeGateway {
    const context = this.#context;
    const workerDeps = this.#workerDeps;
    const { config, clock, log } = context;
    const { text: gatewayPort } = config['ports.gateway'];
    return new NodeGateway({
      clock,
      log,
      version,
      credentials: context.credentials,
      processes: workerDeps.gateways,
      nodeId: context.identity.nodeId,
      place: {
        host: textOf(config, 'bind'),
        ownPorts: portsOf(config),
        port: gatewayPort === null ? null : Number(gatewayPort),
      },
      certify: (service) =>
        serviceCertificate(context, workerDeps.serviceKeys, service, async (request) => {
          return (await this.#link.request('certify_service', request)).certificate_pem;
        }),
      portChanged: () => this.#link.renew(),
    });
  }

  #createMemory(processes: MemoryProcesses, gpu?: NodeMemoryDeps['gpu']): NodeMemory {
    const { config, clock, log, random, credentials, identity } = this.#context;
    const { place, ports } = this.#context;
    const { text: port } = config['ports.memory'];
    const ownPort = port === null ? null : Number(port);
    return new NodeMemory({
      clock,
      log,
      version,
      credentials,
      processes,
      ...(gpu && { gpu }),
      nodeId: identity.nodeId,
      place: { host: textOf(config, 'bind'), port: gpu ? 0 : ownPort },
      lentBytes: this.#lentMemory('memory.lend', this.#workerDeps.capacity().memoryBytes),
      server: `https://${addressText({ host: place.self, port: ports.https })}`,
      newTicket: () => toHex(random.bytes(16)),
      ask: async (question) => {
        const { kind } = question;
        if (kind === 'route') {
          const { node, size, handle: region, isGpu } = question;
          const about = {
            ...(region !== '' && { handle: region }),
            ...(isGpu && { is_gpu: true }),
          };
          const wanted = { node, size_bytes: size, ...about };
          return (await this.#link.request('memory_route_request', wanted)).address;
        }
        if (kind === 'claim') {
          const claim = { handle: question.handle, ...question.claim };
          return JSON.stringify((await this.#link.request('replica_claim_request', claim)).record);
        }
        if (kind === 'backup') {
          const { handle: region, owner, size } = question;
          const wanted = { handle: region, owner, size_bytes: size };
          return JSON.stringify(await this.#link.request('replica_placement_request', wanted));
        }
        return (await this.#link.request('auth_request', callerAsked(question))).name;
      },
      changed: () => {
        const held = Math.round(this.#memory.use.usedBytes / heldStepBytes) * heldStepBytes;
        if (!gpu) void this.#lending.hold(held);
      },
    });
  }

  #lentMemory(key: 'memory.lend' | 'memory.lend_gpu', allBytes: number): number {
    const { config, membership } = this.#context;
    const lent = config['memory.lend'].text;
    const { text } = config[key];
    if (!membership().node.roles.includes('memory')) return 0;
    if (text !== null) return parseSize(text);
    // Who lends none of the machine's has not thought of its card.
    return lent !== null && parseSize(lent) === 0 ? 0 : Math.floor(allBytes * usuallyLent);
  }

  /** The card with most free memory that no task has. */
  #freeGpu(): { readonly bus: string; readonly lentBytes: number } | null {
    const held = new Set(this.#worker.attempts().flatMap(({ gpus = [] }) => gpus));
    const free = (this.#measuring.latest.gpus ?? [])
      .filter(({ vendor, state = 'ok' }) => vendor === 'nvidia' && state === 'ok')
      .filter((gpu) => !held.has(gpu.uuid ?? '') && gpu.compute_mode === undefined)
      .toSorted((a, b) => (b.memory_free_bytes ?? 0) - (a.memory_free_bytes ?? 0));
    const [{ bus, memory_total_bytes: total = 0 } = {}] = free;
    return bus === undefined
      ? null
      : { bus, lentBytes: this.#lentMemory('memory.lend_gpu', total) };
  }

  #createLink(): LinkClient {
    const { identity, boot, config, clock, random, log } = this.#context;
    return new LinkClient({
      dial: this.#workerDeps.dial,
      targets: () => this.#controllers().flatMap((it) => this.#targetOf(it)),
      envelope: new LinkEnvelope({ senderId: identity.nodeId, boot }),
      clock,
      random,
      log,
      heartbeatMs: paceOf(config).heartbeatMs,
      handlers: {
        register: () => this.#registration(),
        heartbeat: () => this.#heartbeat(),
        message: (message) => {
          const reply = (draft: OutgoingMessage) => void this.#link.send(draft);
          if (!handle(this.#handlers, message, undefined, reply)) this.#worker.message(message);
        },
        lease: (sentMs) => this.#worker.lease(sentMs),
        connected: (controllerId) => this.#connected(controllerId),
        disconnected: () => {
          this.#connectedTo = null;
        },
      },
    });
  }

  async start(): Promise<void> {
    const { cache, probe, gpus } = this.#workerDeps;
    await cache.start();
    await Promise.all([probe.start(), gpus.start()]);
    await this.#lending.start();
    await this.#worker.start();
    // After the worker has made the folder whose disk is looked at.
    this.#diskBytes = await probe.diskFreeBytes();
    this.#lent();
    await this.#measuring.measure();
    this.#drift.start();
    await Promise.all([this.#gateway.start(), this.#memory.start(), this.#gpuMemory.start()]);
    this.#link.start();
    this.#sweepLater();
  }

  /** Says goodbye and lets go of the attempts, which keep running. */
  async stop(): Promise<void> {
    this.#cancelSweep();
    this.#stopping.abort();
    this.#link.stop();
    this.#gateway.stop();
    this.#memory.stop();
    this.#gpuMemory.stop();
    this.#lending.stop();
    this.#measuring.stop();
    this.#drift.stop();
    await this.#terminals.stop();
    await this.#worker.stop();
    await this.#workerDeps.gpus.stop();
    this.#workerDeps.probe.stop();
    await this.#door.stop();
  }

  /** Ends everything that runs, for a node that will not come back. */
  endAll(): Promise<void> {
    this.#gateway.end();
    this.#memory.end();
    this.#gpuMemory.end();
    // First, so that what comes back to the controller is not placed here again.
    this.#link.sayGoodbye();
    return this.#worker.endAll();
  }

  /** Ends the membership of this node for good. Rejects with UNAVAILABLE when there is no link. */
  async leave(): Promise<void> {
    await this.#door.leave();
  }

  /** Asks the controller for a new certificate. Rejects with UNAVAILABLE when there is no link (any more). */
  async renew(request: DataOf<'renew'>): Promise<string> {
    return (await this.#link.request('renew', request)).certificate_pem;
  }

  async #secretsOf({ taskId, attempt }: AttemptKey): Promise<Readonly<Record<string, string>>> {
    const { values } = await this.#link.request('secrets_request', { task_id: taskId, attempt });
    const texts = Object.entries(values).map(
      ([name, value]) => [name, Buffer.from(value, 'base64').toString()] as const,
    );
    return Object.fromEntries(texts);
  }

  /** What this node shows, or principal it trusts, is different. */
  credentialsChanged(isNewCertificate: boolean): void {
    this.#gateway.credentialsChanged();
    this.#memory.credentialsChanged();
    this.#gpuMemory.credentialsChanged();
    if (isNewCertificate) this.#link.renew();
  }

  /** Something about the members of gossip changed: a controller may be where it was not before. */
  gossipChanged(): void {
    const isHeard = this.#context
      .membership()
      .controllers.some(({ node_id: id }) => this.#around.whereIs(id) !== undefined);
    if (isHeard) this.#link.retryNow();
  }

  /** How the owner lends this machine now. */
  get lending(): LendingState {
    return this.#lending.state;
  }

  changeLending(change: LendingChange): Promise<LendingState> {
    return this.#lending.change(change, { isOwner: true, actor: 'local' });
  }

  get activeCount(): number {
    return this.#worker.activeCount;
  }

  /** Those of them that end with their lease. */
  get exclusiveCount(): number {
    return this.#worker.exclusiveCount;
  }

  /** This machine as it was measured last; null before it was. */
  measured(): MeasuredMachine | null {
    if (this.#diskBytes === null) return null;
    const { system_metrics: metrics, gpus = [] } = this.#measuring.latest;
    return { machine: this.#workerDeps.probe.machine(), gpus, metrics };
  }

  get otherDaemonAt(): string | null {
    return this.#link.otherDaemonAt;
  }

  get isConnected(): boolean {
    return this.#connectedTo !== null;
  }

  #connected(controllerId: string): void {
    this.#connectedTo = controllerId;
    this.#worker.connected();
    // Nobody waits for the first heartbeat to see how a node is doing.
    this.#link.send({ message_type: 'metrics', data: this.#measuring.latest });
    this.#around.linkOpened();
  }

  /** The controller first: what comes back to it is then not placed here again. */
  #lent(): void {
    const { state } = this.#lending;
    this.#tellLending();
    this.#worker.lent(lentNow(state));
  }

  /** Again with every heartbeat, until it has gone out. */
  #tellLending(): void {
    const { state } = this.#lending;
    if (state === this.#toldLending) return;
    if (this.#link.send({ message_type: 'lending', data: state })) this.#toldLending = state;
  }

  /** What a controller asks or tells of besides tasks. */
  readonly #handlers: LinkHandlers<void> = {
    cluster_info: (facts) => this.#around.factsTold(facts),
    lending_request: ({ change, actor, source }) =>
      this.#lending.change(change, { isOwner: false, actor: `${actor} at ${source}` }),
    attempt_deleted: ({ task_id: taskId, attempt }) =>
      void this.#worker.forget({ taskId, attempt }),
    retained_list_request: (wanted) => this.#kept.list(wanted),
    retained_files_request: (request) => void this.#kept.send(request),
    log_request: (request) => void this.#worker.sendOutput(request),
    service_routes: (routes) => this.#gateway.follow(routes),
    custom_certificates: (own) => this.#gateway.show(own),
    access_log_request: async ({ lines: count, service }) => {
      const report = await this.#gateway.report();
      if (report === null) return { connections: 0, services: {}, lines: [] };
      const lines = report.lines.filter((line) => (service ?? line.service) === line.service);
      return { ...report, lines: lines.slice(Math.max(0, lines.length - count)) };
    },
    memory_access_request: async ({ principal, is_gpu: isGpu = false, handle: region }) => {
      const memory = isGpu ? this.#gpuMemory : this.#memory;
      if (isGpu) await memory.ready();
      const { port, use } = memory;
      if (port === 0) throw noMemory();
      const ticket = memory.ticketFor(principal);
      const holding = region === undefined ? {} : { holding: await memory.holdingOf(region) };
      return { port, ticket, lent_bytes: use.lentBytes, used_bytes: use.usedBytes, ...holding };
    },
    region_list_request: async ({ is_gpu: isGpu = false }) => {
      const memory = isGpu ? this.#gpuMemory : this.#memory;
      const regions = await memory.list();
      const { lentBytes, usedBytes } = memory.use;
      return {
        lent_bytes: lentBytes,
        used_bytes: usedBytes,
        regions: regions.map(({ sizeBytes, lease, isPersistent, ...region }) => ({
          handle: region.handle,
          owner: region.owner,
          label: region.label,
          seconds: region.seconds,
          size_bytes: sizeBytes,
          is_persistent: isPersistent,
          replicas: region.replicas,
          replicas_in_sync: region.replicasNow,
          is_backup: region.isBackup,
          lease: (['connection', 'time', 'until_freed'] as const)[lease] ?? 'until_freed',
        })),
      };
    },
    image_info_request: async ({ name }) => {
      const found = await this.#workerDeps.driver.findImage(name);
      return { digest: found?.digest ?? null, size_bytes: found?.sizeBytes ?? 0 };
    },
    image_request: (request) => void this.#sendImage(request),
    metrics_request: (request) => this.#measuring.requested(request),
    node_log_request: (request) => this.#sendLog(request),
    volume_deleted: async ({ name }) => {
      await this.#workerDeps.driver.removeVolume(name);
      return {};
    },
    cache_deleted: async ({ account, name }) => {
      await this.#workerDeps.driver.removeCache(cacheOf(account, name));
      return {};
    },
    terminal_request: (request) => this.#terminals.serve(request),
    connection_request: (request) => {
      const dial = () => this.#door.openChannel('connections', request.connection_id);
      const open = () => this.#worker.connect(request);
      void serveConnection(dial, open).catch((error: unknown) => {
        this.#context.log.debug('a connection failed', { problem: toMusterError(error).message });
      });
    },
  };

  /** Never rejects: who waits for it sees that it ends early. */
  async #sendImage({ name, stream_id: streamId }: DataOf<'image_request'>): Promise<void> {
    try {
      await this.#door.sendOutput(streamId, await this.#workerDeps.driver.packImage(name), 0);
    } catch (error) {
      const problem = toMusterError(error).message;
      this.#context.log.warn('an image could not be sent', { name, problem });
    }
  }

  #controllers(): readonly ControllerAddress[] {
    return controllersNow(this.#context.membership().controllers, (id) => this.#around.whereIs(id));
  }

  #targetOf(controller: ControllerAddress): LineTarget[] {
    const { place, ports } = this.#context;
    const target = splitHostPort(controller.link);
    if (!target) return [];
    const own = this.#isSelf(controller) && { host: place.self, port: ports.link };
    return [{ nodeId: controller.node_id, ...target, ...own }];
  }

  #controllerTarget(): ControllerTarget | null {
    const { place, ports } = this.#context;
    const controller = this.#controllers().find((it) => it.node_id === this.#connectedTo);
    const door = controller && splitHostPort(controller.https);
    if (!controller || !door) return null;
    const own = this.#isSelf(controller) && { host: place.self, port: ports.https };
    return { nodeId: controller.node_id, ...door, ...own };
  }

  #isSelf({ node_id: id }: ControllerAddress): boolean {
    return id === this.#context.identity.nodeId;
  }

  #lend(capabilities: DriverCapabilities): Lent {
    return {
      ...lentNow(this.#lending.state),
      drivers: new Set([capabilities.driver]),
      isolationLevels: new Set(this.#levels(capabilities)),
      graceMsMax: parseDuration(textOf(this.#context.config, 'worker.grace_max')),
    };
  }

  #levels(capabilities: DriverCapabilities): readonly number[] {
    return allowedLevels(capabilities, this.#context.config['worker.isolation_min'].text);
  }

  /** What its owner has to know of how tasks run here; null: nothing. */
  get exposure(): string | null {
    const { capabilities } = this.#worker;
    const wanted = this.#context.config['worker.isolation_min'].text;
    return capabilities && exposureOf(capabilities, wanted);
  }

  #registration(): DataOf<'register'> {
    const { capabilities } = this.#worker;
    if (this.#diskBytes === null || !capabilities) {
      throw new Error('the worker starts before its link');
    }
    this.#toldLending = this.#lending.state;
    return registration(this.#context, this.#workerDeps, {
      lending: this.#lending.state,
      measured: this.#measuring.latest,
      diskBytes: this.#diskBytes,
      driver: capabilities.driver,
      isolationLevels: this.#levels(capabilities),
      hasOwnNetworks: capabilities.ownNetworks !== undefined,
      attempts: this.#worker.attempts(),
      gatewayPort: this.#gateway.port,
    });
  }

  #heartbeat(): DataOf<'heartbeat'> {
    // Read for the next one: a heartbeat never waits for a disk.
    void this.#makeRoom().then(() => this.#measuring.measure());
    this.#tellLending();
    const { lastActivityAt } = this.#worker;
    return {
      ...this.#measuring.latest,
      status: 'online',
      active_tasks: this.#worker.activeCount,
      last_activity: isoTimeOrNull(lastActivityAt),
    };
  }

  /** What is kept for later must not keep tasks away. Never rejects. */
  async #makeRoom(): Promise<void> {
    const { clock, log } = this.#context;
    try {
      if (await this.#workerDeps.directories.makeRoom()) return;
      await this.#workerDeps.cache.sweep(clock.wallNow() - lowDiskCacheMs, () => false);
    } catch (error) {
      log.debug('no room could be made', { problem: toMusterError(error).message });
    }
  }

  #sendLog(request: DataOf<'node_log_request'>): void {
    const { nodeLog, log } = this.#context;
    const parts = { nodeLog, files: this.#door, log };
    void sendNodeLog(parts, request, this.#stopping.signal);
  }

  #sweepLater(): void {
    const { clock } = this.#context;
    this.#cancelSweep = clock.after(cacheSweepMs, () => {
      void this.#workerDeps.cache.sweep(clock.wallNow() - cacheMs, () => false).catch(() => {});
      this.#sweepLater();
    });
  }
}

/** How this machine is lent, as its executor needs to know it. */
function lentNow({ is_open: isOpen, reasons, cpus, memory_bytes, rules }: LendingState): LentNow {
  return {
    capacity: { milliCpus: Math.floor(cpus * 1000), memoryBytes: memory_bytes },
    closedBecause: isOpen ? null : reasons.join('; '),
    whenClosed: rules.when_closed,
  };
}

/**
 * What holds where the owner of the machine has said nothing.
 * @param isController whoever is an admin of the cluster got that on this machine
 */
function defaultRules(config: Config, isController: boolean): LendingRules {
  const { text: cpus } = config['worker.cpus'];
  const { text: memory } = config['worker.memory'];
  return {
    ...freelyLent,
    cpus: cpus === null ? null : Number(cpus),
    memory_bytes: memory === null ? null : parseSize(memory),
    admins: isController,
  };
}

interface SendNodeLogDeps {
  readonly nodeLog: NodeLog;
  readonly files: Pick<ControllerFiles, 'sendOutput'>;
  readonly log: Log;
}

/** Answers a `node_log_request`: JSON lines, until nobody reads them or the signal aborts. Never rejects. */
async function sendNodeLog(
  { nodeLog, files, log }: SendNodeLogDeps,
  { stream_id: streamId, since_ms: sinceMs, ...request }: DataOf<'node_log_request'>,
  signal: AbortSignal,
): Promise<void> {
  const body = Readable.from(jsonLines(nodeLog, { ...request, sinceMs: sinceMs ?? null }, signal));
  try {
    await files.sendOutput(streamId, body, 0);
  } catch (error) {
    // Whoever read it has gone, or will ask again.
    log.debug('the log could not be sent', { problem: toMusterError(error).message });
  } finally {
    body.destroy();
  }
}

async function* jsonLines(
  nodeLog: NodeLog,
  wanted: LogLinesWanted,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  // So that whoever waits knows at once that it is heard.
  yield Buffer.from('\n');
  for await (const line of nodeLog.read(wanted, signal)) {
    yield Buffer.from(`${logLineJson(line)}\n`);
  }
}

function noMemory(): MusterError {
  return new MusterError('NOT_FOUND', 'this node lends no memory to programs', {
    suggestion: 'its owner can: memory.lend in muster.toml',
  });
}

function callerAsked(
  question: Extract<MemoryQuestion, { readonly kind: 'key' | 'node' | 'still' }>,
): DataOf<'auth_request'> {
  if (question.kind === 'node') return { node_id: question.nodeId };
  return question.kind === 'key' ? { key: question.key } : { name: question.name };
}

/** What Muster itself listens on here, now or after its next start. */
function portsOf(config: NodeContext['config']): readonly number[] {
  const { text: memory } = config['ports.memory'];
  const always = (['ports.https', 'ports.link', 'ports.gossip'] as const).map((key) =>
    Number(textOf(config, key)),
  );
  return [...always, memory === null ? usualMemoryPort : Number(memory)];
}
