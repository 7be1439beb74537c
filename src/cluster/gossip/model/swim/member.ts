import type { TokenBucket } from '../../../../lib/rate-limit.ts';
import type { NodeState } from '../wire/messages.ts';
import type { Address } from './address.ts';
import { pickRandom, randomBelow, type SwimRandom, shuffle } from './random.ts';

/** What one node believes of another. The numbers are those of the wire. */
export const memberStates = { alive: 0, suspect: 1, dead: 2, left: 3 } as const;
export type MemberState = keyof typeof memberStates;

const stateNames: readonly MemberState[] = ['alive', 'suspect', 'dead', 'left'];

/** The name of a state on the wire; undefined for numbers that mean nothing. */
export function memberStateOf(state: number): MemberState | undefined {
  return stateNames[state];
}

/** Least, greatest and current version of the protocol, and of the layer above (`d`). */
export interface Versions {
  readonly pMin: number;
  readonly pMax: number;
  readonly pCur: number;
  readonly dMin: number;
  readonly dMax: number;
  readonly dCur: number;
}

/** Versions from their six bytes on the wire; zeros for those that are missing. */
export function versionsOf(vsn: Uint8Array): Versions {
  const [pMin = 0, pMax = 0, pCur = 0, dMin = 0, dMax = 0, dCur = 0] = vsn.length < 6 ? [] : vsn;
  return { pMin, pMax, pCur, dMin, dMax, dCur };
}

/** Versions as their six bytes on the wire. */
export function versionBytes({ pMin, pMax, pCur, dMin, dMax, dCur }: Versions): Uint8Array {
  return Uint8Array.of(pMin, pMax, pCur, dMin, dMax, dCur);
}

/** One node as the failure detector knows it. */
export interface SwimMember {
  readonly name: string;
  address: Address;
  /** The IP address as it came: nodes written in Go compare these bytes. */
  ip: Uint8Array;
  meta: Uint8Array;
  versions: Versions;
  incarnation: number;
  /** How far others may raise its incarnation now. */
  readonly leaps: TokenBucket;
  state: MemberState;
  /** Lived time of the last change of state. */
  changedAt: number;
}

/** Dead or left: nothing is expected of it. */
export function isGone({ state }: SwimMember): boolean {
  return state === 'dead' || state === 'left';
}

/** A member as it stands in an exchange of states. */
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

/** All known members, by name and in the order in which they are probed. */
export class MemberList {
  readonly #byName = new Map<string, SwimMember>();
  readonly #random: SwimRandom;
  /** Probing order: shuffled after each round, newcomers at a random place. */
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

  /** A newcomer gets a random place, so that it is probed soon by some and late by others. */
  add(member: SwimMember): void {
    this.#byName.set(member.name, member);
    const place = randomBelow(this.#random, this.#order.length + 1);
    const displaced = this.#order[place];
    if (displaced === undefined) {
      this.#order.push(member);
      return;
    }
    this.#order[place] = member;
    this.#order.push(displaced);
  }

  /** The next member to probe. At the end of a round the gone are forgotten and the rest shuffled. */
  nextToProbe(
    isProbed: (member: SwimMember) => boolean,
    isForgotten: (member: SwimMember) => boolean,
  ): SwimMember | undefined {
    for (let checked = 0; checked <= this.#order.length; checked++) {
      if (this.#next >= this.#order.length) {
        this.#forget(isForgotten);
        shuffle(this.#random, this.#order);
        this.#next = 0;
      }
      const member = this.#order[this.#next++];
      if (member !== undefined && isProbed(member)) return member;
    }
    return undefined;
  }

  #forget(isForgotten: (member: SwimMember) => boolean): void {
    const gone = this.#order.filter((member) => isGone(member) && isForgotten(member));
    if (gone.length === 0) return;
    for (const { name } of gone) this.#byName.delete(name);
    this.#order = this.#order.filter((member) => this.#byName.has(member.name));
  }

  pick(count: number, matches: (member: SwimMember) => boolean): readonly SwimMember[] {
    return pickRandom(this.#random, this.#order, count, matches);
  }
}

interface Speaker {
  readonly name: string;
  readonly isAlive: boolean;
  readonly versions: Versions;
}

/**
 * Can everybody understand everybody? The range that all living nodes understand is found, and each
 * node must speak a version within it. The sentence names the first that does not.
 */
export function findIncompatible(
  remote: readonly NodeState[],
  local: readonly SwimMember[],
): string | undefined {
  const speakers: readonly Speaker[] = [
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
  const spoken = speakers.filter(({ isAlive }) => isAlive).map(({ versions }) => versions);
  const pMin = Math.max(0, ...spoken.map((versions) => versions.pMin));
  const pMax = Math.min(255, ...spoken.map((versions) => versions.pMax));
  const dMin = Math.max(0, ...spoken.map((versions) => versions.dMin));
  const dMax = Math.min(255, ...spoken.map((versions) => versions.dMax));
  for (const { name, versions } of speakers) {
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
