import { copyOf, equalBytes } from '../../../../lib/bytes.ts';
import { TokenBucket } from '../../../../lib/rate-limit.ts';
import { swimLimits } from '../wire/limits.ts';
import {
  type Accusation,
  type Alive,
  accusation,
  alive as aliveStruct,
  messageTypes,
  type NodeState,
} from '../wire/messages.ts';
import { encodeMessage } from '../wire/struct.ts';
import { ipToText } from './address.ts';
import {
  isGone,
  type MemberState,
  memberStateOf,
  type SwimMember,
  type Versions,
  versionBytes,
  versionsOf,
} from './member.ts';
import { suspicionMinMs } from './profile.ts';
import type { SwimContext } from './swim-types.ts';
import type { Timer, Timers } from './timers.ts';

const { incarnationLeapMax, incarnationLeapPerSecond } = swimLimits;
/** How often a suspect is told before the verdict: at 20 % loss each way, one in 460 hears of none. */
const warnings = 6;

/**
 * What nodes say of each other, and what we make of it. Each statement carries the incarnation of the
 * node it is about; only that node raises it, to contradict. Older statements lose.
 */
export class Rumours {
  readonly #context: SwimContext;
  readonly #suspicions = new Map<string, Suspicion>();
  #incarnation = 0;
  #hasLeft = false;

  constructor(context: SwimContext) {
    this.#context = context;
  }

  get hasLeft(): boolean {
    return this.#hasLeft;
  }

  /** Announces this node, or its new tags. */
  announce(meta: Uint8Array, versions: Versions, finished?: () => void): void {
    const { name, ip, address } = this.#context;
    this.#incarnation += 1;
    const incarnation = this.#incarnation;
    const vsn = versionBytes(versions);
    const statement = { incarnation, node: name, addr: ip, port: address.port, meta, vsn };
    this.#takeAlive(statement, { isOwn: true, finished });
  }

  /** Tells all that this node goes on purpose. */
  leave(finished: () => void): void {
    const { name, members } = this.#context;
    const self = members.get(name);
    if (self === undefined || this.#hasLeft) return;
    this.#hasLeft = true;
    this.dead({ incarnation: self.incarnation, node: name, from: name }, finished);
  }

  alive(statement: Alive): void {
    this.#takeAlive(statement, { isOwn: false, finished: undefined });
  }

  #takeAlive(
    statement: Alive,
    { isOwn, finished }: { isOwn: boolean; finished: (() => void) | undefined },
  ): void {
    const { name, members, delegate, counters, broadcast } = this.#context;
    const isSelf = statement.node === name;
    if (this.#hasLeft && isSelf) return;
    const host = ipToText(statement.addr);
    if (host === undefined || !isSane(statement)) {
      counters.malformedMessages += 1;
      return;
    }
    const port = statement.port === 0 ? this.#context.address.port : statement.port;
    const known = members.get(statement.node);
    if (known === undefined && members.size >= swimLimits.membersMax) {
      counters.tooManyMembers += 1;
      return;
    }
    if (known === undefined && statement.incarnation >= incarnationLeapMax) return;
    const member = known ?? this.#newMember(statement, { host, port });
    const isMoved = !equalBytes(member.ip, statement.addr) || member.address.port !== port;
    const mayMove = isMoved && this.#mayMove(member);
    if (isMoved && !mayMove) {
      counters.conflicts += 1;
      delegate.conflict(member, { host, port });
      return;
    }
    if (isSelf ? statement.incarnation < member.incarnation : !mayMove && isOld(statement, member))
      return;
    if (!isOwn && !this.#isBelieved(member, statement)) return;
    this.#endSuspicion(statement.node);
    if (isSelf && !isOwn) {
      this.#contradictAlive(member, statement);
      return;
    }
    const { state: oldState, meta: oldMeta } = member;
    broadcast(
      member.name,
      encodeMessage(messageTypes.alive, aliveStruct, { ...statement, port }),
      finished,
    );
    member.incarnation = statement.incarnation;
    member.ip = copyOf(statement.addr);
    member.address = { host, port };
    member.meta = copyOf(statement.meta);
    if (statement.vsn.length >= 6) member.versions = versionsOf(statement.vsn);
    if (oldState !== 'alive') this.#enter(member, 'alive');
    if (oldState === 'dead' || oldState === 'left') delegate.joined(member);
    else if (!equalBytes(oldMeta, member.meta)) delegate.updated(member);
  }

  #newMember(statement: Alive, address: SwimMember['address']): SwimMember {
    const member: SwimMember = {
      name: statement.node,
      address,
      ip: copyOf(statement.addr),
      meta: copyOf(statement.meta),
      versions: versionsOf(statement.vsn),
      incarnation: -1,
      leaps: new TokenBucket(
        incarnationLeapPerSecond,
        incarnationLeapMax,
        this.#context.timers.now,
      ),
      state: 'dead',
      changedAt: this.#context.timers.now,
    };
    this.#context.members.add(member);
    return member;
  }

  /** The name of a node that left is free at once, that of a dead one after a while. */
  #mayMove({ state, changedAt }: SwimMember): boolean {
    const { timers, profile } = this.#context;
    if (state === 'left') return true;
    const { deadNodeReclaimMs } = profile;
    return state === 'dead' && deadNodeReclaimMs > 0 && timers.now - changedAt > deadNodeReclaimMs;
  }

  /** Others tell about us from before a restart: we say the same, or raise the incarnation. */
  #contradictAlive(self: SwimMember, statement: Alive): void {
    const isSame =
      statement.incarnation === self.incarnation &&
      equalBytes(statement.meta, self.meta) &&
      equalBytes(statement.vsn, versionBytes(self.versions));
    if (!isSame) this.#refute(self, statement.incarnation);
  }

  /** Contradicts: alive, with an incarnation above the accusation's. */
  #refute(self: SwimMember, accusedIncarnation: number): void {
    const { awareness, counters } = this.#context;
    this.#incarnation = Math.max(this.#incarnation, accusedIncarnation) + 1;
    self.incarnation = this.#incarnation;
    awareness.add(1);
    counters.refutations += 1;
    this.#context.broadcast(self.name, this.#contradiction(self));
  }

  #contradiction(self: SwimMember): Uint8Array {
    const statement = {
      incarnation: self.incarnation,
      node: self.name,
      addr: self.ip,
      port: self.address.port,
      meta: self.meta,
      vsn: versionBytes(self.versions),
    };
    return encodeMessage(messageTypes.alive, aliveStruct, statement);
  }

  /**
   * Whoever still accuses us has missed our contradiction, and would take us for dead. We repeat it to them
   * alone: others, who know it, would not pass it on.
   */
  #isRefuted(member: SwimMember, { incarnation, from }: Accusation): boolean {
    if (incarnation >= member.incarnation) return false;
    const { name, members, send } = this.#context;
    const accuser = member.name === name && member.state === 'alive' && members.get(from);
    if (accuser && accuser !== member) send(accuser.address, this.#contradiction(member));
    return true;
  }

  suspect(statement: Accusation): void {
    const { members, name, broadcast } = this.#context;
    const member = members.get(statement.node);
    if (member === undefined || this.#isRefuted(member, statement)) return;
    if (!this.#isBelieved(member, statement)) return;
    const message = encodeMessage(messageTypes.suspect, accusation, statement);
    const suspicion = this.#suspicions.get(member.name);
    if (suspicion !== undefined) {
      if (suspicion.confirm(statement.from)) broadcast(member.name, message);
      return;
    }
    if (member.state !== 'alive') return;
    if (member.name === name) {
      this.#refute(member, statement.incarnation);
      return;
    }
    broadcast(member.name, message);
    member.incarnation = statement.incarnation;
    this.#enter(member, 'suspect');
    this.#beginSuspicion(member, statement.from);
  }

  #beginSuspicion(member: SwimMember, accuser: string): void {
    const { members, profile, timers, name } = this.#context;
    const wanted = profile.suspicionMultiplier - 2;
    const minMs = suspicionMinMs(profile, members.size);
    // Without us and the suspect there may be too few to confirm anything.
    const confirmationsWanted = members.size - 2 < wanted ? 0 : wanted;
    const maxMs = profile.suspicionMaxMultiplier * minMs;
    const times = { confirmationsWanted, minMs, maxMs };
    const suspicion = new Suspicion(timers, accuser, times, () => {
      const { incarnation } = member;
      this.dead({ incarnation, node: member.name, from: name });
    });
    this.#suspicions.set(member.name, suspicion);
    timers.after(minMs / 2, () => this.#warn(member, suspicion, minMs / 2 / warnings, warnings));
  }

  /**
   * Gossip ends a suspicion in a moment. Who still holds one may have missed the contradiction, and passes it
   * on in the name of others: only when it accuses in its own does the suspect know whom to answer.
   */
  #warn(member: SwimMember, suspicion: Suspicion, intervalMs: number, left: number): void {
    if (this.#suspicions.get(member.name) !== suspicion) return;
    const { name, sendTo, timers } = this.#context;
    const statement = { incarnation: member.incarnation, node: member.name, from: name };
    sendTo(member, [encodeMessage(messageTypes.suspect, accusation, statement)]);
    if (left > 1)
      timers.after(intervalMs, () => this.#warn(member, suspicion, intervalMs, left - 1));
  }

  #endSuspicion(name: string): void {
    this.#suspicions.get(name)?.cancel();
    this.#suspicions.delete(name);
  }

  /** A node that calls itself dead has left. */
  dead(statement: Accusation, finished?: () => void): void {
    const { members, name, delegate, broadcast } = this.#context;
    const member = members.get(statement.node);
    if (member === undefined || this.#isRefuted(member, statement)) return;
    if (!this.#isBelieved(member, statement)) return;
    this.#endSuspicion(member.name);
    if (isGone(member)) return;
    if (member.name === name && !this.#hasLeft) {
      this.#refute(member, statement.incarnation);
      return;
    }
    const message = encodeMessage(messageTypes.dead, accusation, statement);
    broadcast(member.name, message, finished);
    member.incarnation = statement.incarnation;
    this.#enter(member, statement.node === statement.from ? 'left' : 'dead');
    delegate.gone(member);
  }

  /** Only its own node raises an incarnation, by one each time: who is far ahead of what is known lies. */
  #isBelieved(
    { leaps, incarnation: known }: SwimMember,
    { incarnation }: Accusation | Alive,
  ): boolean {
    return leaps.take(this.#context.timers.now, Math.max(0, incarnation - known));
  }

  /** What another node knows. Its dead are only suspects to us: they may answer us. */
  merge(nodes: readonly NodeState[]): void {
    const { name } = this.#context;
    for (const node of nodes) {
      const { incarnation } = node;
      const state = memberStateOf(node.state);
      if (state === 'alive') this.alive({ ...node, node: node.name });
      else if (state === 'left') this.dead({ incarnation, node: node.name, from: node.name });
      else if (state !== undefined) this.suspect({ incarnation, node: node.name, from: name });
    }
  }

  #enter(member: SwimMember, state: MemberState): void {
    member.state = state;
    member.changedAt = this.#context.timers.now;
  }
}

function isOld(statement: Alive, member: SwimMember): boolean {
  return statement.incarnation <= member.incarnation;
}

function isSane({ node, meta, vsn }: Alive): boolean {
  if (node === '' || node.length > swimLimits.nameLengthMax) return false;
  if (meta.length > swimLimits.metaBytesMax) return false;
  const [pMin = 1, pMax = 1] = vsn;
  return pMin > 0 && pMax > 0 && pMin <= pMax;
}

/**
 * The time one suspect has to answer. It starts long and shrinks with each further node that
 * suspects it too, on a logarithmic scale (Lifeguard).
 */
export class Suspicion {
  readonly #timers: Timers;
  readonly #startedAt: number;
  readonly #confirmationsWanted: number;
  readonly #minMs: number;
  readonly #maxMs: number;
  readonly #expired: () => void;
  readonly #accusers: Set<string>;
  #confirmations = 0;
  #timer: Timer;

  /** @param times.confirmationsWanted further accusers after which it lasts no longer than `minMs` */
  constructor(
    timers: Timers,
    accuser: string,
    times: {
      readonly confirmationsWanted: number;
      readonly minMs: number;
      readonly maxMs: number;
    },
    expired: () => void,
  ) {
    this.#timers = timers;
    this.#startedAt = timers.now;
    this.#confirmationsWanted = times.confirmationsWanted;
    this.#minMs = times.minMs;
    this.#maxMs = times.maxMs;
    this.#expired = expired;
    this.#accusers = new Set([accuser]);
    const firstMs = times.confirmationsWanted < 1 ? times.minMs : times.maxMs;
    this.#timer = timers.after(firstMs, expired);
  }

  /** Takes another accuser into account; false when that told nothing new. */
  confirm(accuser: string): boolean {
    if (this.#confirmations >= this.#confirmationsWanted || this.#accusers.has(accuser)) {
      return false;
    }
    this.#accusers.add(accuser);
    this.#confirmations += 1;
    const share = Math.log(this.#confirmations + 1) / Math.log(this.#confirmationsWanted + 1);
    const lengthMs = Math.max(this.#minMs, this.#maxMs - share * (this.#maxMs - this.#minMs));
    this.#timer.cancel();
    const remainingMs = this.#startedAt + lengthMs - this.#timers.now;
    this.#timer = this.#timers.after(Math.max(0, remainingMs), this.#expired);
    return true;
  }

  cancel(): void {
    this.#timer.cancel();
  }
}
