/**
 * A node's controller role. It decides when the controller is open on this node, and otherwise
 * keeps the node ready to take over. See README.md.
 *
 * States:
 * - single: the store is a plain SQLite file. There is no election, and the controller is open.
 * - following: another controller leads, or none does. The controller is closed.
 * - leading: this node holds the leader lease. The controller is open, and `#leader` is set.
 */

import type { Readable } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { readAuthorityFiles } from '../../cluster/membership/identity/authority-files.ts';
import { type ControllerSet, includesNode, isNewer } from '../../domain/cluster/controller-set.ts';
import type { ControllerAddress, JoinAnswer } from '../../domain/cluster/join-messages.ts';
import type { ClusterRecord } from '../../domain/nodes/node-record.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Platform } from '../../lib/executable.ts';
import { Mutex } from '../../lib/mutex.ts';
import { Notifier } from '../../lib/notifier.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import { RpcChannel } from '../../lib/rpc/channel.ts';
import { dispatchTo } from '../../lib/rpc/operations.ts';
import { pause } from '../../lib/system/clock.ts';
import { version } from '../../lib/version.ts';
import { isoTimeOrNull } from '../../lib/wall-time.ts';
import { isOutOfSpace, notLeaderError } from '../../platform/store/journal/etcd-journal.ts';
import type { LeaderLease, SharedStore } from '../../platform/store/ports.ts';
import type { Replica } from '../../platform/store/sqlite/store.ts';
import type { LocalBlobs } from '../task-files/ports/blobs.ts';
import {
  ClusterSettings,
  type ClusterSettingsDeps,
  readOwnSettings,
  type SettingsSource,
} from './cluster-settings.ts';
import { Election } from './election.ts';
import { EtcdReplication } from './etcd-replication.ts';
import { collectFiles } from './files/collect.ts';
import { fileHandlers, PeerFiles } from './files/peer-files.ts';
import { ReplicatedBlobs, type ReplicatedBlobsDeps } from './files/replicated-blobs.ts';
import { Fitness } from './fitness.ts';
import { Followers } from './followers.ts';
import { addKeys, digestOf, readKeys, removeOldAuthorities } from './key-files.ts';
import { Leader } from './leader.ts';
import { diskFaultTexts } from './model/fitness.ts';
import type { ControllerRequirements } from './model/link-messages.ts';
import {
  type ControllerStatus,
  type FileStatus,
  leaderStatus,
  type StoreEngine,
} from './model/overview.ts';
import { peerProtocols } from './model/peer-protocols.ts';
import type { SettingValues } from './model/shared-settings.ts';
import {
  type FileOperations,
  type LeaderUpdate,
  type PollResponse,
  peerOperations,
  pollWaitMs,
  type Report,
} from './peer-operations.ts';
import { Peers, type PeersDeps } from './peers.ts';
import { Poller } from './poller.ts';
import type { Leadership } from './ports.ts';
import { checkMachine } from './requirements.ts';
import { proveSet } from './set-proof.ts';

/** While the leader has responded this recently, a follower does not query the lease. */
const leaderContactMs = pollWaitMs + 500;
/** Time for the response to a transfer request to reach the client. */
const resignDelayMs = 200;
/** A promotion must wait for this long after the leader's last response. */
const failoverMs = 20_000;
/** New settings wait this long after a controller was added, so that its request gets a response. */
const joinMs = 45_000;
/** Keeps controllers whose disks stall in turn from passing the leadership around. */
const stallHandoverIntervalMs = 300_000;
const superviseMs = 500;
const applyRetryMs = 2000;
const leaderQueryMs = 5000;
/** The idle timeout of incoming connections, which are idle while their follower installs a snapshot. */
const incomingIdleMs = 300_000;

export interface RoleDeps extends PeersDeps, Pick<Leadership, 'knownSet' | 'adoptSet'> {
  readonly home: string;
  readonly nodeId: string;
  /** Must be open. The caller closes it. */
  readonly store: Replica | SharedStore;
  /** This node's copies of the task files. Must be started. */
  readonly blobs: LocalBlobs;
  readonly leaseMs: number;
  /** See `SlowDiskGuard`. */
  isDiskUnprotected(): boolean;
  /** The values of the settings that should be equal on all controllers. */
  readonly settings: Readonly<Record<string, unknown>>;
  readonly localSettings: SettingsSource;
  readonly clock: Clock;
  readonly log: Log;
  address(): ControllerAddress;
  membership(this: void): JoinAnswer;
  /** Streams the signed executable of this controller's version. */
  openExecutable(platform: Platform): Promise<Readable>;
  /** @param epoch The epoch of the leader lease, or 0 without an election. */
  openController(epoch: number): Promise<void>;
  closeController(): Promise<void>;
  /** Called repeatedly while the store is known to be damaged. */
  onStoreDamaged(): void;
}

export class ControllerRole implements Leadership {
  readonly peers: Peers;
  readonly #deps: RoleDeps;
  /** Null if the store is in PostgreSQL. */
  readonly #etcd: EtcdReplication | null;
  readonly #lease: LeaderLease;
  readonly #followers: Followers;
  readonly #settings: Report['settings'];
  readonly #pollers = new Map<string, Poller>();
  /** Serialises the updates from leaders. Two may respond during a change of leader. */
  readonly #updates = new Mutex(Number.POSITIVE_INFINITY, notLeaderError);
  readonly #leadershipChanged = new Notifier();
  readonly #files: ReplicatedBlobsDeps;
  /** The blob store of the controller that was opened last. */
  #blobs: ReplicatedBlobs | null = null;
  #election: Election | null = null;
  #leader: Leader | null = null;
  #isOpen = false;
  #isStopped = false;
  #leaderContact: { readonly peerId: string; readonly atMs: number } | null = null;
  /** When a leader last sent an update. Unlike `#leaderContact`, a resignation does not reset it. */
  #lastUpdateMs = Number.NEGATIVE_INFINITY;
  /** When this replica last matched the leader's, in wall-clock ms. */
  #inSyncAt: number | null = null;
  /** The number of task files that this node lacks, according to the leader's last update. */
  #missingFiles: number | null = null;
  #followProblem: string | null = null;
  /** The check and the loops exist while there are several controllers. */
  #fitness: Fitness | null = null;
  #supervisor: Repeater | null = null;
  #responsiveIds: readonly string[] = [];
  #followsOutage = false;
  #stallHandoverMs = Number.NEGATIVE_INFINITY;
  #grownMs = Number.NEGATIVE_INFINITY;
  #ownSettings: SettingValues | undefined;
  /** The cluster's `controllers.lease`, once the store or a leader has provided it. */
  #sharedLeaseMs: number | undefined;
  #clusterSettings: ClusterSettings | null = null;
  #settingsLoop: Repeater | null = null;

  constructor(deps: RoleDeps) {
    const { store, clock, settings } = deps;
    this.#deps = deps;
    this.peers = new Peers(deps);
    if ('lease' in store) {
      this.#etcd = null;
      this.#lease = store.lease;
    } else {
      const dial = (nodeId: string) => this.peers.dial(nodeId, peerProtocols.etcd);
      this.#etcd = new EtcdReplication(store, { ...deps, dial });
      this.#lease = this.#etcd.replica;
    }
    this.#followers = new Followers(clock, this.#etcd);
    const connect = async (nodeId: string) => {
      const socket = await this.peers.dial(nodeId, peerProtocols.rpc);
      return new RpcChannel<FileOperations>({
        input: socket,
        output: socket,
        peer: 'the other controller',
      });
    };
    this.#files = {
      ...deps,
      local: deps.blobs,
      peerFiles: new PeerFiles({ local: deps.blobs, clock, connect }),
      isFailoverAutomatic: this.#etcd === null,
      otherIds: () => this.#others().map(({ node_id: id }) => id),
      isOnline: (nodeId) => this.#followers.isResponsive(nodeId),
    };
    this.#settings = Object.fromEntries(
      Object.entries(settings).map(([key, value]) => [key, digestOf(value)]),
    );
  }

  /** Whether this controller holds an unexpired leader lease. */
  get holdsLease(): boolean {
    return this.#election?.holdsLease ?? true;
  }

  /** Whether the controller needs connections to other machines in order to commit. */
  get isElected(): boolean {
    return this.#election !== null;
  }

  /** Whether the cluster had no leader for longer than a failover before this controller's term. */
  get followsOutage(): boolean {
    return this.#followsOutage;
  }

  /** A single controller is open when this resolves. With several, the election runs afterwards. */
  async start(): Promise<void> {
    this.#ownSettings = await readOwnSettings(this.#deps.localSettings).catch((error: unknown) => {
      const { message: problem, details } = toMusterError(error);
      this.#deps.log.error("cannot read this controller's settings", { problem, details });
      return undefined;
    });
    const set = this.#deps.knownSet();
    if (this.#etcd && !(await this.#etcd.start(set))) return await this.#deps.openController(0);
    const election = this.#newElection();
    await this.onSetChanged();
    if (set.controllers.length === 1 && !this.#etcd) return await this.#leadAlone(election);
    // Fetch the controller sets of the other controllers before the election, because this node may
    // have been replaced while it was down.
    const contacted = [...this.#pollers.values()].map((poller) => poller.contacted);
    void Promise.all(contacted).then(() => this.#isStopped || election.start());
  }

  /** Closes the controller, and leaves the lease to another one. Idempotent. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#election?.stop();
    await this.#deps.closeController();
    await this.#etcd?.member.stop();
    this.peers.close();
    await this.onSetChanged();
    // Stop etcd again, because an update that was in progress may have started a new member.
    await this.#etcd?.member.stop();
  }

  /** Connects to exactly the other controllers in the set. Calls must not overlap. */
  async onSetChanged(): Promise<void> {
    const ids = this.#isStopped ? [] : this.#others().map(({ node_id: id }) => id);
    this.#setSupervised(ids.length > 0);
    this.peers.closeFormerControllers();
    this.#followers.forgetAllExcept(ids);
    this.#blobs?.repair.wake();
    await this.#etcd?.member.relayTo(ids);
    for (const [id, poller] of this.#pollers) {
      if (ids.includes(id)) continue;
      this.#pollers.delete(id);
      await poller.stop();
    }
    for (const id of ids) if (!this.#pollers.has(id)) this.#pollers.set(id, this.#newPoller(id));
  }

  /** Serves a connection from another node. Returns false if it must be closed. */
  accept(socket: TLSSocket): boolean {
    const { alpnProtocol: protocol } = socket;
    if (protocol === peerProtocols.etcd && !this.#etcd?.member.record) return false;
    return this.peers.admit(socket, (peerId) => {
      if (protocol === peerProtocols.controllerSet)
        this.#sendSet(socket.resume()).catch(() => socket.destroy());
      else if (protocol === peerProtocols.etcd)
        this.#etcd?.member.accept(socket.setTimeout(incomingIdleMs));
      else this.#serve(peerId, socket.setTimeout(incomingIdleMs));
    });
  }

  engine(): StoreEngine {
    if (this.#etcd === null) return 'postgres';
    return this.#election === null ? 'sqlite' : 'etcd';
  }

  knownSet(): ControllerSet {
    return this.#deps.knownSet();
  }

  adoptSet(set: ControllerSet): Promise<void> {
    return this.#deps.adoptSet(set);
  }

  statusOf(nodeId: string): ControllerStatus {
    const settingsProblem = this.#clusterSettings?.problemOf(nodeId) ?? null;
    if (nodeId !== this.#deps.nodeId)
      return { ...this.#requireLeader().statusOf(nodeId), settingsProblem };
    return {
      ...leaderStatus,
      isDiskUnprotected: this.#deps.isDiskUnprotected(),
      settingsProblem,
      lagEntries: this.engine() === 'etcd' ? 0 : null,
      problem: this.#diskProblem(),
    };
  }

  fileStatus(): FileStatus {
    if (this.#blobs === null) throw notLeaderError();
    return this.#blobs.repair.status();
  }

  /** Returns the settings for a controller that is opening. It is reopened when they change. */
  openSettings(deps: Pick<ClusterSettingsDeps, 'secretBox' | 'check'>): Promise<SettingsSource> {
    const { nodeId, store, log, localSettings: local } = this.#deps;
    // An old report may predate an edit that another leader has stored.
    const reported = ({ node_id: id }: ControllerAddress) =>
      [
        id,
        this.#followers.isOnline(id)
          ? this.#followers.follower(id).report?.sharedSettings
          : undefined,
      ] as const;
    const configured = () =>
      new Map([[nodeId, this.#ownSettings], ...this.#others().map(reported)]);
    this.#clusterSettings = new ClusterSettings({ ...deps, store, log, local, configured });
    return this.#clusterSettings.open();
  }

  /** Returns the blob store for a controller that is opening. The caller starts it and stops its repair. */
  newBlobs(): ReplicatedBlobs {
    this.#blobs = new ReplicatedBlobs(this.#files);
    return this.#blobs;
  }

  /** Fetches the task files that this node lacks. Resolves with the names of the unreachable controllers. */
  async collectFiles(): Promise<readonly string[]> {
    const ids = await collectFiles(this.#files);
    return this.#others()
      .filter(({ node_id: id }) => ids.includes(id))
      .map(nameOf);
  }

  requirements(): Promise<ControllerRequirements> {
    return checkMachine(this.#deps, this.#etcd === null);
  }

  async grow(commit: () => Promise<void>): Promise<void> {
    this.#grownMs = this.#deps.clock.now();
    const isDone = await this.#leader?.exclusively(async () => {
      // Check again, because the election and its journal may have ended during the wait for the lock.
      if (this.#election === null) return false;
      await commit();
      return true;
    });
    if (isDone) return;
    if (this.#etcd === null || this.#election !== null) throw notLeaderError();
    const sentMs = await this.#etcd.begin(this.knownSet().generation);
    const leader = this.#newLeader();
    this.#isOpen = true;
    this.#newElection().startLeading(sentMs);
    await commit().finally(() => leader.start());
  }

  async shrink(nodeId: string, commit: () => Promise<void>): Promise<void> {
    // Fetch the controller's files first. It deletes them when it is removed, and may hold the only
    // copy of some.
    if (this.#followers.isOnline(nodeId))
      await collectFiles({ ...this.#files, otherIds: () => [nodeId] });
    await this.#requireLeader().shrink(nodeId, commit);
  }

  async transferTo(nodeId: string): Promise<void> {
    const { clock } = this.#deps;
    await this.#requireLeader().prepareSuccessor(nodeId);
    await this.#etcd?.moveEtcdLeader(nodeId);
    clock.after(resignDelayMs, () => void this.#election?.resignFor(nodeId));
  }

  /** Resolves when enough controllers have this node's keys for a change of leader. */
  async distributeKeys(): Promise<void> {
    await this.#leader?.distributeKeys();
  }

  /** Streams the executable of another controller's version. Rejects with UNAVAILABLE. */
  async downloadExecutable(nodeId: string, platform: Platform): Promise<Readable> {
    const channel = await this.peers.connect(nodeId, incomingIdleMs);
    try {
      const { body } = await channel.call('executable', { platform });
      return body.once('close', () => channel.close());
    } catch (error) {
      channel.close();
      throw error;
    }
  }

  /**
   * Returns what a promotion would lose. Rejects with CONFLICT if it is unnecessary or impossible.
   * @param isForced Skips the check for a running leader.
   */
  async checkPromotion(isForced: boolean) {
    const { store, home } = this.#deps;
    if (this.#etcd === null) throw promotionUnnecessary('any controller can lead with PostgreSQL');
    if (this.holdsLease) throw promotionUnnecessary('this node is the leader');
    if (!isForced) await this.#assertNoLeader();
    // Ignore a failure, because a restarted etcd member serves no reads without a majority.
    await this.#etcd.replica.applyLocalEntries().catch(() => {});
    const hasCluster = (await store.document('settings', 'cluster')) !== undefined;
    if (!hasCluster || (await readKeys(home)).authorities.length === 0) throw noCopy();
    const own = this.#etcd.replica.position;
    const isAhead = ({ node_id: id }: ControllerAddress) => {
      const { position } = this.#followers.follower(id).report ?? {};
      return position?.journalId === own?.journalId && (position?.seq ?? 0) > (own?.seq ?? 0);
    };
    return {
      dropped_controllers: this.#others().map(nameOf),
      newer_controllers: this.#others().filter(isAhead).map(nameOf),
      last_contact: isoTimeOrNull(this.#inSyncAt),
      missing_files: this.#missingFiles,
    };
  }

  #setSupervised(isSupervised: boolean): void {
    const { home, clock, store, blobs } = this.#deps;
    if (!isSupervised) {
      this.#fitness?.stop();
      void this.#supervisor?.stop();
      void this.#settingsLoop?.stop();
      this.#fitness = this.#settingsLoop = this.#supervisor = null;
      return;
    }
    // The store rejects calls while it is closed for a snapshot.
    const hasSpace = async () =>
      !blobs.isDiskLow && ('lease' in store || (await store.hasFreeSpace().catch(() => true)));
    this.#fitness ??= new Fitness(home, clock, hasSpace);
    const step = () => this.#supervise().then(() => superviseMs);
    this.#supervisor ??= repeat(clock, step, () => superviseMs);
    // This loop is separate, because its commit may hang on a faulty disk.
    const applySettings = async () => {
      const isChanged = this.#isOpen && (await this.#clusterSettings?.update());
      if (this.#isOpen) this.#useLease(this.#clusterSettings?.leaseMs());
      if (
        (isChanged || (this.#isOpen && this.#election?.isLeaseShort)) &&
        clock.now() > this.#grownMs + joinMs
      )
        await this.#election?.resignFor(this.#deps.nodeId);
      return superviseMs;
    };
    this.#settingsLoop ??= repeat(clock, applySettings, () => superviseMs);
  }

  /** Moves file transfers and the leadership away from a faulty disk, if there is a better one. */
  async #supervise(): Promise<void> {
    const { store } = this.#deps;
    if ('damage' in store && store.damage) this.#deps.onStoreDamaged();
    const ids = this.#others().map(({ node_id: id }) => id);
    const responsive = ids.filter((id) => this.#followers.isResponsive(id));
    if (responsive.length > 0) {
      for (const id of this.#responsiveIds)
        if (!responsive.includes(id)) this.#files.peerFiles.disconnect(id);
      this.#responsiveIds = responsive;
    }
    const fault = this.#fitness?.fault;
    const successorId = fault && this.#isOpen && ids.find((id) => this.#leader?.canTakeOver(id));
    if (!successorId) return;
    if (fault === 'stalled') {
      if (this.#deps.clock.now() < this.#stallHandoverMs + stallHandoverIntervalMs) return;
      this.#stallHandoverMs = this.#deps.clock.now();
    }
    this.#deps.log.warn('this controller is unfit to lead, and hands over', {
      problem: this.#diskProblem(),
    });
    if (fault === 'full') await this.#etcd?.moveEtcdLeader(successorId);
    await this.#election?.resignFor(successorId, fault !== 'full');
  }

  #diskProblem(): string | null {
    const fault = this.#fitness?.fault;
    return fault ? diskFaultTexts[fault] : null;
  }

  #leaderlessMs(): number {
    return (
      this.#deps.clock.now() - Math.max(this.#lastUpdateMs, this.#election?.lastHeldMs ?? -Infinity)
    );
  }

  /** An unfit controller leaves the lease to a healthy one, but is better than no leader. */
  #defersToOthers(): boolean {
    if (!this.#fitness?.fault || this.#leaderlessMs() > failoverMs) return false;
    return this.#others().some(({ node_id: id }) => this.#followers.follower(id).isHealthy);
  }

  #hasLeader(): boolean {
    return this.holdsLease || this.#deps.clock.now() - this.#lastUpdateMs < failoverMs;
  }

  /**
   * Rejects if there is a leader. Queries the other controllers too, because this node may have just
   * started or may be unable to reach the leader.
   */
  async #assertNoLeader(): Promise<void> {
    const period = `in the last ${failoverMs / 1000} s`;
    if (this.#hasLeader()) throw leaderIsRunning(`a leader has responded ${period}`);
    const check = async (other: ControllerAddress) => {
      await this.#pollers.get(other.node_id)?.contacted;
      const channel = await this.peers.connect(other.node_id, leaderQueryMs).catch(() => null);
      const hasLeader = await channel?.call('hasLeader', {}).catch(() => false);
      channel?.close();
      if (hasLeader)
        throw leaderIsRunning(`${nameOf(other)} is the leader, or has reached it ${period}`);
    };
    await Promise.all(this.#others().map(check));
    if (!includesNode(this.knownSet(), this.#deps.nodeId))
      throw leaderIsRunning('other controllers have replaced this one');
  }

  async #sendSet(socket: TLSSocket): Promise<void> {
    const { home, clock, membership } = this.#deps;
    clock.after(2 * pollWaitMs, () => socket.destroy());
    const keys = (await readAuthorityFiles(home)).map(({ keyPem }) => keyPem);
    socket.end(JSON.stringify(proveSet(membership(), keys)));
  }

  #others(): readonly ControllerAddress[] {
    return this.knownSet().controllers.filter(({ node_id: id }) => id !== this.#deps.nodeId);
  }

  #requireLeader(): Leader {
    if (this.#leader === null) throw notLeaderError();
    return this.#leader;
  }

  #useLease(leaseMs: number | undefined): void {
    if (leaseMs === undefined) return;
    this.#sharedLeaseMs = leaseMs;
    this.#election?.setLease(leaseMs);
  }

  #newElection(): Election {
    const { clock, closeController } = this.#deps;
    this.#election = new Election({
      ...this.#deps,
      leaseMs: this.#sharedLeaseMs ?? this.#deps.leaseMs,
      lease: this.#lease,
      mayCampaign: () =>
        this.#etcd?.member.record !== null &&
        !this.#defersToOthers() &&
        clock.now() - (this.#leaderContact?.atMs ?? -Infinity) > leaderContactMs,
      repair: async (error) => {
        if (!isOutOfSpace(error)) return;
        const followers = this.#others().map(({ node_id: id }) => this.#followers.follower(id));
        await this.#etcd?.reclaimSpace(followers);
      },
      lead: (epoch) => this.#lead(epoch),
      stepDown: async () => {
        this.#isOpen = false;
        await this.#leader?.stop();
        await closeController();
        this.#leader = null;
        this.#leadershipChanged.notify();
      },
    });
    return this.#election;
  }

  #newLeader(): Leader {
    this.#leader = new Leader({
      ...this.#deps,
      settings: this.#settings,
      etcd: this.#etcd,
      followers: this.#followers,
      missingFiles: (nodeId) => this.#blobs?.repair.missingCount(nodeId) ?? null,
      endJournal: async () => {
        await this.#etcd?.replica.end();
        const election = this.#election;
        this.#election = null;
        await election?.abandon();
        await this.#etcd?.end();
        this.#leader = null;
      },
    });
    return this.#leader;
  }

  async #lead(epoch: number): Promise<void> {
    this.#followsOutage = this.#leaderlessMs() > failoverMs;
    // Forget the previous leader, or its next response would be taken as a resignation.
    this.#leaderContact = null;
    // Do not lead before the keys have arrived, or the controller would generate a new secrets key.
    if ((await readKeys(this.#deps.home)).authorities.length === 0) throw noCopy();
    await this.#etcd?.loadMembers();
    const leader = this.#newLeader();
    await this.#deps.openController(epoch);
    leader.start();
    this.#isOpen = true;
    this.#leadershipChanged.notify();
  }

  /** Waits for the lease of an earlier run to expire. Rejects if the controller fails to open. */
  async #leadAlone(election: Election): Promise<void> {
    const { clock, leaseMs } = this.#deps;
    const endMs = clock.now() + 3 * leaseMs;
    election.start();
    while (!this.#isOpen) {
      if (election.failure) throw election.failure;
      if (clock.now() > endMs && !election.holdsLease) throw leaseUnavailable();
      await pause(clock, 50);
    }
  }

  #serve(peerId: string, socket: TLSSocket): RpcChannel<Record<string, never>> {
    const dispatch = dispatchTo(peerOperations, {
      ...fileHandlers(
        this.#deps.blobs,
        () => !this.#leader && this.#leaderContact?.peerId === peerId,
      ),
      poll: (report) => this.#respond(peerId, report),
      snapshot: async () => {
        if (!this.#etcd || !this.#isOpen) throw notLeaderError();
        return { body: await this.#etcd.snapshot() };
      },
      hasLeader: () => this.#hasLeader(),
      executable: async ({ platform }) => ({ body: await this.#deps.openExecutable(platform) }),
    });
    return new RpcChannel({
      input: socket,
      output: socket,
      peer: 'the other controller',
      dispatch,
    });
  }

  async #respond(peerId: string, report: Report): Promise<PollResponse> {
    const { clock } = this.#deps;
    const leader = () => (this.#isOpen && this.holdsLease ? this.#leader : null);
    this.#followers.record(peerId, report);
    if (leader()) this.#etcd?.noteReport(peerId, report);
    const woken = Promise.withResolvers<void>();
    const cancel = clock.after(pollWaitMs, woken.resolve);
    const unsubscribe = this.#leadershipChanged.subscribe(woken.resolve);
    const unsubscribeLeader = leader()?.onNews(report, woken.resolve);
    await woken.promise;
    for (const end of [cancel, unsubscribe, unsubscribeLeader]) end?.();
    if (leader()) this.#etcd?.noteReport(peerId, report);
    const update = await leader()?.updateFor(peerId, report);
    return {
      update: update ?? null,
      successorId: this.#election?.successorId ?? null,
      ...(this.#sharedLeaseMs && { leaseMs: this.#sharedLeaseMs }),
    };
  }

  #newPoller(peerId: string): Poller {
    const { clock, nodeId, home, address, adoptSet } = this.#deps;
    return new Poller({
      peerId,
      peers: this.peers,
      clock,
      report: async () => ({
        address: address(),
        keysDigest: digestOf(await readKeys(home)),
        position: this.#etcd?.replica.position ?? null,
        version,
        hasEtcdMember: Boolean(this.#etcd?.member.record),
        isEtcdReady: this.#etcd?.member.isReady ?? false,
        settings: this.#settings,
        isDiskUnprotected: this.#deps.isDiskUnprotected(),
        ...(this.#ownSettings && { sharedSettings: this.#ownSettings }),
        ...(this.#fitness?.fault && { diskFault: this.#fitness.fault }),
        problem:
          (this.#diskProblem() ?? this.#followProblem ?? this.#etcd?.member.problem)?.slice(
            0,
            1024,
          ) ?? null,
      }),
      onResponse: async (report, { update, successorId, leaseMs }, snapshot) => {
        if (update) {
          this.#useLease(leaseMs);
          this.#election?.endTransfer();
          this.#lastUpdateMs = clock.now();
          this.#leaderContact = { peerId, atMs: this.#lastUpdateMs };
          return await this.#updates.run(() => this.#follow(report, update, snapshot));
        }
        const hasResigned = this.#leaderContact?.peerId === peerId;
        if (hasResigned) this.#leaderContact = null;
        // Every response extends the wait, because the old leader may take long to release the lease.
        if (successorId !== null && successorId !== nodeId)
          this.#election?.campaignAfter(this.#sharedLeaseMs ?? this.#deps.leaseMs);
        else if (hasResigned) this.#election?.campaignAfter(0);
        return 0;
      },
      onControllerSet: async (set) => {
        if (isNewer(set, this.knownSet())) await adoptSet(set);
      },
    });
  }

  /** Applies a leader's update. Resolves with the delay before the next poll. */
  async #follow(
    report: Report,
    { generation, keys, journal, missingFiles }: LeaderUpdate,
    snapshot: () => Promise<Readable>,
  ): Promise<number> {
    const { home, store, clock, log } = this.#deps;
    if (this.#isStopped || this.#leader || generation !== this.knownSet().generation)
      return pollWaitMs;
    this.#missingFiles = missingFiles;
    try {
      if (keys) await addKeys(home, keys);
      // A leader exists, so a majority has the journal without this member.
      // Report the loss before following again, or this update would recreate the same member.
      if (!this.#fitness?.fault && (await this.#etcd?.member.discardIfDamaged())) return 0;
      if (journal) await this.#etcd?.follow(report.position, journal, { generation, snapshot });
      if (keys) {
        // Only the controller writes this document.
        const cluster = (await store.document('settings', 'cluster')) as ClusterRecord | undefined;
        await removeOldAuthorities(home, keys, cluster?.caFingerprint);
      }
      if ((this.#etcd?.replica.position?.seq ?? -1) >= (journal?.head.seq ?? 0))
        this.#inSyncAt = clock.wallNow();
      this.#followProblem = null;
      return 0;
    } catch (error) {
      const { message: problem, details } = toMusterError(error);
      if (problem !== this.#followProblem)
        log.warn('could not follow the leader', { problem, details });
      this.#followProblem = problem;
      return applyRetryMs;
    }
  }
}

function nameOf({ name, node_id: id }: ControllerAddress): string {
  return name ?? id;
}

function promotionUnnecessary(details: string): MusterError {
  return new MusterError('CONFLICT', 'this controller does not need to be promoted', {
    details,
    suggestion: 'to change the leader, run: muster controllers transfer NODE',
  });
}

function leaderIsRunning(details: string): MusterError {
  return new MusterError('CONFLICT', 'the cluster has a leader, which a promotion would replace', {
    details,
    suggestion:
      'to change the leader, run: muster controllers transfer NODE; to discard its newer state, add --force',
  });
}

function noCopy(): MusterError {
  return new MusterError('CONFLICT', 'this controller has not received the cluster state yet', {
    suggestion: 'start another controller, or restore a backup: muster admin restore BACKUP',
  });
}

function leaseUnavailable(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller cannot acquire the leader lease', {
    suggestion: 'check that the database is running, and that no other controller uses it',
  });
}
