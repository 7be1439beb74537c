import { setTimeout as delay } from 'node:timers/promises';
import { MusterError } from '../lib/errors.ts';

/** How a stream is taken up again. */
export interface ReconnectOptions {
  readonly signal?: AbortSignal;
  /** A connection that cannot be had for this long ends it with the error; default 10 minutes. */
  readonly giveUpMs?: number;
  /** Told of every cut; the connection is then tried again. */
  readonly onCut?: (error: MusterError) => void;
}

const giveUpMsDefault = 600_000;
const firstPauseMs = 100;
const longestPauseMs = 5000;

/** Is this worth another try? What the server refuses for a reason is not. */
function isCut(error: unknown): error is MusterError {
  return (
    error instanceof MusterError &&
    (error.code === 'UNAVAILABLE' ||
      error.code === 'TIMEOUT' ||
      error.code === 'RESOURCE_EXHAUSTED')
  );
}

/**
 * Reads a stream over as many connections as it takes, without end: who has had the last event returns.
 * @param read opens a connection and reads what comes, from where the last one broke
 */
export async function* reconnecting<Event>(
  read: () => AsyncGenerator<Event>,
  what: string,
  options: ReconnectOptions,
): AsyncGenerator<Event, never> {
  let failures = 0;
  let cutAt = 0;
  for (;;) {
    try {
      for await (const event of read()) {
        failures = 0;
        yield event;
      }
      throw new MusterError('UNAVAILABLE', 'the connection was cut', { details: what });
    } catch (error) {
      if (!isCut(error)) throw error;
      if (failures === 0) cutAt = performance.now();
      if (performance.now() - cutAt > (options.giveUpMs ?? giveUpMsDefault)) throw error;
      options.onCut?.(error);
    }
    const pauseMs = Math.min(firstPauseMs * 2 ** failures++, longestPauseMs);
    await delay(pauseMs * (0.5 + Math.random() / 2), undefined, signalOption(options));
  }
}

/** The answer to one question, which is asked again while the node restarts. */
export async function patiently<Answer>(
  ask: () => Promise<Answer>,
  what: string,
  leftMs: number,
): Promise<Answer> {
  const read = async function* () {
    yield await ask();
  };
  const giveUpMs = Math.min(leftMs, giveUpMsDefault);
  return (await reconnecting(read, what, { giveUpMs }).next()).value;
}

/** The signal as an option that may be absent. */
export function signalOption({ signal }: ReconnectOptions): { signal?: AbortSignal } {
  return signal === undefined ? {} : { signal };
}
