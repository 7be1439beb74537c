import type { NodeContext } from '../../../daemon/node/context.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { version } from '../../../lib/executable.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { gossipKeys, paceOf, textOf } from '../../../platform/config/model/config.ts';
import {
  doctorQuery,
  encodeDoctorAnswer,
  type Hearing,
  parseDoctorQuestion,
} from '../../doctor/model/facts.ts';
import type { ControllerAddress } from '../../enrolment/model/join-messages.ts';
import { decodeNodeTags, encodeNodeTags } from '../../nodes/model/node-tags.ts';
import type { MemberView } from '../api.ts';
import type { IncomingQuery, Member, MemberChange } from '../model/serf/serf-types.ts';
import { type Address, addressText, splitHostPort } from '../model/swim/address.ts';
import { type KeyRing, keyTexts, replaceKeys } from '../model/wire/key-ring.ts';
import { type SerfHandlers, SerfNode } from './serf-node.ts';

/** Others must know of a goodbye soon: who stops a node waits for it. */
const goodbyeTiming = { broadcastTimeoutMs: 2000, leavePropagateMs: 200 };
export const defaultGossipPort = 7946;

interface Surroundings {
  /** Something about the members is different. */
  changed(change: MemberChange, member: Member): void;
  /** User events and queries of members. */
  readonly heard: Required<Pick<SerfHandlers, 'userEvent' | 'query'>>;
  /** How the beacons of a member are heard here; undefined: nobody listens. */
  hears(nodeId: string): Hearing | undefined;
  /** Where else members may be: their beacons tell. */
  alsoAt(): readonly Address[];
  /** The keys were changed by gossip: base64, the one for sending first. */
  keysChanged(keys: readonly string[]): void;
}

/** This node in the gossip of its cluster. */
export class Gossip {
  readonly #context: NodeContext;
  readonly #keyRing: KeyRing | null;
  readonly #keeper: GossipKeeper;

  constructor(context: NodeContext, around: Surroundings) {
    const { clock, log, config, membership } = context;
    this.#context = context;
    this.#keyRing = context.keyRing(gossipKeys(config, membership()));
    this.#keeper = new GossipKeeper({
      clock,
      log,
      addresses: context.place.reachable,
      create: (host, own) =>
        this.#create(host, {
          ...own,
          userEvent: around.heard.userEvent,
          query: (query) => {
            around.heard.query(query);
            this.#answerDoctor(query, around.hears);
          },
        }),
      seeds: () => [...this.#seeds(), ...around.alsoAt()],
      memberChanged: (change, member) => around.changed(change, member),
      keysChanged: () => around.keysChanged(keyTexts(this.#keyRing)),
    });
  }

  async start(): Promise<void> {
    const { ports, config } = this.#context;
    if (ports.gossip === 0) ports.gossip = await this.#context.freePort(textOf(config, 'bind'));
    await this.#keeper.start();
  }

  stop(): Promise<void> {
    return this.#keeper.stop();
  }

  /** Null while it does not take part. */
  get serf(): SerfNode | null {
    return this.#keeper.serf;
  }

  /** Throws UNAVAILABLE while there is none. */
  running(): SerfNode {
    if (this.serf !== null) return this.serf;
    throw new MusterError('UNAVAILABLE', 'this node takes no part in gossip at the moment', {
      suggestion: 'try again in a few seconds; see its log',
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
      rtt_ms: member.name === own ? 0 : this.#roundTripMs(own, member.name),
      protocol: member.versions.dCur,
    }));
  }

  /** To the microsecond: what is behind it is noise. */
  #roundTripMs(from: string, to: string): number | null {
    const ms = this.serf?.roundTripMs(from, to);
    return ms === undefined ? null : Math.round(ms * 1000) / 1000;
  }

  /** Where a controller of the cluster is now, as gossip tells; undefined when it does not. */
  whereIs(nodeId: string): ControllerAddress | undefined {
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

  /** Has all members forget one that failed or left. */
  prune(name: string): void {
    // After this turn: it is the members' own news that leads here.
    setImmediate(() => {
      void this.serf?.removeMember(name, { prune: true }).catch(() => {});
    });
  }

  /** The cluster is there: a link to a controller is open. */
  seek(): void {
    this.#keeper.seek();
  }

  /** Takes leave under the former name, and comes back under the one of now. */
  renamed(): void {
    this.#keeper.restart(true);
  }

  /** Encrypts with the first of these keys from now on, and understands all of them. */
  useKeys(keys: readonly string[]): void {
    if (this.#keyRing === null || keys.length === 0) return;
    const [former = ''] = keyTexts(this.#keyRing);
    replaceKeys(this.#keyRing, keys);
    // The key was changed while this node was away: whom it knows by the old one may be removed.
    if (!keys.includes(former)) this.#keeper.restart();
  }

  /** Tells the doctor of another node how its beacons are heard here. */
  #answerDoctor(query: IncomingQuery, hears: Surroundings['hears']): void {
    const asker = query.name === doctorQuery ? parseDoctorQuestion(query.payload) : undefined;
    const hearing = asker === undefined ? undefined : hears(asker);
    if (hearing === undefined) return;
    try {
      this.serf?.respond(query, encodeDoctorAnswer(hearing));
    } catch {
      // Its time is up: nobody waits for the answer any more.
    }
  }

  #create(host: string, handlers: SerfHandlers): SerfNode {
    const { config, clock, log, random, ports, membership, identity } = this.#context;
    const { name, roles } = membership().node;
    const bind = { host: textOf(config, 'bind'), port: ports.gossip };
    const { gossip: profile } = paceOf(config);
    const isController = roles.includes('controller');
    return new SerfNode({
      serf: {
        name,
        address: { host, port: ports.gossip },
        tags: encodeNodeTags({
          id: identity.nodeId,
          roles,
          version,
          linkPort: isController ? ports.link : null,
          httpsPort: ports.https,
          memoryPort: null,
        }),
        profile,
        timing: goodbyeTiming,
        random,
        wire: {
          label: new Uint8Array(0),
          keyRing: this.#keyRing,
          sealVersion: 1,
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

/** How often it is looked whether the address of this machine is still its own, and whether it is alone. */
const watchMs = 5000;
/** Until another node that has our name may be gone: longer than a failure takes to be found. */
const nameLostMs = 15_000;

interface GossipKeeperDeps {
  readonly clock: Clock;
  readonly log: Log;
  /** IP addresses at which others reach this machine, the best first; empty: there is no network now. */
  addresses(): readonly string[];
  /** SerfNode as a node at that address, not started yet. */
  create(host: string, handlers: SerfHandlers): SerfNode;
  /** Where other members may be. */
  seeds(): readonly Address[];
  memberChanged(change: MemberChange, member: Member): void;
  keysChanged(): void;
}

/**
 * Keeps this node in the gossip of its cluster: looks for others while it is alone, and begins anew when
 * the address of the machine changes or another node has its name.
 */
export class GossipKeeper {
  readonly #deps: GossipKeeperDeps;
  #serf: SerfNode | null = null;
  #host = '';
  #cancelTimer: () => void = () => {};
  #isStopped = true;
  #taskCount = 0;
  /** Until the next look, once all tasks are done. */
  #nextWatchMs = watchMs;
  /** What is being done, so that a stop waits for it. */
  #busy: Promise<void> = Promise.resolve();

  constructor(deps: GossipKeeperDeps) {
    this.#deps = deps;
  }

  /** Null while it does not take part. */
  get serf(): SerfNode | null {
    return this.#serf;
  }

  /** Rejects with INVALID_CONFIG when the port is taken. */
  async start(): Promise<void> {
    this.#isStopped = false;
    await this.#open();
    this.#watchLater(0);
  }

  /** Says goodbye to the others first. Idempotent; legal before start. */
  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#cancelTimer();
    // A join under way ends with it; what it may have opened meanwhile is closed after it.
    await this.#close(true);
    await this.#busy;
    await this.#close(true);
  }

  /** Looks for the others now: somebody who knows them was just heard. */
  seek(): void {
    if (this.#isStopped) return;
    if (this.#taskCount > 0) this.#nextWatchMs = 0;
    else this.#watchLater(0);
  }

  /** Forgets the members that are known, and looks for the cluster anew. */
  restart(withGoodbye = false): void {
    if (!this.#isStopped) this.#reopenAfter(0, withGoodbye);
  }

  #reopenAfter(delayMs: number, withGoodbye = false): void {
    this.#cancelTimer();
    this.#nextWatchMs = delayMs;
    this.#work(() => this.#close(withGoodbye));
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

  async #close(withGoodbye: boolean): Promise<void> {
    const serf = this.#serf;
    this.#serf = null;
    if (serf === null) return;
    // Who cannot be told will find out.
    if (withGoodbye) await serf.leave().catch(() => {});
    await serf.stop();
  }

  #watchLater(delayMs: number): void {
    this.#cancelTimer();
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => this.#work(() => this.#watch()));
  }

  /** One task after the other; after the last of them the watch goes on. */
  #work(task: () => Promise<void>): void {
    this.#taskCount += 1;
    this.#busy = this.#busy
      .then(task)
      .catch((error: unknown) => {
        const { message, details } = toMusterError(error);
        this.#deps.log.debug('gossip', { problem: message, details });
      })
      .finally(() => {
        this.#taskCount -= 1;
        if (this.#isStopped || this.#taskCount > 0) return;
        this.#watchLater(this.#nextWatchMs);
        this.#nextWatchMs = watchMs;
      });
  }

  async #watch(): Promise<void> {
    const addresses = this.#deps.addresses();
    const [next] = addresses;
    if (next !== undefined && !addresses.includes(this.#host)) {
      this.#deps.log.info('the address of this machine changed', { from: this.#host, to: next });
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

  /** Most nodes mean another one by our name. A machine that moved waits until its former self is gone. */
  #nameLost(serf: SerfNode): void {
    if (this.#serf !== serf || this.#isStopped) return;
    this.#deps.log.warn('another node has the name of this one; gossip begins anew', {
      inMs: nameLostMs,
    });
    this.#reopenAfter(nameLostMs);
  }
}
