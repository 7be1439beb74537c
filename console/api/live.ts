import { type Signal, useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { OutputOf, Route } from '../../src/client/client.ts';
import type { Arguments } from '../../src/client/request-builder.ts';
import { type ApiError, isSignedOut, request, toApiError } from './api.ts';

/** Something that is read again and again while somebody looks. */
export interface Live<Data> {
  /** The last that came, also while the connection is lost; null before the first, and when it is gone. */
  readonly data: Signal<Data | null>;
  /** Why the last reading failed; null: it did not. */
  readonly error: Signal<ApiError | null>;
  /** Reads now, e.g. after a change. */
  refresh(): void;
}

const everyMs = 2000;
/** Reading never takes more than a quarter of the time, however large a list is. */
const pauseFactor = 3;

/**
 * Reads with `load` when `key` is new and then every two seconds while the page is visible.
 * A new key forgets what the old one brought.
 */
export function useLive<Data>(
  key: string,
  load: (abort: AbortSignal) => Promise<Data>,
  intervalMs: number = everyMs,
): Live<Data> {
  const data = useSignal<Data | null>(null);
  const error = useSignal<ApiError | null>(null);
  const wish = useSignal(0);
  const round = wish.value;

  useEffect(() => {
    data.value = null;
    error.value = null;
  }, [key]);

  useEffect(() => {
    const life = new AbortController();
    let timer: number | undefined;
    const read = async () => {
      const startedMs = performance.now();
      try {
        const answer = await load(life.signal);
        if (life.signal.aborted) return;
        data.value = answer;
        error.value = null;
      } catch (problem) {
        if (life.signal.aborted) return;
        error.value = toApiError(problem);
        // What is gone has no state any more, and nothing that could be done with it.
        if (error.value.code === 'NOT_FOUND') data.value = null;
        // Asking again would only fill the logs.
        if (['NOT_FOUND', 'PERMISSION_DENIED'].includes(error.value.code)) return;
      }
      const tookMs = performance.now() - startedMs;
      schedule(Math.max(intervalMs, pauseFactor * tookMs));
    };
    const schedule = (delayMs: number) => {
      if (document.hidden || isSignedOut.value) return;
      timer = window.setTimeout(() => void read(), delayMs);
    };
    const onVisible = () => {
      window.clearTimeout(timer);
      schedule(0);
    };
    document.addEventListener('visibilitychange', onVisible);
    void read();
    return () => {
      life.abort();
      window.clearTimeout(timer);
      document.removeEventListener('visibilitychange', onVisible);
    };
  }, [key, round, intervalMs]);

  return {
    data,
    error,
    refresh: () => {
      wish.value += 1;
    },
  };
}

/** The same for what one verb of the API gives. */
export function useEndpoint<Where extends Route>(
  at: Where,
  input?: Arguments<Where>[0],
  intervalMs?: number,
): Live<OutputOf<Where>> {
  const key = `${at} ${JSON.stringify(input)}`;
  return useLive(key, (signal) => request(at, input, { signal }), intervalMs);
}
