/** Delivers notifications to channels, with batching, rate limiting and retries. */
import { backoffMs } from '../../../lib/backoff.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { printable } from '../../../lib/printable.ts';
import { TokenBucket } from '../../../lib/rate-limit.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
import { observabilityLimits } from '../../limits.ts';
import type { AlertChannelView } from '../api.ts';
import type { AlertMessage } from '../model/alert.ts';
import type { AlertChannel } from '../ports.ts';

/** The first retry delay. It doubles with each failure, up to `longestRetryMs`. */
const firstRetryMs = 5000;
const longestRetryMs = 15 * 60_000;
const problemLengthMax = 300;
/**
 * The rate limit allows a burst of 20 messages, and then one batched message per minute, because
 * notification services block senders that flood them.
 */
const burstSize = 20;
const messagesPerSecond = 1 / 60;

/** A channel's health and counters, shared by all senders that use the channel. */
interface ChannelRecord {
  lastSentAt: number | null;
  lastFailedAt: number | null;
  problem: string | null;
  readonly counts: { sent: number; failed: number; given_up: number };
  /** One function per sender, which returns the sender's number of undelivered items. */
  readonly waiting: Set<() => number>;
}

const records = new WeakMap<AlertChannel, ChannelRecord>();

function recordOf(channel: AlertChannel): ChannelRecord {
  const known = records.get(channel) ?? {
    lastSentAt: channel.lastSentAt ?? null,
    lastFailedAt: null,
    problem: null,
    waiting: new Set(),
    counts: { sent: 0, failed: 0, given_up: 0 },
  };
  records.set(channel, known);
  return known;
}

/** Returns the delivery status of a channel. Failures count only since this controller became the leader. */
export function channelStatus(channel: AlertChannel): Omit<AlertChannelView, 'kind'> {
  const { lastSentAt, lastFailedAt, problem, waiting } = recordOf(channel);
  const isTried = lastSentAt !== null || lastFailedAt !== null;
  const state = problem === null ? 'ok' : 'failing';
  return {
    name: channel.name,
    target: channel.target,
    state: isTried ? state : 'unused',
    waiting: [...waiting].reduce((sum, count) => sum + count(), 0),
    last_sent_at: isoTimeOrNull(lastSentAt),
    last_failed_at: isoTimeOrNull(lastFailedAt),
    error: problem,
  };
}

export interface ChannelSenderDeps<Item> {
  readonly channel: AlertChannel;
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the items that still need delivery through this channel, oldest first. */
  undelivered(): readonly Item[];
  /** Records that the items were delivered, or that retries are exhausted. Resolves when stored. */
  recordDelivery(items: readonly Item[], isGivenUp: boolean): Promise<void>;
  messageOf(items: readonly Item[]): AlertMessage;
}

/**
 * Sends undelivered items to one channel, one message at a time, and retries with exponential
 * backoff.
 */
export class ChannelSender<Item> {
  readonly #deps: ChannelSenderDeps<Item>;
  readonly #abortController = new AbortController();
  #running: Promise<void> | null = null;
  #cancelRetry: (() => void) | null = null;
  #failures = 0;
  readonly #rateLimit: TokenBucket;
  readonly #record: ChannelRecord;
  readonly #waiting = () => this.#deps.undelivered().length;

  constructor(deps: ChannelSenderDeps<Item>) {
    this.#deps = deps;
    this.#rateLimit = new TokenBucket(messagesPerSecond, burstSize, deps.clock.now());
    this.#record = recordOf(deps.channel);
    this.#record.waiting.add(this.#waiting);
  }

  get counts(): Readonly<ChannelRecord['counts']> {
    return this.#record.counts;
  }

  get name(): string {
    return this.#deps.channel.name;
  }

  /**
   * Starts sending undelivered items, unless the sender is waiting for a retry or the rate limit.
   */
  wake(): void {
    if (this.#cancelRetry !== null || this.#abortController.signal.aborted) return;
    this.#running ??= this.#run().finally(() => {
      this.#running = null;
    });
  }

  /** Aborts the message in flight and waits for it to settle. Idempotent. */
  async stop(): Promise<void> {
    this.#abortController.abort();
    this.#cancelRetry?.();
    this.#record.waiting.delete(this.#waiting);
    await this.#running;
  }

  /** Sends a message immediately, bypassing the queue. Rejects with the channel's error. */
  async sendNow(message: AlertMessage): Promise<void> {
    try {
      await this.#deps.channel.send(message, this.#abortController.signal);
    } catch (error) {
      this.#failed(error);
      throw error;
    }
    this.#sent();
    await this.#deps.channel.recordSent?.(this.#deps.clock.wallNow());
  }

  async #run(): Promise<void> {
    const { clock, undelivered: owed, recordDelivery, messageOf } = this.#deps;
    while (!this.#abortController.signal.aborted) {
      const alerts = owed().slice(0, observabilityLimits.alertsPerMessageMax);
      if (alerts.length === 0) return;
      try {
        await this.sendNow(messageOf(alerts));
        await recordDelivery(alerts, false);
      } catch {
        return await this.#afterFailure(alerts);
      }
      const waitMs = this.#rateLimit.spend(clock.now(), 1);
      if (waitMs > 0) return this.#wakeAfter(waitMs);
    }
  }

  #sent(): void {
    this.#failures = 0;
    this.#record.problem = null;
    this.#record.lastSentAt = this.#deps.clock.wallNow();
    this.#record.counts.sent += 1;
  }

  #failed(error: unknown): void {
    if (this.#abortController.signal.aborted) return;
    const { channel, clock, log } = this.#deps;
    const { message, details = '' } = toMusterError(error);
    const problem = printable(`${message}: ${details}`).slice(0, problemLengthMax);
    this.#record.problem = problem;
    this.#record.lastFailedAt = clock.wallNow();
    this.#record.counts.failed += 1;
    log.warn('alert delivery failed', { channel: channel.name, problem });
  }

  async #afterFailure(alerts: readonly Item[]): Promise<void> {
    if (this.#abortController.signal.aborted) return;
    const { channel, log, recordDelivery } = this.#deps;
    this.#failures += 1;
    if (this.#failures >= observabilityLimits.alertDeliveryAttemptsMax) {
      this.#failures = 0;
      this.#record.counts.given_up += alerts.length;
      log.error('alert delivery failed; retries exhausted', { channel: channel.name });
      await recordDelivery(alerts, true);
    }
    this.#wakeAfter(
      backoffMs({ firstMs: firstRetryMs, maxMs: longestRetryMs }, this.#failures - 1),
    );
  }

  #wakeAfter(delayMs: number): void {
    if (this.#abortController.signal.aborted) return;
    this.#cancelRetry = this.#deps.clock.after(delayMs, () => {
      this.#cancelRetry = null;
      this.wake();
    });
  }
}

/** One sender for each channel of a list that can change. */
export class ChannelSenders<Item> {
  readonly #create: (channel: AlertChannel) => ChannelSender<Item>;
  readonly #senders = new Map<AlertChannel, ChannelSender<Item>>();
  /** Settles when the senders of removed channels have stopped. */
  #removals: Promise<unknown> = Promise.resolve();
  #isStopped = false;

  constructor(create: (channel: AlertChannel) => ChannelSender<Item>) {
    this.#create = create;
  }

  get all(): readonly ChannelSender<Item>[] {
    return [...this.#senders.values()];
  }

  /** Creates the senders of new channels, and stops those of removed channels. */
  update(channels: readonly AlertChannel[]): void {
    if (this.#isStopped) return;
    for (const [channel, sender] of this.#senders) {
      if (channels.includes(channel)) continue;
      this.#senders.delete(channel);
      this.#removals = Promise.allSettled([this.#removals, sender.stop()]);
    }
    for (const channel of channels)
      if (!this.#senders.has(channel)) this.#senders.set(channel, this.#create(channel));
  }

  wake(): void {
    for (const sender of this.#senders.values()) sender.wake();
  }

  async stop(): Promise<void> {
    this.update([]);
    this.#isStopped = true;
    await this.#removals;
  }
}
