/**
 * SWIM's member state machine, driven by alive, suspect and dead messages. Each message carries the
 * member's incarnation, a version number that orders claims about that member. A node refutes a
 * false claim by broadcasting an alive message with a higher incarnation.
 *
 * States and transitions:
 * - `alive` becomes `suspect` on a suspect message.
 * - `suspect` becomes `dead` when the suspicion times out.
 * - Both become `dead` on a dead message, or `left` if the member itself sent that message.
 * - Any state becomes `alive` on an alive message with a higher incarnation.
 *
 * Invariants:
 * - Only a node itself increments its incarnation, to refute a message or to update its metadata.
 * - Messages with an older incarnation are ignored, unless a new address reclaims a free name.
 * - The local node refutes suspect and dead messages about itself unless it has left.
 */

import { suspicionMinMs } from '../../../../../domain/cluster/gossip-profile.ts';
import { copyOf, equalBytes } from '../../../../../lib/bytes.ts';
import { ipToText } from '../../../../../lib/ip-address.ts';
import { TokenBucket } from '../../../../../lib/rate-limit.ts';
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
import {
  isDeadOrLeft,
  type MemberState,
  memberStateOf,
  type SwimMember,
  type Versions,
  versionBytes,
  versionsOf,
} from './member.ts';
import type { SwimContext } from './swim-types.ts';
import type { Timer, Timers } from './timers.ts';

const { incarnationLeapMax, incarnationLeapPerSecond } = swimLimits;
/**
 * How many times a suspect message is sent directly to the suspected node. With 20% packet loss in
 * each direction, all six attempts fail in one of 460 cases.
 */
const directSuspectCount = 6;

/**
 * Applies alive, suspect and dead messages to the member list, and rebroadcasts those that are new.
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

  /** Broadcasts an alive message for this node, at startup or after its metadata changed. */
  announce(meta: Uint8Array, versions: Versions, finished?: () => void): void {
    const { name, ip, address } = this.#context;
    this.#incarnation += 1;
    const incarnation = this.#incarnation;
    const vsn = versionBytes(versions);
    const claim = { incarnation, node: name, addr: ip, port: address.port, meta, vsn };
    this.#applyAlive(claim, { isOwn: true, finished });
  }

  /** Broadcasts that this node is leaving gracefully. */
  leave(finished: () => void): void {
    const { name, members } = this.#context;
    const self = members.get(name);
    if (self === undefined || this.#hasLeft) return;
    this.#hasLeft = true;
    this.dead({ incarnation: self.incarnation, node: name, from: name }, finished);
  }

  alive(claim: Alive): void {
    this.#applyAlive(claim, { isOwn: false, finished: undefined });
  }

  #applyAlive(
    claim: Alive,
    { isOwn: isLocal, finished }: { isOwn: boolean; finished: (() => void) | undefined },
  ): void {
    const { name, members, delegate, counters, broadcast } = this.#context;
    const isSelf = claim.node === name;
    if (this.#hasLeft && isSelf) return;
    const host = ipToText(claim.addr);
    if (host === undefined || !isValidAlive(claim)) {
      counters.malformedMessages += 1;
      return;
    }
    const port = claim.port === 0 ? this.#context.address.port : claim.port;
    const known = members.get(claim.node);
    if (known === undefined && members.size >= swimLimits.membersMax) {
      counters.tooManyMembers += 1;
      return;
    }
    if (known === undefined && claim.incarnation >= incarnationLeapMax) return;
    const member = known ?? this.#newMember(claim, { host, port });
    const isMoved = !equalBytes(member.ip, claim.addr) || member.address.port !== port;
    const canReclaim = isMoved && this.#canReclaim(member);
    if (isMoved && !canReclaim) {
      counters.conflicts += 1;
      delegate.conflict(member, { host, port });
      return;
    }
    if (isSelf ? claim.incarnation < member.incarnation : !canReclaim && isOld(claim, member))
      return;
    if (!isLocal && !this.#isPlausible(member, claim)) return;
    this.#endSuspicion(claim.node);
    if (isSelf && !isLocal) {
      this.#refuteAlive(member, claim);
      return;
    }
    const { state: oldState, meta: oldMeta } = member;
    broadcast(
      member.name,
      encodeMessage(messageTypes.alive, aliveStruct, { ...claim, port }),
      finished,
    );
    member.incarnation = claim.incarnation;
    member.ip = copyOf(claim.addr);
    member.address = { host, port };
    member.meta = copyOf(claim.meta);
    if (claim.vsn.length >= 6) member.versions = versionsOf(claim.vsn);
    if (oldState !== 'alive') this.#setState(member, 'alive');
    if (oldState === 'dead' || oldState === 'left') delegate.notifyJoin(member);
    else if (!equalBytes(oldMeta, member.meta)) delegate.notifyUpdate(member);
  }

  #newMember(claim: Alive, address: SwimMember['address']): SwimMember {
    const member: SwimMember = {
      name: claim.node,
      address,
      ip: copyOf(claim.addr),
      meta: copyOf(claim.meta),
      versions: versionsOf(claim.vsn),
      incarnation: -1,
      incarnationLimiter: new TokenBucket(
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

  /**
   * Whether a node at a different address may take over this member's name. That is allowed
   * immediately if the member has left, and after `deadNodeReclaimMs` if it died.
   */
  #canReclaim({ state, changedAt }: SwimMember): boolean {
    const { timers, profile } = this.#context;
    if (state === 'left') return true;
    const { deadNodeReclaimMs } = profile;
    return state === 'dead' && deadNodeReclaimMs > 0 && timers.now - changedAt > deadNodeReclaimMs;
  }

  /**
   * Handles an alive message about this node that came from another node. The message may date from
   * before a restart. If it differs from this node's real state, this node broadcasts the correct
   * state.
   */
  #refuteAlive(self: SwimMember, claim: Alive): void {
    const isSame =
      claim.incarnation === self.incarnation &&
      equalBytes(claim.meta, self.meta) &&
      equalBytes(claim.vsn, versionBytes(self.versions));
    if (!isSame) this.#refute(self, claim.incarnation);
  }

  /**
   * Corrects a false message about this node, such as one that declares it dead. It broadcasts an
   * alive message with a higher version number (incarnation), which overrides the false one.
   */
  #refute(self: SwimMember, accusedIncarnation: number): void {
    const { awareness, counters } = this.#context;
    this.#incarnation = Math.max(this.#incarnation, accusedIncarnation) + 1;
    self.incarnation = this.#incarnation;
    awareness.add(1);
    counters.refutations += 1;
    this.#context.broadcast(self.name, this.#refutation(self));
  }

  #refutation(self: SwimMember): Uint8Array {
    const claim = {
      incarnation: self.incarnation,
      node: self.name,
      addr: self.ip,
      port: self.address.port,
      meta: self.meta,
      vsn: versionBytes(self.versions),
    };
    return encodeMessage(messageTypes.alive, aliveStruct, claim);
  }

  /**
   * Whether a suspect or dead message is outdated, because the member has since announced that it
   * is alive.
   *
   * If an outdated message is about this node, its sender missed that announcement and would
   * declare this node dead. This method then sends the alive message directly to the sender. Gossip
   * would not deliver it, because the other nodes have already seen it and do not rebroadcast it.
   */
  #isRefuted(member: SwimMember, { incarnation, from }: Accusation): boolean {
    if (incarnation >= member.incarnation) return false;
    const { name, members, send } = this.#context;
    const accuser = member.name === name && member.state === 'alive' && members.get(from);
    if (accuser && accuser !== member) send(accuser.address, this.#refutation(member));
    return true;
  }

  suspect(claim: Accusation): void {
    const { members, name, broadcast } = this.#context;
    const member = members.get(claim.node);
    if (member === undefined || this.#isRefuted(member, claim)) return;
    if (!this.#isPlausible(member, claim)) return;
    const message = encodeMessage(messageTypes.suspect, accusation, claim);
    const suspicion = this.#suspicions.get(member.name);
    if (suspicion !== undefined) {
      if (suspicion.confirm(claim.from)) broadcast(member.name, message);
      return;
    }
    if (member.state !== 'alive') return;
    if (member.name === name) {
      this.#refute(member, claim.incarnation);
      return;
    }
    broadcast(member.name, message);
    member.incarnation = claim.incarnation;
    this.#setState(member, 'suspect');
    this.#beginSuspicion(member, claim.from);
  }

  #beginSuspicion(member: SwimMember, accuser: string): void {
    const { members, profile, timers, name } = this.#context;
    const expected = profile.suspicionMultiplier - 2;
    const minMs = suspicionMinMs(profile, members.size);
    // A suspect is normally declared dead sooner when other members confirm the suspicion. If the
    // cluster has too few other members for that, expect no confirmations and use the minimum
    // timeout.
    const confirmationsWanted = members.size - 2 < expected ? 0 : expected;
    const maxMs = profile.suspicionMaxMultiplier * minMs;
    const times = { confirmationsWanted, minMs, maxMs };
    const suspicion = new Suspicion(timers, accuser, times, () => {
      const { incarnation } = member;
      this.dead({ incarnation, node: member.name, from: name });
    });
    this.#suspicions.set(member.name, suspicion);
    timers.after(minMs / 2, () =>
      this.#notifySuspect(member, suspicion, minMs / 2 / directSuspectCount, directSuspectCount),
    );
  }

  /**
   * Sends a suspect message directly to the suspected member, up to `left` times.
   *
   * A suspected member that is alive normally announces that quickly. If this node still suspects
   * it, this node has probably missed the announcement. The message names this node as its sender,
   * so that the member repeats the announcement directly to this node.
   */
  #notifySuspect(member: SwimMember, suspicion: Suspicion, intervalMs: number, left: number): void {
    if (this.#suspicions.get(member.name) !== suspicion) return;
    const { name, sendTo, timers } = this.#context;
    const claim = { incarnation: member.incarnation, node: member.name, from: name };
    sendTo(member, [encodeMessage(messageTypes.suspect, accusation, claim)]);
    if (left > 1)
      timers.after(intervalMs, () => this.#notifySuspect(member, suspicion, intervalMs, left - 1));
  }

  #endSuspicion(name: string): void {
    this.#suspicions.get(name)?.cancel();
    this.#suspicions.delete(name);
  }

  /** Handles a dead message. If a node declares itself dead, it has left. */
  dead(claim: Accusation, finished?: () => void): void {
    const { members, name, delegate, broadcast } = this.#context;
    const member = members.get(claim.node);
    if (member === undefined || this.#isRefuted(member, claim)) return;
    if (!this.#isPlausible(member, claim)) return;
    this.#endSuspicion(member.name);
    if (isDeadOrLeft(member)) return;
    if (member.name === name && !this.#hasLeft) {
      this.#refute(member, claim.incarnation);
      return;
    }
    const message = encodeMessage(messageTypes.dead, accusation, claim);
    broadcast(member.name, message, finished);
    member.incarnation = claim.incarnation;
    this.#setState(member, claim.node === claim.from ? 'left' : 'dead');
    delegate.notifyLeave(member);
  }

  /**
   * Whether a message's incarnation (the version number of the member's state) is believable.
   * Incarnations normally grow by one, so a large jump suggests a forged message. The rate of
   * growth is therefore limited.
   */
  #isPlausible(
    { incarnationLimiter, incarnation: known }: SwimMember,
    { incarnation }: Accusation | Alive,
  ): boolean {
    return incarnationLimiter.take(this.#context.timers.now, Math.max(0, incarnation - known));
  }

  /**
   * Merges the member list that a peer sent in a full state sync (push/pull). A node that the peer
   * considers dead is only marked as suspect here, which gives it time to announce that it is
   * alive.
   */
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

  #setState(member: SwimMember, state: MemberState): void {
    member.state = state;
    member.changedAt = this.#context.timers.now;
  }
}

function isOld(claim: Alive, member: SwimMember): boolean {
  return claim.incarnation <= member.incarnation;
}

function isValidAlive({ node, meta, vsn }: Alive): boolean {
  if (node === '' || node.length > swimLimits.nameLengthMax) return false;
  if (meta.length > swimLimits.metaBytesMax) return false;
  const [pMin = 1, pMax = 1] = vsn;
  return pMin > 0 && pMax > 0 && pMin <= pMax;
}

/**
 * The timer after which a suspected member is declared dead. It starts at the maximum timeout, and
 * shrinks logarithmically as other nodes confirm the suspicion (from the Lifeguard extensions to
 * SWIM).
 */
export class Suspicion {
  readonly #timers: Timers;
  readonly #startedAt: number;
  readonly #confirmationsExpected: number;
  readonly #minMs: number;
  readonly #maxMs: number;
  readonly #expired: () => void;
  readonly #confirmers: Set<string>;
  #confirmations = 0;
  #timer: Timer;

  /**
   * @param times.confirmationsWanted Number of confirmations that reduce the timeout to `minMs`.
   */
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
    this.#confirmationsExpected = times.confirmationsWanted;
    this.#minMs = times.minMs;
    this.#maxMs = times.maxMs;
    this.#expired = expired;
    this.#confirmers = new Set([accuser]);
    const firstMs = times.confirmationsWanted < 1 ? times.minMs : times.maxMs;
    this.#timer = timers.after(firstMs, expired);
  }

  /**
   * Records that another node (`accuser`) also suspects the member, and shortens the timer. Returns
   * false if that node was already counted or no more confirmations are needed.
   */
  confirm(accuser: string): boolean {
    if (this.#confirmations >= this.#confirmationsExpected || this.#confirmers.has(accuser)) {
      return false;
    }
    this.#confirmers.add(accuser);
    this.#confirmations += 1;
    const fraction = Math.log(this.#confirmations + 1) / Math.log(this.#confirmationsExpected + 1);
    const lengthMs = Math.max(this.#minMs, this.#maxMs - fraction * (this.#maxMs - this.#minMs));
    this.#timer.cancel();
    const remainingMs = this.#startedAt + lengthMs - this.#timers.now;
    this.#timer = this.#timers.after(Math.max(0, remainingMs), this.#expired);
    return true;
  }

  cancel(): void {
    this.#timer.cancel();
  }
}
