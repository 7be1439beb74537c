/** SWIM member records, the probe order, and protocol version checks. */

import type { Address } from '../../../../../lib/ip-address.ts';
import type { TokenBucket } from '../../../../../lib/rate-limit.ts';
import type { NodeState } from '../wire/messages.ts';
import { pickRandom, randomBelow, type SwimRandom, shuffle } from './random.ts';

/** SWIM member states and their wire values. */
export const memberStates = { alive: 0, suspect: 1, dead: 2, left: 3 } as const;
export type MemberState = keyof typeof memberStates;

const stateNames: readonly MemberState[] = ['alive', 'suspect', 'dead', 'left'];

/** Maps a wire value to its state. Returns undefined for unknown values. */
export function memberStateOf(state: number): MemberState | undefined {
  return stateNames[state];
}

/**
 * Minimum, maximum and current versions of the memberlist protocol (`p`) and of the delegate
 * protocol (`d`). The delegate is the layer above memberlist, here Serf.
 */
export interface Versions {
  readonly pMin: number;
  readonly pMax: number;
  readonly pCur: number;
  readonly dMin: number;
  readonly dMax: number;
  readonly dCur: number;
}

/** Decodes the six version bytes. Returns all zeros if there are fewer than six. */
export function versionsOf(vsn: Uint8Array): Versions {
  const [pMin = 0, pMax = 0, pCur = 0, dMin = 0, dMax = 0, dCur = 0] = vsn.length < 6 ? [] : vsn;
  return { pMin, pMax, pCur, dMin, dMax, dCur };
}

/** Encodes versions as six bytes. */
export function versionBytes({ pMin, pMax, pCur, dMin, dMax, dCur }: Versions): Uint8Array {
  return Uint8Array.of(pMin, pMax, pCur, dMin, dMax, dCur);
}

/** The failure detector's record of one node. */
export interface SwimMember {
  readonly name: string;
  address: Address;
  /**
   * The IP address bytes as received. Nodes that run HashiCorp's Go implementation compare
   * addresses byte by byte, so the bytes must be forwarded unchanged.
   */
  ip: Uint8Array;
  meta: Uint8Array;
  versions: Versions;
  incarnation: number;
  /**
   * Limits how fast incoming messages may raise `incarnation`, which is the version number of this
   * member's state. A very large increase suggests a forged message.
   */
  readonly incarnationLimiter: TokenBucket;
  state: MemberState;
  /** The `Timers.now` time of the last state change. */
  changedAt: number;
}

/** Whether the member is dead or has left. */
export function isDeadOrLeft({ state }: SwimMember): boolean {
  return state === 'dead' || state === 'left';
}

/**
 * Converts a member to the format in which two nodes exchange their full member lists (push/pull).
 */
export function toNodeState(member: SwimMember): NodeState {
  return {
    name: member.name,
    addr: member.ip,
    port: member.address.port,
    meta: member.meta,
    incarnation: member.incarnation,
    state: memberStates[member.state],
    vsn: versionBytes(member.versions),
  };
}

/** All known members, by name and in probe order. */
export class MemberList {
  readonly #byName = new Map<string, SwimMember>();
  readonly #random: SwimRandom;
  /**
   * The order in which members are probed. It is shuffled each time that all members have been
   * probed.
   */
  #order: SwimMember[] = [];
  #next = 0;

  constructor(random: SwimRandom) {
    this.#random = random;
  }

  get size(): number {
    return this.#order.length;
  }

  get(name: string): SwimMember | undefined {
    return this.#byName.get(name);
  }

  all(): readonly SwimMember[] {
    return this.#order;
  }

  /**
   * Inserts a member at a random position in the probe order, so that different nodes probe it at
   * different times.
   */
  add(member: SwimMember): void {
    this.#byName.set(member.name, member);
    const index = randomBelow(this.#random, this.#order.length + 1);
    const displaced = this.#order[index];
    if (displaced === undefined) {
      this.#order.push(member);
      return;
    }
    this.#order[index] = member;
    this.#order.push(displaced);
  }

  /**
   * Returns the next member to probe. After the last member, it removes the dead and departed
   * members that `shouldReap` selects, shuffles the order and starts again.
   */
  nextToProbe(
    shouldProbe: (member: SwimMember) => boolean,
    shouldReap: (member: SwimMember) => boolean,
  ): SwimMember | undefined {
    for (let checked = 0; checked <= this.#order.length; checked++) {
      if (this.#next >= this.#order.length) {
        this.#reap(shouldReap);
        shuffle(this.#random, this.#order);
        this.#next = 0;
      }
      const member = this.#order[this.#next++];
      if (member !== undefined && shouldProbe(member)) return member;
    }
    return undefined;
  }

  #reap(shouldReap: (member: SwimMember) => boolean): void {
    const reaped = this.#order.filter((member) => isDeadOrLeft(member) && shouldReap(member));
    if (reaped.length === 0) return;
    for (const { name } of reaped) this.#byName.delete(name);
    this.#order = this.#order.filter((member) => this.#byName.has(member.name));
  }

  pick(count: number, matches: (member: SwimMember) => boolean): readonly SwimMember[] {
    return pickRandom(this.#random, this.#order, count, matches);
  }
}

interface VersionedNode {
  readonly name: string;
  readonly isAlive: boolean;
  readonly versions: Versions;
}

/**
 * Checks that every node's current versions lie in the range that all alive nodes support. Returns
 * memberlist's error message for the first incompatible node, or undefined.
 */
export function findIncompatible(
  remote: readonly NodeState[],
  local: readonly SwimMember[],
): string | undefined {
  const nodes: readonly VersionedNode[] = [
    ...remote
      .filter(({ vsn }) => vsn.length >= 6)
      .map(({ name, state, vsn }) => ({
        name,
        isAlive: state === memberStates.alive,
        versions: versionsOf(vsn),
      })),
    ...local
      .filter(({ versions }) => versions.pMax > 0)
      .map(({ name, state, versions }) => ({ name, isAlive: state === 'alive', versions })),
  ];
  const aliveVersions = nodes.filter(({ isAlive }) => isAlive).map(({ versions }) => versions);
  const pMin = Math.max(0, ...aliveVersions.map((versions) => versions.pMin));
  const pMax = Math.min(255, ...aliveVersions.map((versions) => versions.pMax));
  const dMin = Math.max(0, ...aliveVersions.map((versions) => versions.dMin));
  const dMax = Math.min(255, ...aliveVersions.map((versions) => versions.dMax));
  for (const { name, versions } of nodes) {
    const { pCur, dCur } = versions;
    if (pCur < pMin || pCur > pMax) {
      return `Node '${name}' protocol version (${pCur}) is incompatible: [${pMin}, ${pMax}]`;
    }
    if (dCur < dMin || dCur > dMax) {
      return `Node '${name}' delegate protocol version (${dCur}) is incompatible: [${dMin}, ${dMax}]`;
    }
  }
  return undefined;
}
