/**
 * Serf's member list, which combines SWIM's failure detection with intents. An intent is a
 * broadcast which announces that a node is deliberately joining or leaving.
 *
 * Statuses and transitions:
 * - `alive` becomes `leaving` on a leave intent, `failed` when SWIM declares the node dead, and
 *   `left` when the node declares itself dead.
 * - `leaving` becomes `left` when SWIM declares the node dead, and `alive` on a newer join intent.
 * - `failed` becomes `left` on a leave intent (force-leave).
 * - `failed` and `left` become `alive` if the node rejoins, and are otherwise reaped after a
 *   timeout.
 *
 * Invariant: an intent applies only if its Lamport time is newer than the member's `statusLTime`.
 */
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
  /** Called when a message claims that this node is leaving although it is not. */
  readonly refuteLeave: () => void;
  readonly isLeaving: () => boolean;
}

/**
 * Members by name. A node that disappears is marked `left` if it announced its leave, and `failed`
 * otherwise.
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

  handleNodeJoin(swim: SwimMember): void {
    const known = this.#entries.get(swim.name);
    const intent = known === undefined ? this.#intents.get(swim.name) : undefined;
    const status = intent?.type === 'leave' ? 'leaving' : 'alive';
    const entry: MemberEntry = {
      member: toMember(swim, status),
      ip: swim.ip,
      statusLTime: known?.statusLTime ?? intent?.lTime ?? 0,
      departedAtMs: 0,
    };
    this.#entries.set(swim.name, entry);
    this.#deps.changed('join', entry);
  }

  handleNodeUpdate(swim: SwimMember): void {
    const entry = this.#entries.get(swim.name);
    if (entry === undefined) return;
    entry.member = toMember(swim, entry.member.status);
    entry.ip = swim.ip;
    this.#deps.changed('update', entry);
  }

  handleNodeLeave(swim: SwimMember): void {
    const entry = this.#entries.get(swim.name);
    const status = entry?.member.status;
    if (entry === undefined || (status !== 'leaving' && status !== 'alive')) return;
    entry.departedAtMs = this.#deps.timers.now;
    // Gossip can deliver the node's own departure in SWIM before its leave intent.
    const hasLeft = status === 'leaving' || swim.state === 'left';
    this.#setStatus(entry, hasLeft ? 'left' : 'failed');
    this.#deps.changed(hasLeft ? 'leave' : 'failed', entry);
  }

  /**
   * Applies a node's announcement that it is joining. Returns true if it is new and should be
   * rebroadcast.
   */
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

  /**
   * Applies an announcement that a node is leaving. Returns true if it is new and should be
   * rebroadcast.
   */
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

  /**
   * Removes a member from the list. If the member is still leaving, first waits until its
   * announcement has had time to reach all nodes.
   */
  #prune(entry: MemberEntry): void {
    const { timers, timing } = this.#deps;
    const isLeaving = entry.member.status === 'leaving';
    const delayMs = isLeaving ? timing.broadcastTimeoutMs + timing.leavePropagateMs : 0;
    timers.after(delayMs, () => {
      const isSame = this.#entries.get(entry.member.name) === entry;
      if (isSame && entry.member.status !== 'alive') this.#erase(entry);
    });
  }

  #erase(entry: MemberEntry): void {
    this.#entries.delete(entry.member.name);
    this.#deps.changed('reap', entry);
  }

  #setStatus(entry: MemberEntry, status: MemberStatus): void {
    entry.member = { ...entry.member, status };
  }

  /**
   * Removes members that failed or left long enough ago, and old announcements about nodes that
   * never appeared.
   */
  reap(): void {
    const { timers, timing } = this.#deps;
    for (const entry of this.all()) {
      const { status } = entry.member;
      const retentionMs =
        status === 'failed' ? timing.reconnectTimeoutMs : timing.tombstoneTimeoutMs;
      const isGone = status === 'failed' || status === 'left';
      if (isGone && timers.now - entry.departedAtMs > retentionMs) this.#erase(entry);
    }
    this.#intents.forgetBefore(timers.now - timing.recentIntentTimeoutMs);
  }

  /**
   * Picks a failed member to reconnect to, or none. Every node calls this once per reconnect
   * interval. Each picks a member only with a certain probability, so that the cluster as a whole
   * tries each failed member about once per interval.
   */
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

/**
 * Stores join and leave announcements (intents) about nodes that are not in the member list yet.
 * Gossip is unordered, so such an announcement can arrive before the message that adds the node.
 */
class Intents {
  readonly #byNode = new Map<string, Intent>();

  /**
   * Stores an announcement, unless one that is at least as new is stored for the node. Returns true
   * if it was stored.
   */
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
