/**
 * Runs the daemon's gossip node, which implements HashiCorp's Serf protocol, and restarts it when
 * necessary.
 *
 * `GossipSupervisor` is stopped, running, or waiting to start Serf again. It waits after a restart,
 * or after the cluster has decided that another machine owns this node's name. It has at most one
 * Serf node at a time, and runs its background tasks sequentially.
 */

import type { ControllerAddress } from '../../../../domain/cluster/join-messages.ts';
import { MusterError, toMusterError } from '../../../../lib/errors.ts';
import { type Address, addressText, splitHostPort } from '../../../../lib/ip-address.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import { outboundOnlyError } from '../../../../lib/reach.ts';
import { version } from '../../../../lib/version.ts';
import {
  gossipKeys,
  isKeyPinned,
  outboundCauseOf,
  textOf,
} from '../../../../platform/config/model/config.ts';
import { timingOf } from '../../../../platform/config/model/timing.ts';
import { joinAddressOf } from '../../identity/node/membership.ts';
import type { ClusterContext } from '../../node.ts';
import type { MemberView } from '../api.ts';
import {
  type BeaconReception,
  doctorQuery,
  encodeDoctorResponse,
  parseDoctorQuery,
} from '../model/doctor-query.ts';
import { decodeNodeTags, encodeNodeTags, nodeTagNames } from '../model/node-tags.ts';
import type { IncomingQuery, Member, MemberChange, Tags } from '../model/serf/serf-types.ts';
import { type KeyRing, keyTexts, replaceKeys } from '../model/wire/key-ring.ts';
import { type SerfHandlers, SerfNode } from './serf-node.ts';

/**
 * Timeouts for announcing that this node is leaving. They are shorter than Serf's defaults, because
 * the daemon cannot stop until the announcement is complete.
 */
const leaveTiming = { broadcastTimeoutMs: 2000, leavePropagateMs: 200 };
export const defaultGossipPort = 7946;

interface GossipDeps {
  /** Called for each member event. */
  changed(): void;
  /**
   * How a member's LAN discovery announcements (beacons) reach this node: by multicast, by unicast
   * or not at all. Undefined if LAN discovery is not running.
   */
  beaconChannelOf(nodeId: string): BeaconReception | undefined;
  /** Additional addresses through which to join the cluster, found by LAN discovery. */
  extraSeeds(): readonly Address[];
  /**
   * Called when a request from a gossip member has changed the encryption keys. The keys are in
   * base64, primary key first.
   */
  keysChanged(keys: readonly string[]): void;
}

/** This node's membership in the cluster's gossip pool. */
export class Gossip {
  /** By the name of a query, the function that returns the response to its payload, if there is one. */
  readonly #responders = new Map<string, (payload: Uint8Array) => Uint8Array | undefined>();
  readonly #context: ClusterContext;
  #keyRing: KeyRing | null = null;
  #isStarted = false;
  readonly #supervisor: GossipSupervisor;
  #leaderTag: string | null = null;

  constructor(context: ClusterContext, callbacks: GossipDeps) {
    const { clock, log, localAddresses } = context;
    this.#context = context;
    // The response to `muster doctor` states how the requester's beacons arrive here.
    this.#responders.set(doctorQuery, (payload) => {
      const requester = parseDoctorQuery(payload);
      const channel = requester === undefined ? undefined : callbacks.beaconChannelOf(requester);
      return channel === undefined ? undefined : encodeDoctorResponse(channel);
    });
    this.#supervisor = new GossipSupervisor({
      clock,
      log,
      addresses() {
        return [...new Set([...joinAddressOf(context), ...localAddresses.reachable()])];
      },
      create: (host, own) =>
        this.#create(host, {
          ...own,
          query: (query) => this.#respond(query),
        }),
      seeds: () => [...this.#seeds(), ...callbacks.extraSeeds()],
      memberChanged: () => callbacks.changed(),
      keysChanged: () => callbacks.keysChanged(keyTexts(this.#keyRing)),
    });
  }

  /** Does nothing while the node is outbound-only, or after an earlier start or stop. */
  async start(): Promise<void> {
    const { ports, config, membership } = this.#context;
    if (this.#isStarted || outboundCauseOf(config, membership())) return;
    this.#isStarted = true;
    this.#keyRing = this.#context.keyRing(gossipKeys(config, membership()));
    if (ports.gossip === 0) ports.gossip = await this.#context.freePort(textOf(config, 'bind'));
    await this.#supervisor.start();
  }

  stop(): Promise<void> {
    this.#isStarted = true;
    return this.#supervisor.stop();
  }

  /** Null while gossip is not running. */
  get serf(): SerfNode | null {
    return this.#supervisor.serf;
  }

  /** Returns the Serf node. Throws UNAVAILABLE while gossip is not running. */
  running(): SerfNode {
    if (this.serf !== null) return this.serf;
    const { config, membership } = this.#context;
    if (outboundCauseOf(config, membership()))
      throw outboundOnlyError(membership().node.name, 'take part in gossip');
    throw new MusterError('UNAVAILABLE', 'gossip is not running on this node', {
      suggestion: 'retry in a few seconds, or check the daemon log',
    });
  }

  members(): readonly Member[] {
    return this.serf?.members() ?? [];
  }

  views(): readonly MemberView[] {
    const own = this.#context.membership().node.name;
    return this.members().map((member) => ({
      name: member.name,
      address: addressText(member.address),
      status: member.status,
      node_id: decodeNodeTags(member.tags)?.id ?? null,
      tags: Object.fromEntries(member.tags),
      rtt_ms: member.name === own ? 0 : this.#roundTripMs(member.name),
      protocol: member.versions.dCur,
    }));
  }

  /** Rounded to microseconds, because finer digits are noise. */
  #roundTripMs(member: string): number | null {
    const ms = this.serf?.roundTripMs(member);
    return ms === undefined ? null : Math.round(ms * 1000) / 1000;
  }

  /**
   * A controller's current addresses from gossip, or undefined if no alive controller has this id.
   */
  findControllerAddress(nodeId: string): ControllerAddress | undefined {
    for (const member of this.members()) {
      const tags = decodeNodeTags(member.tags);
      if (tags?.id !== nodeId || member.status !== 'alive') continue;
      const { linkPort, httpsPort } = tags;
      if (linkPort === null || httpsPort === null) return undefined;
      const { host } = member.address;
      return {
        node_id: nodeId,
        link: addressText({ host, port: linkPort }),
        https: addressText({ host, port: httpsPort }),
        gossip: addressText(member.address),
      };
    }
    return undefined;
  }

  /** Removes a failed or left member from the member lists of all nodes. */
  prune(name: string): void {
    // This method is called from Serf's member event handlers, while Serf is still processing the
    // event. Defer the removal until Serf has finished.
    setImmediate(() => {
      void this.serf?.removeMember(name, { prune: true }).catch(() => {});
    });
  }

  /**
   * Tries to join the gossip pool immediately if this node knows no other live member. Called when
   * the node connects to the controller, because the network then evidently works.
   */
  joinIfAloneNow(): void {
    this.#supervisor.checkNow();
  }

  /** Leaves gracefully under the previous name, and rejoins under the current one. */
  rejoinAfterRename(): void {
    this.#supervisor.restart(true);
  }

  /** Replaces the keyring. The first key becomes primary. */
  useKeys(keys: readonly string[]): void {
    if (this.#keyRing === null || keys.length === 0) return;
    const [previous = ''] = keyTexts(this.#keyRing);
    replaceKeys(this.#keyRing, keys);
    // If the new keys do not include the previous primary key, this node missed a key rotation.
    // Keys are rotated when a node is removed, so the member list may still contain removed nodes.
    // Restart gossip to discard that list.
    if (!keys.includes(previous)) this.#supervisor.restart();
  }

  #respond(query: IncomingQuery): void {
    const response = this.#responders.get(query.name)?.(query.payload);
    try {
      if (response) this.serf?.respond(query, response);
    } catch {
      // The query's deadline has passed.
    }
  }

  /**
   * Publishes the node's current roles.
   * @param leaderTag See `leaderTag`. Null unless this node is the leader.
   */
  announceRole(leaderTag: string | null): void {
    this.#leaderTag = leaderTag;
    const { name } = this.#context.membership().node;
    const current = this.members().find((member) => member.name === name)?.tags;
    if (current === undefined) return;
    const own = this.#tags();
    if (nodeTagNames.every((tag) => own.get(tag) === current.get(tag))) return;
    const custom = [...current].filter(([tag]) => !nodeTagNames.includes(tag));
    // The tags take effect locally at once. A rejection only means that the broadcast timed out.
    this.serf?.setTags(new Map([...custom, ...own])).catch(() => {});
  }

  #tags(): Tags {
    const { ports, membership, identity } = this.#context;
    const { roles } = membership().node;
    const tags = encodeNodeTags({
      id: identity.nodeId,
      roles,
      version,
      linkPort: roles.includes('controller') ? ports.link : null,
      httpsPort: ports.https,
      memoryPort: null,
    });
    return this.#leaderTag === null ? tags : new Map([...tags, ['leader', this.#leaderTag]]);
  }

  #create(host: string, handlers: SerfHandlers): SerfNode {
    const { config, clock, log, random, ports, membership } = this.#context;
    const { name } = membership().node;
    const bind = { host: textOf(config, 'bind'), port: ports.gossip };
    const { gossip: profile } = timingOf(config);
    return new SerfNode({
      serf: {
        name,
        address: { host, port: ports.gossip },
        tags: this.#tags(),
        profile,
        timing: leaveTiming,
        // During a rotation, the removed node could otherwise list the new key by using the old one.
        rejectsKeyQueries: !isKeyPinned(config),
        random,
        wire: {
          label: new Uint8Array(0),
          keyRing: this.#keyRing,
          encryptionVersion: 1,
          compress: true,
          makeNonce: this.#context.nonces(),
        },
      },
      datagrams: this.#context.datagrams(bind),
      streams: this.#context.streams(bind, profile.streamTimeoutMs),
      clock,
      log,
      handlers,
      snapshotFile: this.#context.snapshot,
      rejoinAfterLeave: true,
    });
  }

  #seeds(): readonly Address[] {
    const { membership, identity } = this.#context;
    return membership()
      .controllers.filter(({ node_id: id }) => id !== identity.nodeId)
      .flatMap(({ gossip, link }) => {
        const host = splitHostPort(link)?.host ?? '';
        const seed = splitHostPort(gossip ?? addressText({ host, port: defaultGossipPort }));
        return seed === undefined ? [] : [seed];
      });
  }
}

/** Interval for checking whether the local address has changed and whether the node is alone. */
const watchMs = 5000;
/**
 * How long to wait before rejoining after the cluster has decided that another address owns this
 * node's name. The delay is long enough for the members to detect that the other address is dead.
 */
const nameLostMs = 15_000;

interface GossipKeeperDeps {
  readonly clock: Clock;
  readonly log: Log;
  /** This machine's reachable IP addresses, best first. Empty if it has no network. */
  addresses(): readonly string[];
  /** Creates a Serf node that advertises `host`, without starting it. */
  create(host: string, handlers: SerfHandlers): SerfNode;
  /** Addresses to join through. */
  seeds(): readonly Address[];
  memberChanged(change: MemberChange, member: Member): void;
  keysChanged(): void;
}

/**
 * Keeps this node in the gossip pool. Retries joining while the node knows no other live member.
 * Restarts Serf when the machine's address changes, or when the cluster decides that another
 * address owns this node's name.
 */
export class GossipSupervisor {
  readonly #deps: GossipKeeperDeps;
  #serf: SerfNode | null = null;
  #host = '';
  #cancelTimer: () => void = () => {};
  #isStopped = true;
  #taskCount = 0;
  /**
   * Delay before the next periodic check (`#watch`), counted from when all background tasks have
   * finished.
   */
  #nextWatchMs = watchMs;
  /** Resolves when all queued background tasks have finished. `stop` awaits it. */
  #tasks: Promise<void> = Promise.resolve();

  constructor(deps: GossipKeeperDeps) {
    this.#deps = deps;
  }

  /** Null while gossip is not running. */
  get serf(): SerfNode | null {
    return this.#serf;
  }

  /** Rejects with INVALID_CONFIG if the port is in use. */
  async start(): Promise<void> {
    this.#isStopped = false;
    await this.#open();
    this.#scheduleWatch(0);
  }

  /** Leaves gracefully, then stops. Idempotent, and safe to call before `start`. */
  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#cancelTimer();
    // Close twice. The first call aborts a join that is in progress, so that the background tasks
    // can finish. One of those tasks may start a new Serf node, which the second call closes.
    await this.#close(true);
    await this.#tasks;
    await this.#close(true);
  }

  /**
   * Runs the periodic check immediately. Call it when seed nodes have probably become reachable.
   */
  checkNow(): void {
    if (this.#isStopped) return;
    if (this.#taskCount > 0) this.#nextWatchMs = 0;
    else this.#scheduleWatch(0);
  }

  /** Discards the member list and rejoins the cluster. */
  restart(shouldLeave = false): void {
    if (!this.#isStopped) this.#reopenAfter(0, shouldLeave);
  }

  #reopenAfter(delayMs: number, shouldLeave = false): void {
    this.#cancelTimer();
    this.#nextWatchMs = delayMs;
    this.#enqueue(() => this.#close(shouldLeave));
  }

  async #open(): Promise<void> {
    const [host = '127.0.0.1'] = this.#deps.addresses();
    this.#host = host;
    const serf = this.#deps.create(host, {
      memberChanged: (change, member) => this.#deps.memberChanged(change, member),
      keysChanged: () => this.#deps.keysChanged(),
      nameLost: () => this.#nameLost(serf),
    });
    await serf.start();
    this.#serf = serf;
  }

  async #close(shouldLeave: boolean): Promise<void> {
    const serf = this.#serf;
    this.#serf = null;
    if (serf === null) return;
    // Ignore a failure to announce the leave. The other members then mark this node as failed
    // instead.
    if (shouldLeave) await serf.leave().catch(() => {});
    await serf.stop();
  }

  #scheduleWatch(delayMs: number): void {
    this.#cancelTimer();
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => this.#enqueue(() => this.#watch()));
  }

  /** Runs tasks sequentially, and schedules the next check after the last one. */
  #enqueue(task: () => Promise<void>): void {
    this.#taskCount += 1;
    this.#tasks = this.#tasks
      .then(task)
      .catch((error: unknown) => {
        const { message, details } = toMusterError(error);
        this.#deps.log.debug('gossip', { problem: message, details });
      })
      .finally(() => {
        this.#taskCount -= 1;
        if (this.#isStopped || this.#taskCount > 0) return;
        this.#scheduleWatch(this.#nextWatchMs);
        this.#nextWatchMs = watchMs;
      });
  }

  async #watch(): Promise<void> {
    const addresses = this.#deps.addresses();
    const [next] = addresses;
    if (next !== undefined && !addresses.includes(this.#host)) {
      this.#deps.log.info('local address changed; restarting gossip', {
        from: this.#host,
        to: next,
      });
      await this.#close(true);
    }
    if (this.#serf === null && !this.#isStopped) await this.#open();
    await this.#joinIfAlone();
  }

  async #joinIfAlone(): Promise<void> {
    const serf = this.#serf;
    if (serf === null) return;
    const alive = serf.members().filter(({ status }) => status === 'alive');
    if (alive.length > 1) return;
    const seeds = this.#deps.seeds();
    if (seeds.length > 0) await serf.join(seeds);
  }

  /**
   * Called when the cluster has decided that another address owns this node's name. If this machine
   * has changed its address, that other address is its own old entry. Rejoin after a delay, so that
   * the other members have time to declare the old entry dead.
   */
  #nameLost(serf: SerfNode): void {
    if (this.#serf !== serf || this.#isStopped) return;
    this.#deps.log.warn('lost a node name conflict; gossip will restart', {
      inMs: nameLostMs,
    });
    this.#reopenAfter(nameLostMs);
  }
}
