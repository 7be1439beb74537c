/** Hooks that poll the API while the page is visible. */
import { type Signal, useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { OutputOf, Route } from '../../src/client/client.ts';
import type { Arguments } from '../../src/client/request-builder.ts';
import type { ExactInput } from '../model/exact-input.ts';
import { type ApiError, forwardRequest, isSignedOut, toApiError } from './api.ts';

/** The state of a polled resource. */
export interface Live<Data> {
  /**
   * The latest response, retained while disconnected. Null before the first response and after
   * NOT_FOUND.
   */
  readonly data: Signal<Data | null>;
  /** Error of the last poll; null if it succeeded. */
  readonly error: Signal<ApiError | null>;
  /** Polls immediately, for example after a mutation. */
  refresh(): void;
}

const defaultIntervalMs = 2000;
/**
 * The pause between polls is at least this multiple of the last poll's duration, so that polling
 * takes at most a quarter of the time.
 */
const pauseFactor = 3;
/** Limits that pause, because a poll that waited for a new leader does not indicate load. */
const pauseMsMax = 5000;

/**
 * Calls `load` immediately and then every `intervalMs` (default: 2 s) while the page is visible.
 * Changing `key` discards the previous data.
 */
export function useLive<Data>(
  key: string,
  load: (abort: AbortSignal) => Promise<Data>,
  intervalMs: number = defaultIntervalMs,
): Live<Data> {
  const data = useSignal<Data | null>(null);
  const error = useSignal<ApiError | null>(null);
  const refreshCount = useSignal(0);
  const round = refreshCount.value;

  useEffect(() => {
    data.value = null;
    error.value = null;
  }, [key]);

  useEffect(() => {
    const abortController = new AbortController();
    let timer: number | undefined;
    const poll = async () => {
      const startedMs = performance.now();
      try {
        const response = await load(abortController.signal);
        if (abortController.signal.aborted) return;
        data.value = response;
        error.value = null;
      } catch (thrown) {
        if (abortController.signal.aborted) return;
        error.value = toApiError(thrown);
        // Drop the data of a deleted resource, so that the page offers no actions on it.
        if (error.value.code === 'NOT_FOUND') data.value = null;
        // These errors are permanent, so stop polling.
        if (['NOT_FOUND', 'PERMISSION_DENIED'].includes(error.value.code)) return;
      }
      const tookMs = performance.now() - startedMs;
      schedule(Math.max(intervalMs, Math.min(pauseFactor * tookMs, pauseMsMax)));
    };
    const schedule = (delayMs: number) => {
      if (document.hidden || isSignedOut.value) return;
      timer = window.setTimeout(() => void poll(), delayMs);
    };
    const onVisible = () => {
      window.clearTimeout(timer);
      schedule(0);
    };
    document.addEventListener('visibilitychange', onVisible);
    void poll();
    return () => {
      abortController.abort();
      window.clearTimeout(timer);
      document.removeEventListener('visibilitychange', onVisible);
    };
  }, [key, round, intervalMs]);

  return {
    data,
    error,
    refresh: () => {
      refreshCount.value += 1;
    },
  };
}

/** Polls one API endpoint. See `useLive`. */
export function useEndpoint<R extends Route, Given extends Arguments<R>[0]>(
  route: R,
  input?: ExactInput<R, Given>,
  intervalMs?: number,
): Live<OutputOf<R>> {
  const key = `${route} ${JSON.stringify(input)}`;
  return useLive(key, (signal) => forwardRequest(route, input, { signal }), intervalMs);
}
