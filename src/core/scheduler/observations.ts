/** What the controller observes about a node: the quality of its control link, and its lost attempts. */
import type { SignedState } from './signed-state.ts';

/** Statistics of the most recent pings on a node's control link. */
export interface LinkQuality {
  /** The median round-trip time. Absent if no ping was acknowledged. */
  readonly latencyMs?: number;
  /** The standard deviation of the round-trip time. Absent if no ping was acknowledged. */
  readonly jitterMs?: number;
  /** The percentage of pings that were not acknowledged in time. */
  readonly lossPercent: number;
}

/** Number of pings that the statistics cover. Hypercore also uses ten samples. */
const pingsKept = 10;
const reliabilityHalfLifeMs = 3_600_000;
/** Added to the number of attempts, so that one lost attempt does not disqualify a new node. */
const smoothingAttempts = 9;

/** A wrong result can go unnoticed, so it counts as this many lost attempts. */
const wrongResultWeight = 5;

const rounded = (value: number) => Math.round(value * 1000) / 1000;

/** The observations of one node. They are kept in memory, so a new controller starts without any. */
export class NodeObservations {
  /** Null until the node has been pinged. */
  link: LinkQuality | null = null;
  /** Null until the node has sent a valid one, and after an invalid or missing one. */
  signedState: SignedState | null = null;
  #roundTripsMs: readonly (number | null)[] = [];
  /** From 0 to 1: one minus the share of recent attempts that were lost. */
  reliability = 1;
  #endedAttempts = 0;
  #lostAttempts = 0;
  #decayedAtMs: number;

  constructor(nowMs: number) {
    this.#decayedAtMs = nowMs;
  }

  /** @param roundTripMs Null if the ping was not acknowledged. */
  recordPing(roundTripMs: number | null): void {
    const all = [...this.#roundTripsMs, roundTripMs].slice(-pingsKept);
    this.#roundTripsMs = all;
    const times = all.filter((ms) => ms !== null).toSorted((a, b) => a - b);
    const median = times[Math.floor((times.length - 1) / 2)];
    const mean = times.reduce((sum, ms) => sum + ms, 0) / times.length;
    const variance = times.reduce((sum, ms) => sum + (ms - mean) ** 2, 0) / times.length;
    this.link = {
      ...(median !== undefined && {
        latencyMs: rounded(median),
        jitterMs: rounded(Math.sqrt(variance)),
      }),
      lossPercent: rounded(100 * (1 - times.length / all.length)),
    };
  }

  /**
   * Counts an ended attempt. A task's own failure is not a lost attempt. Only a lost attempt changes
   * `reliability` before the next `decay`.
   */
  recordAttempt(isLost: boolean): void {
    this.#endedAttempts += 1;
    if (!isLost) return;
    this.#lostAttempts += 1;
    this.#updateReliability();
  }

  /** Counts a result that other nodes have outvoted. Its attempt has been counted already. */
  recordWrongResult(): void {
    this.#endedAttempts += wrongResultWeight - 1;
    this.#lostAttempts += wrongResultWeight;
    this.#updateReliability();
  }

  /** Reduces the weight of the attempts that have been counted so far. */
  decay(nowMs: number): void {
    const factor = 0.5 ** ((nowMs - this.#decayedAtMs) / reliabilityHalfLifeMs);
    this.#decayedAtMs = nowMs;
    this.#endedAttempts *= factor;
    this.#lostAttempts *= factor;
    this.#updateReliability();
  }

  #updateReliability(): void {
    this.reliability = rounded(1 - this.#lostAttempts / (this.#endedAttempts + smoothingAttempts));
  }
}
