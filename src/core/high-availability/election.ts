/**
 * Competes for the leader lease, renews it, and opens and closes the controller accordingly.
 *
 * States: following (no lease) and leading. A leader whose renewals fail first stops acknowledging
 * heartbeats (`holdsLease`), and resigns if the lease is not confirmed soon afterwards.
 *
 * A renewal starts on schedule even if earlier ones are still pending. A lost request therefore
 * delays nothing, and a slow response still counts.
 *
 * Invariant: `holdsLease` counts from when a request was sent, so the lease expires here before
 * the storage engine gives it to another controller.
 */
import { type MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { LeaderLease } from '../../platform/store/ports.ts';

const campaignIntervalMs = 200;
/** Delay after a failed renewal. */
const retryMs = 100;
const renewalsPerLease = 4;

export interface ElectionDeps {
  readonly nodeId: string;
  readonly lease: LeaderLease;
  readonly leaseMs: number;
  readonly clock: Clock;
  readonly log: Log;
  /** False while this controller cannot lead, or knows that another one is the leader. */
  mayCampaign(): boolean;
  /** Repairs the cause of a failed attempt to acquire the lease, if it can. */
  repair?(error: unknown): Promise<void>;
  /** Opens the controller. If this rejects, the node resigns. */
  lead(epoch: number): Promise<void>;
  /** Closes the controller. Never overlaps with `lead`. */
  stepDown(): Promise<void>;
}

interface Term {
  readonly leaseMs: number;
  /** When the lease expires, on the monotonic clock. */
  validUntilMs: number;
  opening: Promise<void>;
  ending: Promise<void> | null;
  isLost?: boolean;
}

export class Election {
  #deps: ElectionDeps;
  #loop: Repeater | null = null;
  #term: Term | null = null;
  #waitUntilMs = 0;
  #successor: { readonly id: string; untilMs: number } | null = null;
  #lastHeldMs = Number.NEGATIVE_INFINITY;
  #isStopping = false;
  #failure: MusterError | null = null;

  constructor(deps: ElectionDeps) {
    this.#deps = deps;
  }

  /** Applies from the next term. */
  setLease(leaseMs: number): void {
    this.#deps = { ...this.#deps, leaseMs };
  }

  /** Whether the current term began before `setLease` raised the duration. */
  get isLeaseShort(): boolean {
    return this.#term !== null && this.#term.leaseMs < this.#deps.leaseMs;
  }

  /** When this controller last renewed the lease, on the monotonic clock. */
  get lastHeldMs(): number {
    return this.#lastHeldMs;
  }

  /** Whether this controller holds an unexpired leader lease, so that no other can be the leader. */
  get holdsLease(): boolean {
    return this.#term !== null && this.#deps.clock.now() < this.#term.validUntilMs;
  }

  /** Why this controller last failed to become the leader, or null. */
  get failure(): MusterError | null {
    return this.#failure;
  }

  /** The controller to which this one is transferring the leadership, or null. */
  get successorId(): string | null {
    const successor = this.#successor;
    return successor && this.#deps.clock.now() < successor.untilMs ? successor.id : null;
  }

  start(): void {
    const { clock, log } = this.#deps;
    this.#loop ??= repeat(
      clock,
      () => (this.#term ? this.#keep(this.#term) : this.#campaign()),
      (error) => {
        const failure = toMusterError(error);
        const { code, message: problem, details, suggestion } = failure;
        // UNAVAILABLE is normal while the storage engine elects its own leader.
        const isNew = code !== 'UNAVAILABLE' && problem !== this.#failure?.message;
        log[isNew ? 'error' : 'debug']('could not acquire the leader lease', {
          problem,
          details,
          suggestion,
        });
        if (isNew) this.#failure = failure;
        return campaignIntervalMs;
      },
    );
  }

  /**
   * Takes over a lease that the caller acquired for a controller that is already open.
   * @param sentMs When the caller requested the lease.
   */
  startLeading(sentMs: number): void {
    this.#term = newTerm(sentMs, this.#deps.leaseMs);
    this.start();
  }

  /** Sets how long this controller waits before it next competes for the lease. */
  campaignAfter(delayMs: number): void {
    this.#waitUntilMs = this.#deps.clock.now() + delayMs;
    if (this.#term === null) this.#loop?.wake();
  }

  /** Closes the controller and frees the lease. Never rejects. */
  async resign(): Promise<void> {
    if (this.#term) await this.#end(this.#term, false);
  }

  /**
   * Resigns, and leaves the lease to the successor for one lease duration. That period starts when the lease
   * is free, because closing the controller can take longer than the period itself. Never rejects.
   * @param successorId This controller's own id reopens the controller in a new term.
   * @param isUrgent Frees the lease before the controller has closed, which may never happen on a hung disk.
   */
  async resignFor(successorId: string, isUrgent = false): Promise<void> {
    const successor = { id: successorId, untilMs: Number.POSITIVE_INFINITY };
    this.#successor = successor;
    if (isUrgent && this.#term) void this.#end(this.#term, true);
    else await this.resign();
    successor.untilMs = this.#deps.clock.now() + this.#deps.leaseMs;
  }

  /** Ends a transfer early, because another controller has become the leader. */
  endTransfer(): void {
    this.#successor = null;
  }

  /** Resigns, and stops competing. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.resign();
    await this.#loop?.stop();
  }

  /** Stops renewing the lease but leaves the controller open, for a return to a single controller. */
  async abandon(): Promise<void> {
    this.#isStopping = true;
    this.#term = null;
    await this.#loop?.stop();
  }

  #isRunning(): boolean {
    return !this.#isStopping;
  }

  async #campaign(): Promise<number> {
    const { clock, log, lease, leaseMs, nodeId, mayCampaign, lead } = this.#deps;
    const sentMs = clock.now();
    const isWaiting = sentMs < this.#waitUntilMs || (this.successorId ?? nodeId) !== nodeId;
    if (!this.#isRunning() || isWaiting || !mayCampaign()) return campaignIntervalMs;
    const epoch = await lease.acquire(nodeId, leaseMs).catch(async (error: unknown) => {
      await this.#deps.repair?.(error);
      throw error;
    });
    if (epoch === null) return campaignIntervalMs;
    if (!this.#isRunning()) return await lease.release().then(() => campaignIntervalMs);
    log.info('this controller is now the leader', { epoch, leaseMs });
    this.endTransfer();
    const term = newTerm(sentMs, leaseMs);
    this.#term = term;
    this.#failure = null;
    // Renewals continue while the controller opens, which takes seconds with a long queue.
    term.opening = lead(epoch).catch((error: unknown) => {
      this.#failure = toMusterError(error);
      const { message: problem, details } = this.#failure;
      log.error('the controller failed to start after its election', { problem, details });
      this.campaignAfter(2 * leaseMs);
      void this.#end(term, false);
    });
    return 0;
  }

  /** Starts a renewal, and waits for it until the next one is due. */
  async #keep(term: Term): Promise<number> {
    const { clock } = this.#deps;
    if (term.isLost) {
      await term.ending;
      return campaignIntervalMs;
    }
    const intervalMs = term.leaseMs / renewalsPerLease;
    const dueMs = clock.now() + intervalMs;
    const { promise, resolve } = Promise.withResolvers<boolean | null>();
    const cancel = clock.after(intervalMs, () => resolve(null));
    void this.#renew(term).then(resolve);
    const isRenewed = await promise.finally(cancel);
    return isRenewed === false ? retryMs : Math.max(0, dueMs - clock.now());
  }

  /** Resolves with whether the lease was renewed. Never rejects. */
  async #renew(term: Term): Promise<boolean> {
    const { clock, log, lease } = this.#deps;
    const { leaseMs } = term;
    const sentMs = clock.now();
    const isHeld = await lease.renew().catch(() => null);
    if (term !== this.#term || term.isLost) return false;
    if (isHeld) {
      const lateMs = Math.round(clock.now() - term.validUntilMs);
      if (lateMs > 0 && term.ending === null)
        log.warn('the leader lease was renewed late', { lateMs });
      this.#lastHeldMs = Math.max(this.#lastHeldMs, sentMs);
      term.validUntilMs = Math.max(term.validUntilMs, sentMs + leaseMs);
      return true;
    }
    // Keep trying for one more lease duration, because a late renewal that succeeds proves that the
    // lease never expired.
    if (isHeld === null && clock.now() < term.validUntilMs + leaseMs) return false;
    if (term.ending === null) log.warn('this controller lost the leader lease', {});
    void this.#end(term, true);
    return false;
  }

  /** Closes the controller and releases the lease. Never rejects. */
  async #end(term: Term, isLost: boolean): Promise<void> {
    const { lease, log, stepDown } = this.#deps;
    // If the request fails, the lease expires instead.
    const release = () => {
      term.isLost = true;
      term.validUntilMs = 0;
      return lease.release().catch(() => {});
    };
    // Release a lost lease first. That fails the pending commits, so that `stepDown` does not wait for
    // them.
    const released = isLost ? release() : undefined;
    term.ending ??= (async () => {
      await term.opening;
      await stepDown().catch((error: unknown) => {
        log.error('the controller failed to step down', { problem: toMusterError(error).message });
      });
      await (released ?? release());
      this.#term = null;
    })();
    await term.ending;
  }
}

function newTerm(startMs: number, leaseMs: number): Term {
  return {
    leaseMs,
    validUntilMs: startMs + leaseMs,
    opening: Promise.resolve(),
    ending: null,
  };
}
