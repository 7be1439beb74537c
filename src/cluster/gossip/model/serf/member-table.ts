import type { SwimMember } from '../swim/member.ts';
import { randomBelow, randomFraction, type SwimRandom } from '../swim/random.ts';
import type { Timers } from '../swim/timers.ts';
import { serfLimits } from '../wire/limits.ts';
import type { LamportClock } from './lamport-clock.ts';
import type { JoinIntent, LeaveIntent } from './messages.ts';
import {
  type MemberChange,
  type MemberEntry,
  type MemberStatus,
  type SerfTiming,
  toMember,
} from './serf-types.ts';

interface Deps {
  readonly name: string;
  readonly timers: Timers;
  readonly timing: SerfTiming;
  readonly random: SwimRandom;
  readonly clock: LamportClock;
  readonly changed: (change: MemberChange, entry: MemberEntry) => void;
  /** Others say that this node left, and it did not. */
  readonly refuteLeave: () => void;
  readonly isLeaving: () => boolean;
}

/**
 * The members as Serf sees them: what the failure detector says, and what nodes said they meant to do.
 * A node that goes after a leave intent has left; without one it has failed.
 */
export class MemberTable {
  readonly #deps: Deps;
  readonly #entries = new Map<string, MemberEntry>();
  readonly #intents = new Intents();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#entries.size;
  }

  get(name: string): MemberEntry | undefined {
    return this.#entries.get(name);
  }

  all(): readonly MemberEntry[] {
    return [...this.#entries.values()];
  }

  withStatus(status: MemberStatus): readonly MemberEntry[] {
    return this.all().filter(({ member }) => member.status === status);
  }

  joined(swim: SwimMember): void {
    const known = this.#entries.get(swim.name);
    const intent = known === undefined ? this.#intents.get(swim.name) : undefined;
    const status = intent?.type === 'leave' ? 'leaving' : 'alive';
    const entry: MemberEntry = {
      member: toMember(swim, status),
      ip: swim.ip,
      statusLTime: known?.statusLTime ?? intent?.lTime ?? 0,
      goneAt: 0,
    };
    this.#entries.set(swim.name, entry);
    this.#deps.changed('join', entry);
  }

  updated(swim: SwimMember): void {
    const entry = this.#entries.get(swim.name);
    if (entry === undefined) return;
    entry.member = toMember(swim, entry.member.status);
    entry.ip = swim.ip;
    this.#deps.changed('update', entry);
  }

  gone(swim: SwimMember): void {
    const entry = this.#entries.get(swim.name);
    const status = entry?.member.status;
    if (entry === undefined || (status !== 'leaving' && status !== 'alive')) return;
    entry.goneAt = this.#deps.timers.now;
    const hasLeft = status === 'leaving';
    this.#setStatus(entry, hasLeft ? 'left' : 'failed');
    this.#deps.changed(hasLeft ? 'leave' : 'failed', entry);
  }

  /** True when it is news, to be gossiped on. */
  joinIntent({ lTime, node }: JoinIntent): boolean {
    const { clock, timers } = this.#deps;
    if (!clock.witness(lTime)) return false;
    const entry = this.#entries.get(node);
    if (entry === undefined) {
      return this.#intents.note(node, { type: 'join', lTime, seenAt: timers.now });
    }
    if (lTime <= entry.statusLTime) return false;
    entry.statusLTime = lTime;
    if (entry.member.status === 'leaving') this.#setStatus(entry, 'alive');
    return true;
  }

  /** True when it is news, to be gossiped on. */
  leaveIntent({ lTime, node, prune }: LeaveIntent): boolean {
    const { clock, timers, name, isLeaving, refuteLeave, changed } = this.#deps;
    if (!clock.witness(lTime)) return false;
    const entry = this.#entries.get(node);
    if (entry === undefined) {
      return this.#intents.note(node, { type: 'leave', lTime, seenAt: timers.now });
    }
    if (lTime <= entry.statusLTime) return false;
    if (node === name && !isLeaving()) {
      refuteLeave();
      return false;
    }
    entry.statusLTime = lTime;
    if (entry.member.status === 'alive') this.#setStatus(entry, 'leaving');
    else if (entry.member.status === 'failed') {
      this.#setStatus(entry, 'left');
      changed('leave', entry);
    }
    if (prune) this.#prune(entry);
    return true;
  }

  /** A node that is still leaving gets the time to do so before it is forgotten. */
  #prune(entry: MemberEntry): void {
    const { timers, timing } = this.#deps;
    const isLeaving = entry.member.status === 'leaving';
    const delayMs = isLeaving ? timing.broadcastTimeoutMs + timing.leavePropagateMs : 0;
    timers.after(delayMs, () => {
      const isSame = this.#entries.get(entry.member.name) === entry;
      if (isSame && entry.member.status !== 'alive') this.#forget(entry);
    });
  }

  #forget(entry: MemberEntry): void {
    this.#entries.delete(entry.member.name);
    this.#deps.changed('reap', entry);
  }

  #setStatus(entry: MemberEntry, status: MemberStatus): void {
    entry.member = { ...entry.member, status };
  }

  /** Forgets who was gone for long. */
  reap(): void {
    const { timers, timing } = this.#deps;
    for (const entry of this.all()) {
      const { status } = entry.member;
      const keptMs = status === 'failed' ? timing.reconnectTimeoutMs : timing.tombstoneTimeoutMs;
      const isGone = status === 'failed' || status === 'left';
      if (isGone && timers.now - entry.goneAt > keptMs) this.#forget(entry);
    }
    this.#intents.forgetBefore(timers.now - timing.recentIntentTimeoutMs);
  }

  /** A failed member to try now; chosen so that the cluster tries each about once per interval. */
  pickForReconnect(): MemberEntry | undefined {
    const { random } = this.#deps;
    const failed = this.withStatus('failed');
    const others = this.#entries.size - failed.length - this.withStatus('left').length;
    if (randomFraction(random) > failed.length / Math.max(1, others)) return undefined;
    return failed[randomBelow(random, Math.max(1, failed.length))];
  }
}

interface Intent {
  readonly type: 'join' | 'leave';
  readonly lTime: number;
  readonly seenAt: number;
}

/** What nodes that are not known yet mean to do: intents can overtake the news of the node itself. */
class Intents {
  readonly #byNode = new Map<string, Intent>();

  /** True when it is newer than what was known. */
  note(node: string, intent: Intent): boolean {
    const known = this.#byNode.get(node);
    if (known !== undefined && intent.lTime <= known.lTime) return false;
    this.#byNode.delete(node);
    this.#byNode.set(node, intent);
    if (this.#byNode.size > serfLimits.intentsMax) {
      const [oldest] = this.#byNode.keys();
      if (oldest !== undefined) this.#byNode.delete(oldest);
    }
    return true;
  }

  get(node: string): Intent | undefined {
    return this.#byNode.get(node);
  }

  forgetBefore(seenAt: number): void {
    for (const [node, intent] of this.#byNode) {
      if (intent.seenAt < seenAt) this.#byNode.delete(node);
    }
  }
}
