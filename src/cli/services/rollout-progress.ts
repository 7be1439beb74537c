/** Chooses the progress lines that are printed while a service is being deployed. */
import type { ServiceView } from '../../apps/services/api.ts';

/** Minimum interval between reasons that differ only in their numbers, such as download progress. */
const repeatMs = 10_000;

/** Reasons that last less than this, such as a port that is not open yet, are part of a normal start. */
const settleMs = 2000;

/** Prints the ready count only when it changes, and each lasting reason once. */
export class RolloutProgress {
  #count = '';
  /** The current reason without its numbers, and when it first appeared. */
  #current = { key: '', sinceMs: 0 };
  /** When each reason was last printed and its text, keyed by the text without its numbers. */
  readonly #printed = new Map<string, { readonly atMs: number; readonly reason: string }>();

  /** Returns the lines to print for the service's latest state. */
  lines(
    { name, ready, replicas, reason }: Pick<ServiceView, 'name' | 'ready' | 'replicas' | 'reason'>,
    nowMs: number,
  ): readonly string[] {
    const count = `${ready} of ${replicas} ready`;
    const lines = count === this.#count ? [] : [count];
    this.#count = count;
    if (reason !== null && this.#isNew(reason, nowMs)) lines.push(reason);
    return lines.map((line) => `${name}: ${line}`);
  }

  #isNew(reason: string, nowMs: number): boolean {
    const key = reason.replaceAll(/[\d.]+( ?[KMGT]?i?B)?/g, '');
    if (key !== this.#current.key) this.#current = { key, sinceMs: nowMs };
    if (nowMs - this.#current.sinceMs < settleMs) return false;
    const last = this.#printed.get(key);
    if (last && (last.reason === reason || nowMs - last.atMs < repeatMs)) return false;
    this.#printed.set(key, { atMs: nowMs, reason });
    return true;
  }
}
