/**
 * Serf's network coordinates, based on the Vivaldi algorithm. Each node has a position in a virtual
 * space, and the distance between two positions estimates the round-trip time between those nodes.
 */
import { concatBytes } from '../../../../lib/bytes.ts';
import { randomFraction, type SwimRandom } from '../swim/random.ts';
import { decode, encode } from '../wire/struct.ts';
import { coordinateRecord } from './messages.ts';

/**
 * A network coordinate. The distance between two coordinates estimates the round-trip time in
 * seconds.
 */
export interface Coordinate {
  readonly vec: readonly number[];
  /** The estimated error of this coordinate. Lower values mean more confidence. */
  readonly error: number;
  readonly adjustment: number;
  /** Latency that this node has to every peer, such as that of its access link. */
  readonly height: number;
}

/** Serf's Vivaldi parameters. All nodes must use the same dimensionality. */
const dimensions = 8;
const errorMax = 1.5;
const vivaldiCe = 0.25;
const vivaldiCc = 0.25;
const adjustmentWindow = 20;
const heightMin = 10e-6;
const latencySamples = 3;
const gravityRho = 150;
const roundTripSecondsMax = 10;
const zeroThreshold = 1e-6;

const origin: Coordinate = {
  vec: Array.from({ length: dimensions }, () => 0),
  error: errorMax,
  adjustment: 0,
  height: heightMin,
};

/** Estimates the round-trip time between two nodes, in ms. */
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

/**
 * This node's coordinate. Each acked ping moves it to better match the measured round-trip time.
 */
export class Coordinates {
  readonly #random: SwimRandom;
  readonly #samples = new Map<string, readonly number[]>();
  readonly #adjustments: number[] = Array.from({ length: adjustmentWindow }, () => 0);
  #adjustmentIndex = 0;
  #local: Coordinate = origin;

  constructor(random: SwimRandom) {
    this.#random = random;
  }

  get own(): Coordinate {
    return this.#local;
  }

  forget(node: string): void {
    this.#samples.delete(node);
  }

  /** Applies a measurement. Returns false if the coordinate or round-trip time is invalid. */
  update(node: string, other: Coordinate, roundTripMs: number): boolean {
    const measured = roundTripMs / 1000;
    if (!isValid(other) || !(measured >= 0 && measured <= roundTripSecondsMax)) return false;
    const seconds = Math.max(zeroThreshold, this.#filter(node, measured));
    this.#updateVivaldi(other, seconds);
    this.#adjust(other, seconds);
    const fromOrigin = distanceMs(origin, this.#local) / 1000;
    this.#local = this.#applyForce(-((fromOrigin / gravityRho) ** 2), origin);
    if (!isValid(this.#local)) this.#local = origin;
    return true;
  }

  /** Returns the median of the recent samples for a node, to filter out latency spikes. */
  #filter(node: string, seconds: number): number {
    const samples = [...(this.#samples.get(node) ?? []), seconds].slice(-latencySamples);
    this.#samples.set(node, samples);
    return samples.toSorted((a, b) => a - b)[samples.length >> 1] ?? seconds;
  }

  #updateVivaldi(other: Coordinate, seconds: number): void {
    const distance = distanceMs(this.#local, other) / 1000;
    const relativeError = Math.abs(distance - seconds) / seconds;
    const weight = this.#local.error / Math.max(zeroThreshold, this.#local.error + other.error);
    const share = vivaldiCe * weight;
    const error = Math.min(errorMax, share * relativeError + this.#local.error * (1 - share));
    this.#local = { ...this.#local, error };
    this.#local = this.#applyForce(vivaldiCc * weight * (seconds - distance), other);
  }

  #adjust(other: Coordinate, seconds: number): void {
    this.#adjustments[this.#adjustmentIndex] = seconds - rawDistance(this.#local, other);
    this.#adjustmentIndex = (this.#adjustmentIndex + 1) % adjustmentWindow;
    const sum = this.#adjustments.reduce((total, sample) => total + sample, 0);
    this.#local = { ...this.#local, adjustment: sum / (2 * adjustmentWindow) };
  }

  /** Moves the coordinate away from `other`, or towards it if the force is negative. */
  #applyForce(force: number, other: Coordinate): Coordinate {
    const own = this.#local;
    const apart = difference(own.vec, other.vec);
    const length = magnitude(apart);
    const unit = length > zeroThreshold ? apart.map((c) => c / length) : this.#randomDirection();
    const vec = own.vec.map((component, i) => component + (unit[i] ?? 0) * force);
    const raised = ((own.height + other.height) * force) / length + own.height;
    const height = length > zeroThreshold ? Math.max(heightMin, raised) : own.height;
    return { ...own, vec, height };
  }

  #randomDirection(): readonly number[] {
    const vec = origin.vec.map(() => randomFraction(this.#random) - 0.5);
    const length = magnitude(vec);
    return length > zeroThreshold
      ? vec.map((c) => c / length)
      : vec.map((_, i) => (i === 0 ? 1 : 0));
  }
}

/**
 * Nodes send their coordinate in the ack to a ping. This is the version byte at the start of that
 * payload.
 */
const pingVersion = 1;

/** Caches the coordinates received in ping acks, to estimate round-trip times between nodes. */
export class CoordinateCache {
  readonly #coordinates: Coordinates;
  readonly #others = new Map<string, Coordinate>();
  #payload: Uint8Array | undefined;

  constructor(random: SwimRandom) {
    this.#coordinates = new Coordinates(random);
  }

  get own(): Coordinate {
    return this.#coordinates.own;
  }

  /** This node's encoded coordinate, sent in ping acks. */
  get payload(): Uint8Array {
    this.#payload ??= concatBytes(
      Uint8Array.of(pingVersion),
      encode(coordinateRecord, this.#coordinates.own),
    );
    return this.#payload;
  }

  /** Records a ping's round-trip time and the coordinate in its ack payload. */
  recordPing(node: string, roundTripMs: number, payload: Uint8Array): void {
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

  /**
   * Returns a node's coordinate, or undefined if it has not been pinged yet. Pass null for this
   * node.
   */
  coordinateOf(node: string | null): Coordinate | undefined {
    return node === null ? this.own : this.#others.get(node);
  }

  /** Estimates the round-trip time. Returns undefined if either coordinate is unknown. */
  roundTripMs(a: string | null, b: string | null): number | undefined {
    const from = this.coordinateOf(a);
    const to = this.coordinateOf(b);
    return from === undefined || to === undefined ? undefined : distanceMs(from, to);
  }
}
