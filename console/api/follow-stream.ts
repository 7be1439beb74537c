/** Subscribes to server-sent event streams, such as task logs, and reconnects after failures. */

import type { FailureEventView, LogEventView, StateEventView } from '../../src/client/client.ts';
import { type ApiError, probeStreamError, toApiError } from './api.ts';
import { withProof } from './session-proof.ts';

const retryMs = 2000;
/** Permanent errors, which are not retried. */
const finalCodes: readonly string[] = ['NOT_FOUND', 'PERMISSION_DENIED', 'UNAUTHENTICATED'];

interface StreamFollower {
  /** Returns the stream's URL. Called each time the stream is opened. */
  url(abort: AbortSignal): string | Promise<string>;
  /**
   * Path of an ordinary request that fails for the same reasons as the stream. It is fetched after
   * a failure, because EventSource does not expose the error response.
   */
  readonly probe: string;
  listen(source: EventSource): void;
  /**
   * Called when the stream is interrupted and will be retried. `error` is null if the cause is
   * unknown.
   */
  onInterrupted(error: ApiError | null): void;
  /** Called on a permanent error. The stream is not retried. */
  onFailed(error: ApiError): void;
}

/**
 * Follows an event stream until it fails permanently. EventSource reconnects after network errors
 * but gives up after an HTTP error, such as when the node cannot reach the controller, so this
 * function retries those. Returns a function that unsubscribes.
 */
export function followStream(follower: StreamFollower): () => void {
  let source: EventSource | undefined;
  let timer: number | undefined;
  const abortController = new AbortController();
  const onRejected = (error: ApiError | null) => {
    if (abortController.signal.aborted) return;
    if (error !== null && finalCodes.includes(error.code)) return follower.onFailed(error);
    follower.onInterrupted(error);
    timer = window.setTimeout(() => void open(), retryMs);
  };
  const open = async () => {
    try {
      const address = await follower.url(abortController.signal);
      if (abortController.signal.aborted) return;
      const opened = new EventSource(withProof(address));
      source = opened;
      opened.addEventListener('error', () => {
        if (opened.readyState === EventSource.CLOSED)
          void probeStreamError(follower.probe).then(onRejected);
        else follower.onInterrupted(null);
      });
      follower.listen(opened);
    } catch (thrown) {
      onRejected(toApiError(thrown));
    }
  };
  void open();
  return () => {
    abortController.abort();
    source?.close();
    window.clearTimeout(timer);
  };
}

interface LogFollower {
  /** Called when the log restarts from the beginning. Earlier output must be discarded. */
  onReset(): void;
  onOutput(event: LogEventView, text: string): void;
  onState(event: StateEventView): void;
  /** Called when the task has ended and all of its output has been received. */
  onEnd(): void;
  /** Called when the connection is lost and is being re-established. */
  onInterrupted(): void;
  /** Called when the connection is established or restored. */
  onConnected(): void;
  /** Called when the log cannot be read. There will be no retry. */
  onFailed(problem: string): void;
}

/** Only this many bytes at the end of a log are streamed. The full log can be downloaded. */
const tailBytes = 1 << 20;

/**
 * Follows the output of a task, or of one of its attempts. After a network error the browser
 * resumes from the last event ID, so no output is repeated. After an HTTP error the log restarts
 * from the beginning. Returns a function that unsubscribes.
 */
export function followLog(
  taskId: string,
  range: { readonly attempt?: string; readonly tail_bytes?: string; readonly since?: string },
  follower: LogFollower,
): () => void {
  const query = new URLSearchParams({
    follow: 'true',
    tail_bytes: String(tailBytes),
    ...range,
  });
  const task = `/api/v1/tasks/${encodeURIComponent(taskId)}`;
  return followStream({
    url: () => `${task}/logs?${query}`,
    probe: `${task}/logs?tail_bytes=1`,
    listen: (source) => listen(source, follower),
    onInterrupted: () => follower.onInterrupted(),
    onFailed: ({ message }) => follower.onFailed(message),
  });
}

function listen(source: EventSource, follower: LogFollower): void {
  source.addEventListener('open', () => follower.onReset(), { once: true });
  source.addEventListener('open', () => follower.onConnected());
  source.addEventListener('log', ({ data }) => {
    // Event payloads follow the API schema.
    const event = JSON.parse(String(data)) as LogEventView;
    follower.onOutput(event, event.text ?? decodeBase64(event.base64 ?? ''));
  });
  source.addEventListener('state', ({ data }) => {
    // Event payloads follow the API schema.
    follower.onState(JSON.parse(String(data)) as StateEventView);
  });
  source.addEventListener('end', () => {
    source.close();
    follower.onEnd();
  });
  source.addEventListener('failure', ({ data }) => {
    source.close();
    // Event payloads follow the API schema.
    follower.onFailed((JSON.parse(String(data)) as FailureEventView).message);
  });
}

/** Decodes base64 as UTF-8. Invalid bytes become replacement characters. */
export function decodeBase64(base64: string): string {
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  return new TextDecoder().decode(bytes);
}
