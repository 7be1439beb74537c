/** Reconnects streams and retries requests with exponential backoff and jitter. */

import { setTimeout as delay } from 'node:timers/promises';
import { backoffMs, withJitter } from '../lib/backoff.ts';
import { MusterError } from '../lib/errors.ts';
import { failoverMsMax } from '../platform/http/model/failover.ts';
import { FailoverError } from './errors.ts';

/** Controls how a stream reconnects. */
export interface ReconnectOptions {
  readonly signal?: AbortSignal;
  /** Rethrow the last error after reconnecting has failed for this long. Defaults to 10 minutes. */
  readonly retryTimeoutMs?: number;
  /** Called after each connection failure, before the retry. */
  readonly onDisconnect?: (error: MusterError) => void;
}

const giveUpMsDefault = 600_000;
const firstPauseMs = 100;
const longestPauseMs = 5000;

/** Returns whether an error is transient. Deliberate rejections by the server are not retried. */
function isRetryable(error: unknown): error is MusterError {
  return (
    error instanceof MusterError &&
    (error.code === 'UNAVAILABLE' ||
      error.code === 'TIMEOUT' ||
      error.code === 'RESOURCE_EXHAUSTED')
  );
}

/**
 * Yields a stream's events and reconnects whenever it ends. The consumer must stop after the final
 * event.
 * @param read Opens a connection and reads from where the previous one stopped.
 */
export async function* reconnecting<Event>(
  read: () => AsyncGenerator<Event>,
  target: string,
  options: ReconnectOptions,
): AsyncGenerator<Event, never> {
  let failures = 0;
  let firstFailureMs = 0;
  for (;;) {
    try {
      for await (const event of read()) {
        failures = 0;
        yield event;
      }
      throw new MusterError('UNAVAILABLE', 'the connection was lost', { details: target });
    } catch (error) {
      if (!isRetryable(error)) throw error;
      if (failures === 0) firstFailureMs = performance.now();
      if (performance.now() - firstFailureMs > (options.retryTimeoutMs ?? giveUpMsDefault))
        throw error;
      options.onDisconnect?.(error);
    }
    const pauseMs = backoffMs({ firstMs: firstPauseMs, maxMs: longestPauseMs }, failures++);
    await delay(withJitter(pauseMs, Math.random()), undefined, signalOption(options));
  }
}

/** Retries a request on transient errors, such as a node restart, for at most `leftMs`. */
export async function retryWhileUnavailable<Result>(
  send: () => Promise<Result>,
  target: string,
  leftMs: number,
): Promise<Result> {
  const read = async function* () {
    yield await send();
  };
  const retryTimeoutMs = Math.min(leftMs, giveUpMsDefault);
  return (await reconnecting(read, target, { retryTimeoutMs }).next()).value;
}

const failoverPauseMs = 250;

/**
 * Repeats an idempotent request while it fails because of a failover. A node holds each attempt until
 * there is a leader. If none appears, the error is final, so the holds do not add up.
 * @param isLost Selects other errors, after which the request is repeated `lostRetriesMax` times.
 */
export async function retryDuringFailover<Result>(
  send: () => Promise<Result>,
  isLost: (error: unknown) => boolean = () => false,
  lostRetriesMax = 1,
): Promise<Result> {
  let endMs: number | undefined;
  for (let lostCount = 0; ;) {
    try {
      return await send();
    } catch (error) {
      if (error instanceof FailoverError) {
        endMs ??= performance.now() + failoverMsMax;
        if (performance.now() > endMs) throw error;
        await delay(failoverPauseMs);
      } else if (!isLost(error) || lostCount++ === lostRetriesMax) throw error;
    }
  }
}

/** Returns `{ signal }`, or an empty object if there is no signal. */
export function signalOption({ signal }: ReconnectOptions): { signal?: AbortSignal } {
  return signal === undefined ? {} : { signal };
}
