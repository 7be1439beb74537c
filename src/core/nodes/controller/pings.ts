/** Measures the round-trip time of the control links. */

import type { Clock } from '../../../lib/ports/clock.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { NodeDirectory } from './directory.ts';

const intervalMs = 30_000;
/** Replaces `intervalMs` while a policy depends on the results. */
const frequentIntervalMs = 5000;

/** Pings the connected nodes, and passes the results to the node directory. */
export class Pings {
  readonly #nodeDirectory: NodeDirectory;
  readonly #links: Links;
  readonly #clock: Clock;
  /** A node has at most one ping in flight. */
  readonly #pending = new Map<string, Promise<number | null>>();
  #cancelTimer: (() => void) | null = null;
  #intervalMs = intervalMs;
  readonly #onPinged: (nodeId: string) => void;

  /** @param onPinged Called after each ping that a node has acknowledged. */
  constructor(
    deps: { readonly nodeDirectory: NodeDirectory; readonly links: Links },
    clock: Clock,
    onPinged: (nodeId: string) => void,
  ) {
    this.#nodeDirectory = deps.nodeDirectory;
    this.#links = deps.links;
    this.#clock = clock;
    this.#onPinged = onPinged;
  }

  start(): void {
    this.#repeat();
  }

  stop(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  setFrequent(isFrequent: boolean): void {
    const wantedMs = isFrequent ? frequentIntervalMs : intervalMs;
    if (wantedMs === this.#intervalMs) return;
    this.#intervalMs = wantedMs;
    if (this.#cancelTimer === null) return;
    this.stop();
    this.start();
  }

  /** Pings a node that has just registered, so that it need not wait for the next round. */
  onRegister(nodeId: string): void {
    if (this.#cancelTimer !== null) queueMicrotask(() => void this.ping(nodeId));
  }

  /** Resolves when every connected node has responded or timed out. Never rejects. */
  async pingAll(): Promise<void> {
    await Promise.all(this.#links.nodeIds.map((nodeId) => this.ping(nodeId)));
  }

  #repeat(): void {
    this.#cancelTimer = this.#clock.after(this.#intervalMs, () => this.#repeat());
    void this.pingAll();
  }

  /** Resolves with the round-trip time in milliseconds, or null if the node did not respond. */
  ping(nodeId: string): Promise<number | null> {
    const pending =
      this.#pending.get(nodeId) ??
      this.#measure(nodeId).finally(() => this.#pending.delete(nodeId));
    this.#pending.set(nodeId, pending);
    return pending;
  }

  async #measure(nodeId: string): Promise<number | null> {
    const links = this.#links;
    const session = links.get(nodeId);
    if (!session) return null;
    const sentMs = this.#clock.now();
    const roundTripMs = await links.request(nodeId, 'ping_request', {}).then(
      () => this.#clock.now() - sentMs,
      () => null,
    );
    // Do not count the ping as lost if its link has closed, for example because the daemon restarted.
    if (links.get(nodeId) !== session) return null;
    this.#nodeDirectory.recordPing(nodeId, roundTripMs);
    if (roundTripMs !== null) this.#onPinged(nodeId);
    return roundTripMs;
  }
}
