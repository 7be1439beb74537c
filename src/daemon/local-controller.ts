/**
 * The controller side of a node. It takes up and gives up the controller role as the controller set
 * changes, and opens the controller whenever the role requires it.
 */

import type { X509Certificate } from 'node:crypto';
import { join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { relayProtocol } from '../apps/gateway/model/relay.ts';
import { readAuthorityFiles } from '../cluster/membership/identity/authority-files.ts';
import { controllerAddressOf } from '../cluster/membership/identity/node/membership.ts';
import type { ClusterContext } from '../cluster/membership/node.ts';
import type { PromotionRequest, PromotionView } from '../core/high-availability/api.ts';
import { leaderTag } from '../core/high-availability/model/leader-tag.ts';
import type { ControllerRequirements } from '../core/high-availability/model/link-messages.ts';
import type { ControllerRole } from '../core/high-availability/role.ts';
import type { SlowDiskGuard } from '../core/high-availability/slow-disk.ts';
import type { BackupView } from '../core/nodes/api/local-node.ts';
import { FileBlobs } from '../core/task-files/blob-store.ts';
import {
  type ControllerSet,
  controllerSetOf,
  includesNode,
  isNewer,
  promotedSet,
  withControllerSet,
} from '../domain/cluster/controller-set.ts';
import type { ControllerAddress } from '../domain/cluster/join-messages.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import type { Platform } from '../lib/executable.ts';
import { limits } from '../lib/limits.ts';
import { Mutex } from '../lib/mutex.ts';
import { type Repeater, repeat } from '../lib/repeat.ts';
import { version } from '../lib/version.ts';
import { leaderLeaseMs, textOf } from '../platform/config/model/config.ts';
import type { ApiServer, ApiServerOptions, ServedApp } from '../platform/http/server.ts';
import { linkProtocol } from '../platform/link/tls/connection.ts';
import type { ControllerStore } from '../platform/store/open-store.ts';
import type { Controller } from './controller/controller.ts';
import type { OpenControllerDeps } from './controller-deps.ts';
import type { Host } from './host.ts';
import type { DaemonReport } from './model/start-report.ts';
import { addNodeEndpoints } from './node/host.ts';
import type { Node } from './node/node.ts';

const retryMs = 2000;
/**
 * The interval of the periodic role check. It is long, because a change of the controller set also
 * triggers a check.
 */
const checkMs = 3_600_000;
/** The settings that only the leader applies, and that should therefore be equal on all controllers. */
const leaderSettings =
  /^(alerts|pam|oidc|files|controllers|console|gateway|acme)\.(?!write_cache)|^backups\.directory|^otlp\.ca_file/;

export interface LocalControllerDeps {
  readonly home: string;
  readonly context: ClusterContext;
  readonly host: Host;
  /** The store, if it is already open. It is closed when the node stops. */
  readonly store: ControllerStore | null;
  /** The SQLite file, or null if the store is in PostgreSQL. */
  readonly storePath: string | null;
  openStore(): Promise<ControllerStore>;
  report(report: DaemonReport): void;
  later(): { readonly node: Node; readonly server: ApiServer; readonly options: ApiServerOptions };
}

export class LocalController {
  readonly #deps: LocalControllerDeps;
  #diskGuard: SlowDiskGuard | undefined;
  /** Serialises taking up, giving up and promoting the role. */
  readonly #exclusive = new Mutex(Number.POSITIVE_INFINITY, notController);
  #store: ControllerStore | null;
  #role: ControllerRole | null = null;
  /** The last set that listed this node. */
  #servedSet: ControllerSet | null = null;
  #watcher: Repeater | null = null;
  #controllerDeps: OpenControllerDeps | null = null;
  #controller: Controller | null = null;
  #app: ServedApp | null = null;
  #epoch = 0;
  /** Why this node last failed to follow the controller set. */
  #failure: MusterError | null = null;

  constructor(deps: LocalControllerDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#noteServedSet();
  }

  /** Null unless this node is the leader. */
  get controller(): Controller | null {
    return this.#controller;
  }

  /** Whether closing the controller needs the API server, which carries etcd's traffic. */
  get isElected(): boolean {
    return this.#role?.isElected ?? false;
  }

  /** Opens the cluster's only controller, so that a failure to open it fails the daemon's start. */
  async startIfSingle(): Promise<void> {
    if (this.#store) await this.#takeUpRole();
  }

  /** Follows the controller set from now on. Call this once the node's modules have started. */
  watch(): void {
    const { clock, log } = this.#deps.context;
    this.#watcher = repeat(
      clock,
      () => this.#exclusive.run(() => this.#followSet()).then(() => checkMs),
      (error) => {
        this.#failure = toMusterError(error);
        const { message: problem, details, suggestion } = this.#failure;
        log.error('this node cannot act as a controller', { problem, details, suggestion });
        return retryMs;
      },
    );
  }

  onSetChanged(): void {
    this.#watcher?.wake();
  }

  onCredentialsChanged(isTrusted: (certificate: X509Certificate) => boolean): void {
    this.#controllerDeps?.listener()?.credentialsChanged(isTrusted);
  }

  /** Closes the controller and stops replication. Idempotent. */
  async stop(): Promise<void> {
    await this.#watcher?.stop();
    await this.#exclusive.run(() => this.#stopRole());
    this.#diskGuard?.stop();
  }

  /** Serves a connection from another controller. Returns false if it must be closed. */
  acceptPeer(socket: TLSSocket): boolean {
    const { alpnProtocol: protocol } = socket;
    if (protocol !== linkProtocol && protocol !== relayProtocol)
      return this.#role?.accept(socket) ?? false;
    const listener = this.#controllerDeps?.listener();
    if (this.#controller && this.#app && listener) {
      if (protocol === linkProtocol) return listener.adopt(socket);
      return this.#controller.modules.gateway.relay.accept(socket);
    }
    // Nodes connect to every controller to find the leader, so do not count this as a failed handshake.
    socket.destroy();
    return socket.authorized;
  }

  /** Streams the executable of another controller's version. Only a controller may request it. */
  async downloadExecutable(nodeId: string, platform: Platform): Promise<Readable> {
    if (!this.#role) throw notController();
    return await this.#role.downloadExecutable(nodeId, platform);
  }

  async backup(directory: string): Promise<BackupView> {
    const { home, context } = this.#deps;
    if (!this.#store) throw notController();
    if (!this.#controller) throw backupNeedsLeader();
    const { createBackup } = await import('../core/high-availability/backups/backup.ts');
    const target = resolve(directory);
    const { text: bucket } = (this.#controllerDeps ?? context).config['files.s3'];
    const warnings =
      bucket === null ? [] : [`the task files in ${bucket} are not part of the backup`];
    const files = await createBackup(home, this.#store, target, context.clock, async () => {
      for (const name of (await this.#role?.collectFiles()) ?? [])
        warnings.push(
          `controller ${name} is unreachable; the backup lacks any task files that only it holds`,
        );
    });
    return { directory: target, files, warnings };
  }

  /** Checks that this node can become a controller, and returns the addresses that it would use. */
  async check(leader: ControllerRequirements): Promise<ControllerAddress> {
    const { home, context, storePath } = this.#deps;
    const { checkMatchesLeader } = await import('../core/high-availability/requirements.ts');
    const machine = { home, nodeId: context.identity.nodeId, clock: context.clock };
    await checkMatchesLeader(machine, storePath === null, leader);
    if (storePath === null) await this.#checkDatabase();
    await this.#chooseLinkPort();
    const { checkPorts } = await import('../execution/network/free-port.ts');
    await checkPorts(textOf(context.config, 'bind'), [context.ports.link]);
    return controllerAddressOf(context);
  }

  /** Makes this node the only controller. Rejects with CONFLICT if that is not possible. */
  promote(request: PromotionRequest): Promise<PromotionView> {
    return this.#exclusive.run(async () => {
      if (!this.#role) return await this.#promoteFromBackup(request);
      if (request.from !== undefined) throw hasOwnState();
      const plan = await this.#role.checkPromotion(request.force === true);
      if (request.dry_run) return { ...plan, is_promoted: false };
      await this.#role.collectFiles();
      await this.#stopRole();
      await this.#startGeneration(plan);
      return { ...plan, is_promoted: true };
    });
  }

  async #promoteFromBackup(request: PromotionRequest): Promise<PromotionView> {
    const { home, context, storePath, later } = this.#deps;
    const { config, clock, ports } = context;
    const membership = context.membership();
    const { discovery, gossip } = later().node.modules;
    if (membership.node.roles.includes('controller')) throw this.#failure ?? stillStarting();
    const { assertNoController, chooseBackup, installBackup } = await import(
      '../core/high-availability/backups/promotion.ts'
    );
    if (!request.force)
      await assertNoController(discovery.controllers(), context.credentials().caPem);
    const node = { home, config, clock, membership };
    const backup = await chooseBackup(node, request.from);
    const dropped = membership.controllers.map(({ name, node_id: id }) => name ?? id);
    const plan = {
      dropped_controllers: dropped,
      newer_controllers: [],
      last_contact: null,
      missing_files: null,
      backup,
    };
    if (storePath === null) throw needsSqlite();
    await this.#chooseLinkPort();
    const { checkPorts } = await import('../execution/network/free-port.ts');
    await checkPorts(textOf(config, 'bind'), [ports.link]);
    if (request.dry_run) return { ...plan, is_promoted: false };
    const recoveryKey = request.recovery_key ?? '';
    const nodeIds = await installBackup(node, { path: backup.path, recoveryKey, storePath });
    await this.#startGeneration(plan);
    const unknown = gossip.gossip
      .views()
      .filter(({ node_id: id }) => id !== null && !nodeIds.includes(id));
    return { ...plan, unknown_nodes: unknown.map(({ name }) => name), is_promoted: true };
  }

  async #startGeneration(plan: Omit<PromotionView, 'is_promoted'>): Promise<void> {
    const { context } = this.#deps;
    const own = { ...controllerAddressOf(context), name: context.membership().node.name };
    const set = promotedSet(this.#knownSet(), own, context.clock.wallNow());
    // Saving the new controller set commits the promotion. `#takeUpRole` then discards the old journal.
    await this.#adoptSet(set);
    if (isNewer(set, this.#knownSet())) throw promotionNotSaved();
    context.log.warn('this node was promoted to be the only controller', plan);
    await this.#takeUpRole();
  }

  #knownSet(): ControllerSet {
    return controllerSetOf(this.#deps.context.membership());
  }

  /** Remembers the current set if it lists this node, and returns whether it does. */
  #noteServedSet(): boolean {
    const isListed = includesNode(this.#knownSet(), this.#deps.context.identity.nodeId);
    if (isListed) this.#servedSet = this.#knownSet();
    return isListed;
  }

  async #adoptSet(set: ControllerSet): Promise<void> {
    await this.#deps.context.changeMembership((current) => withControllerSet(current, set));
    this.onSetChanged();
  }

  async #checkDatabase(): Promise<void> {
    const store = await this.#deps.openStore();
    const { readCluster } = await import(
      '../cluster/membership/enrolment/controller/create-cluster.ts'
    );
    try {
      if ((await readCluster(store))?.id === this.#deps.context.membership().cluster.id) return;
    } finally {
      await store.close();
    }
    throw new MusterError('UNSATISFIABLE', 'its database does not contain this cluster', {
      suggestion: 'set `store` (MUSTER_STORE) as on the leader, and restart the node',
    });
  }

  /**
   * Chooses the control link port in advance, because other nodes must know it before this node becomes
   * the leader.
   */
  async #chooseLinkPort(): Promise<void> {
    const { ports, freePort, config } = this.#deps.context;
    if (ports.link === 0) ports.link = await freePort(textOf(config, 'bind'));
  }

  async #followSet(): Promise<void> {
    const { context, home } = this.#deps;
    if (this.#store && 'damage' in this.#store && this.#store.damage)
      await this.#discardStore(this.#store.damage);
    if (!context.membership().node.roles.includes('controller')) {
      if (this.#store || (await readAuthorityFiles(home)).length > 0) await this.#giveUpRole();
    } else if (this.#role) {
      this.#noteServedSet();
      await this.#role.onSetChanged();
    } else {
      await this.#chooseLinkPort();
      await this.#takeUpRole();
    }
    this.#failure = null;
    this.#announce();
  }

  /** Imports the controller's code dynamically, so that it uses no memory on other nodes. */
  async #takeUpRole(): Promise<void> {
    const { home, context, later } = this.#deps;
    const { config } = context;
    const { ControllerRole } = await import('../core/high-availability/role.ts');
    // Load the controller's code now, so that a failover does not wait for it.
    await importController();
    const { SlowDiskGuard } = await import('../core/high-availability/slow-disk.ts');
    const diskGuard = (this.#diskGuard ??= new SlowDiskGuard({
      home,
      clock: context.clock,
      log: context.log,
      isConfigured: config['controllers.write_cache_max'].text !== null,
      limitWriteCache: this.#deps.host.limitWriteCache,
    }));
    this.#store ??= await this.#openIntactStore();
    // Stop if the controller set has changed in the meantime. The handler for that change gives up the
    // role.
    if (!this.#noteServedSet()) return;
    const settings = Object.entries(config).filter(([key]) => leaderSettings.test(key));
    const cache = new FileBlobs(join(home, 'cache'), context.clock);
    const blobs = new FileBlobs(
      join(home, 'blobs'),
      context.clock,
      limits.blobsKeepFreeBytes,
      cache,
    );
    await blobs.start();
    this.#role = new ControllerRole({
      home,
      blobs,
      nodeId: context.identity.nodeId,
      identity: context.identity,
      store: this.#store,
      localSettings: this.#deps.host,
      isDiskUnprotected: () => diskGuard.isUnprotected,
      leaseMs: leaderLeaseMs(config),
      settings: Object.fromEntries(settings.map(([key, { text }]) => [key, text])),
      clock: context.clock,
      log: context.log,
      credentials: context.credentials,
      controllers: later().node.modules.discovery.controllers,
      address: () => controllerAddressOf(context),
      membership: context.membership,
      knownSet: () => this.#knownSet(),
      adoptSet: (set) => this.#adoptSet(set),
      openExecutable: async (platform) => {
        const { openOwnExecutable } = await import('../cluster/install/executables.ts');
        return await openOwnExecutable({ home, clock: context.clock, env: process.env }, platform);
      },
      openController: (epoch) => this.#openController(epoch),
      onStoreDamaged: () => this.#watcher?.wake(),
      closeController: () => this.#closeController(),
    });
    try {
      await this.#role.start();
    } catch (error) {
      await this.#stopRole();
      throw error;
    }
  }

  /** Checks a replica now, because damage in a rarely read page would otherwise appear during a failover. */
  async #openIntactStore(): Promise<ControllerStore> {
    if (this.#knownSet().controllers.length === 1) return await this.#deps.openStore();
    let store: ControllerStore | undefined;
    try {
      store = await this.#deps.openStore();
      if ('verify' in store) await store.verify();
      return store;
    } catch (error) {
      await store?.close();
      const damage = toMusterError(error);
      if (damage.reason?.code !== 'store_damaged') throw error;
      if (await this.#discardStore(damage)) return await this.#deps.openStore();
      throw (await import('../core/high-availability/damaged-store.ts')).damagedVoterError(damage);
    }
  }

  /** Stops the role and sets the store aside. Resolves with false if no other controller can replace it. */
  async #discardStore({ details }: MusterError): Promise<boolean> {
    const { home, context, storePath } = this.#deps;
    const { isReplaceable, setAside } = await import('../core/high-availability/damaged-store.ts');
    if (storePath === null || !isReplaceable(home, this.#knownSet().controllers.length))
      return false;
    await this.#stopRole();
    const fields = { details, damaged_file: await setAside(storePath) };
    context.log.warn('the store is damaged, and will be copied from the leader', fields);
    return true;
  }

  /** Also closes the store, because a replica stays bound to the role that followed with it. */
  async #stopRole(): Promise<void> {
    await this.#role?.stop();
    this.#role = null;
    await this.#store?.close();
    this.#store = null;
  }

  async #restartRole(): Promise<void> {
    if (!this.#role) return;
    await this.#deps.later().server.holdRequestsDuring(async () => {
      await this.#stopRole();
      await this.#followSet();
    });
  }

  async #giveUpRole(): Promise<void> {
    const { home, context, storePath } = this.#deps;
    await this.#stopRole();
    const isSuperseded = this.#servedSet?.generation !== this.#knownSet().generation;
    const asideName = isSuperseded ? `superseded-${context.clock.wallNow()}` : null;
    const { retireController } = await import('../core/high-availability/retire.ts');
    await retireController(home, storePath, asideName);
    context.log.warn('this node is no longer a controller', {
      ...(asideName && { former_state: asideName }),
    });
  }

  /** Publishes the node's role in gossip, and whether it is the leader. */
  #announce(): void {
    const tag = this.#app && leaderTag(this.#knownSet(), this.#epoch);
    this.#deps.later().node.modules.gossip.gossip.announceRole(tag);
  }

  async #openController(epoch: number): Promise<void> {
    const { home, context, host, report, later } = this.#deps;
    const { node, server, options } = later();
    const role = this.#role;
    const store = this.#store;
    const startMs = context.clock.now();
    if (!role || !store) throw notController();
    const { gossip, useKeys } = node.modules.gossip;
    const { openControllerDeps, openController, serveController } = await importController();
    this.#controllerDeps = await openControllerDeps(
      home,
      context,
      host,
      { role, store },
      {
        gossipCounts: () => gossip.serf?.stats() ?? {},
        onJoinRequest({ name, source: address, digits }) {
          context.log.info('join request received', { name, address });
          if (digits !== null) report({ request: { name, address, digits } });
        },
        useGossipKeys: useKeys,
        followCa: (controller) => {
          // Store the controller now, although `openController` has not returned, because it may have
          // to issue this node's certificate while it starts.
          this.#controller = controller;
          const { facts, state } = controller.modules.pki.ca;
          return node.modules.pki.certificate.follow(facts, state.caPhase === 'handover');
        },
        restartController: () => {
          // After a failure, the watcher tries again and reports the cause.
          this.#exclusive.run(() => this.#restartRole()).catch(() => this.onSetChanged());
        },
        prune: (name) => gossip.prune(name),
      },
    );
    // Close the control link. A certificate renewal may be waiting on it for the previous leader, which
    // would delay the start of this controller.
    node.worker?.controlLink.link.disconnect();
    const controller = await openController(store, this.#controllerDeps.controllerDeps);
    this.#controller = controller;
    context.ports.link = this.#controllerDeps.listener()?.port ?? 0;
    addNodeEndpoints(controller.endpoints, node, {
      members: () => gossip.views(),
      network: () => node.network(),
    });
    this.#app = serveController({ ...options, controller, version });
    await server.serveInstead(this.#app);
    if (epoch > 0)
      context.log.info('the controller has started', {
        ms: Math.round(context.clock.now() - startMs),
      });
    this.#epoch = epoch;
    this.#announce();
    controller.modules.gossip.onGossipMembers(gossip.members());
    node.worker?.controlLink.link.findLeader();
  }

  async #closeController(): Promise<void> {
    const app = this.#app;
    const controller = this.#controller;
    const controllerDeps = this.#controllerDeps;
    this.#app = null;
    this.#controller = null;
    this.#controllerDeps = null;
    if (app) await this.#deps.later().server.serveInstead(null);
    this.#announce();
    await controller?.close();
    await controllerDeps?.release();
  }
}

async function importController() {
  const { openControllerDeps } = await import('./controller-deps.ts');
  const { openController } = await import('./controller/controller.ts');
  const { serveController } = await import('./routes/controller-app.ts');
  return { openControllerDeps, openController, serveController };
}

function notController(): MusterError {
  return new MusterError('CONFLICT', 'this node is not a controller', {
    suggestion: 'run the command on a controller, or restore a backup: muster admin restore BACKUP',
  });
}

function backupNeedsLeader(): MusterError {
  return new MusterError('CONFLICT', 'only the leader can write a backup', {
    details: 'this controller is not the leader, so its copy of the state may be incomplete',
    suggestion:
      'run the command on the leader, which `muster controllers list` shows; if the other controllers are permanently lost, first run: muster promote',
  });
}

function promotionNotSaved(): MusterError {
  return new MusterError('STORAGE_FULL', 'the promotion could not be saved', {
    suggestion: 'see the cause in `muster logs`, then try again',
  });
}

function hasOwnState(): MusterError {
  return new MusterError('CONFLICT', 'a controller cannot be promoted from a backup', {
    suggestion: 'omit --from',
  });
}

function stillStarting(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller is still starting', {
    suggestion: 'try again in a few seconds',
  });
}

function needsSqlite(): MusterError {
  return new MusterError('CONFLICT', 'a backup cannot be restored into PostgreSQL', {
    suggestion: 'remove the `store` setting (MUSTER_STORE) on this node, and restart the node',
  });
}
