import { concatBytes } from '../../../../lib/bytes.ts';
import { randomFraction, type SwimRandom } from '../swim/random.ts';
import { decode, encode } from '../wire/struct.ts';
import { coordinateRecord } from './messages.ts';

/** A place in the network's delay space: the distance of two is their round-trip time in seconds. */
export interface Coordinate {
  readonly vec: readonly number[];
  /** How much the place is to be trusted: small is good. */
  readonly error: number;
  readonly adjustment: number;
  /** The part of the delay that is the same whatever the other end. */
  readonly height: number;
}

/** Constants of Serf's Vivaldi; every node must use the same dimensionality. */
const dimensions = 8;
const errorMax = 1.5;
const errorShare = 0.25;
const forceShare = 0.25;
const adjustmentWindow = 20;
const heightMin = 10e-6;
const latencySamples = 3;
const gravityRho = 150;
const roundTripSecondsMax = 10;
const almostZero = 1e-6;

const origin: Coordinate = {
  vec: Array.from({ length: dimensions }, () => 0),
  error: errorMax,
  adjustment: 0,
  height: heightMin,
};

/** Estimated round-trip time of two nodes in ms. */
export function distanceMs(a: Coordinate, b: Coordinate): number {
  const raw = rawDistance(a, b);
  const adjusted = raw + a.adjustment + b.adjustment;
  return 1000 * (adjusted > 0 ? adjusted : raw);
}

function rawDistance(a: Coordinate, b: Coordinate): number {
  return magnitude(difference(a.vec, b.vec)) + a.height + b.height;
}

function difference(a: readonly number[], b: readonly number[]): readonly number[] {
  return a.map((component, i) => component - (b[i] ?? 0));
}

function magnitude(vec: readonly number[]): number {
  return Math.sqrt(vec.reduce((sum, component) => sum + component * component, 0));
}

function isValid({ vec, error, adjustment, height }: Coordinate): boolean {
  return vec.length === dimensions && [...vec, error, adjustment, height].every(Number.isFinite);
}

/** This node's own place: every answered ping moves it a little, so that distances fit better. */
export class Coordinates {
  readonly #random: SwimRandom;
  readonly #samples = new Map<string, readonly number[]>();
  readonly #adjustments: number[] = Array.from({ length: adjustmentWindow }, () => 0);
  #adjustmentIndex = 0;
  #own: Coordinate = origin;

  constructor(random: SwimRandom) {
    this.#random = random;
  }

  get own(): Coordinate {
    return this.#own;
  }

  forget(node: string): void {
    this.#samples.delete(node);
  }

  /** Takes a measurement into account; false when it makes no sense. */
  update(node: string, other: Coordinate, roundTripMs: number): boolean {
    const measured = roundTripMs / 1000;
    if (!isValid(other) || !(measured >= 0 && measured <= roundTripSecondsMax)) return false;
    const seconds = Math.max(almostZero, this.#filter(node, measured));
    this.#pull(other, seconds);
    this.#adjust(other, seconds);
    const fromOrigin = distanceMs(origin, this.#own) / 1000;
    this.#own = this.#applyForce(-((fromOrigin / gravityRho) ** 2), origin);
    if (!isValid(this.#own)) this.#own = origin;
    return true;
  }

  /** The median of the last few, so that one slow answer does not count. */
  #filter(node: string, seconds: number): number {
    const samples = [...(this.#samples.get(node) ?? []), seconds].slice(-latencySamples);
    this.#samples.set(node, samples);
    return samples.toSorted((a, b) => a - b)[samples.length >> 1] ?? seconds;
  }

  #pull(other: Coordinate, seconds: number): void {
    const distance = distanceMs(this.#own, other) / 1000;
    const wrongness = Math.abs(distance - seconds) / seconds;
    const weight = this.#own.error / Math.max(almostZero, this.#own.error + other.error);
    const share = errorShare * weight;
    const error = Math.min(errorMax, share * wrongness + this.#own.error * (1 - share));
    this.#own = { ...this.#own, error };
    this.#own = this.#applyForce(forceShare * weight * (seconds - distance), other);
  }

  #adjust(other: Coordinate, seconds: number): void {
    this.#adjustments[this.#adjustmentIndex] = seconds - rawDistance(this.#own, other);
    this.#adjustmentIndex = (this.#adjustmentIndex + 1) % adjustmentWindow;
    const sum = this.#adjustments.reduce((total, sample) => total + sample, 0);
    this.#own = { ...this.#own, adjustment: sum / (2 * adjustmentWindow) };
  }

  /** Moves away from the other one, or towards it when the force is negative. */
  #applyForce(force: number, other: Coordinate): Coordinate {
    const own = this.#own;
    const apart = difference(own.vec, other.vec);
    const length = magnitude(apart);
    const unit = length > almostZero ? apart.map((c) => c / length) : this.#anyDirection();
    const vec = own.vec.map((component, i) => component + (unit[i] ?? 0) * force);
    const raised = ((own.height + other.height) * force) / length + own.height;
    const height = length > almostZero ? Math.max(heightMin, raised) : own.height;
    return { ...own, vec, height };
  }

  #anyDirection(): readonly number[] {
    const vec = origin.vec.map(() => randomFraction(this.#random) - 0.5);
    const length = magnitude(vec);
    return length > almostZero ? vec.map((c) => c / length) : vec.map((_, i) => (i === 0 ? 1 : 0));
  }
}

/** First byte of what answers to pings carry. */
const pingVersion = 1;

/** Round-trip times between any two nodes, learned from the coordinates in answers to pings. */
export class DelaySpace {
  readonly #coordinates: Coordinates;
  readonly #others = new Map<string, Coordinate>();
  #payload: Uint8Array | undefined;

  constructor(random: SwimRandom) {
    this.#coordinates = new Coordinates(random);
  }

  get own(): Coordinate {
    return this.#coordinates.own;
  }

  /** Our coordinate, for the answer to a ping. */
  get payload(): Uint8Array {
    this.#payload ??= concatBytes(
      Uint8Array.of(pingVersion),
      encode(coordinateRecord, this.#coordinates.own),
    );
    return this.#payload;
  }

  /** A ping was answered with this payload. */
  measured(node: string, roundTripMs: number, payload: Uint8Array): void {
    const decoded = decode(coordinateRecord, payload, 1);
    if (payload[0] !== pingVersion || decoded.problem !== undefined) return;
    if (!this.#coordinates.update(node, decoded.value, roundTripMs)) return;
    this.#others.set(node, decoded.value);
    this.#payload = undefined;
  }

  forget(node: string): void {
    this.#coordinates.forget(node);
    this.#others.delete(node);
  }

  /** Undefined for nodes that have not been pinged yet. `null` is this node. */
  coordinateOf(node: string | null): Coordinate | undefined {
    return node === null ? this.own : this.#others.get(node);
  }

  /** Estimated round-trip time; undefined while one of the two is not known. */
  roundTripMs(a: string | null, b: string | null): number | undefined {
    const from = this.coordinateOf(a);
    const to = this.coordinateOf(b);
    return from === undefined || to === undefined ? undefined : distanceMs(from, to);
  }
}
