/**
 * The console's REST client. It also tracks whether the cluster is reachable and the user is signed
 * in.
 */

import { signal } from '@preact/signals';
import type { ErrorEnvelope, OutputOf, Route, SuccessEnvelope } from '../../src/client/client.ts';
import { type Arguments, buildApiRequest } from '../../src/client/request-builder.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { rateLimitedHeader, rateLimitPauseMs } from '../../src/platform/http/model/rate-limit.ts';
import type { ExactInput } from '../model/exact-input.ts';
import type { FormError } from '../model/task-form.ts';
import { fetchWithProof, onNewProof } from './session-proof.ts';

type ErrorFields = Omit<ErrorEnvelope, 'status' | 'timestamp' | 'request_id'>;

/** A failed request, with the code, message, details and suggestion of the API's error envelope. */
export class ApiError extends Error {
  readonly code: string;
  readonly reasonCode: ErrorEnvelope['reason_code'];
  readonly details: string | null;
  readonly suggestion: string | null;
  /** Path of the invalid field, such as `['resources', 'cpus']`; empty for other errors. */
  readonly field: readonly string[];
  /** The access that the request lacks, and that its `allow` field can approve. */
  readonly approvals: NonNullable<ErrorEnvelope['approvals']>;
  /** The alternatives between which the user must choose. */
  readonly choices: NonNullable<ErrorEnvelope['choices']>;
  readonly #envelope: ErrorFields;

  constructor(error: ErrorFields) {
    super(error.message);
    this.field = error.field?.split('/') ?? [];
    this.approvals = error.approvals ?? [];
    this.choices = error.choices ?? [];
    this.code = error.error_code;
    this.reasonCode = error.reason_code;
    this.details = error.details;
    this.suggestion = error.suggestion;
    this.#envelope = error;
  }

  withSuggestion(suggestion: string | null): ApiError {
    return new ApiError({ ...this.#envelope, suggestion });
  }
}

/** Returns a successfully parsed form, or throws its validation error in the API's format. */
export function unwrapForm<Parsed extends { readonly ok: true }>(
  result: Parsed | FormError,
): Parsed {
  if (result.ok) return result;
  throw new ApiError({
    error_code: 'INVALID_ARGUMENT',
    reason_code: 'invalid_field',
    field: result.field,
    message: `the field ${result.field} is not valid`,
    details: result.problem,
    suggestion: null,
  });
}

/** When the connection to the cluster was lost, in Unix milliseconds; null while connected. */
export const lostSince = signal<number | null>(null);
/** True if the user has not signed in or the session has expired. */
export const isSignedOut = signal(false);
// A sign-in sets the cookie before it saves the proof, and requests in between are rejected.
onNewProof(() => {
  isSignedOut.value = false;
});

interface CallOptions {
  readonly body?: unknown;
  /** Raw request body, sent instead of a JSON `body`. */
  readonly file?: Blob;
  readonly signal?: AbortSignal;
  /**
   * Set this if the body holds a password. UNAUTHENTICATED then means a wrong password, not an
   * expired session.
   */
  readonly hasPassword?: boolean;
  /** Submissions with the same key create only one task. */
  readonly idempotencyKey?: string;
}

/** Calls a typed API endpoint on this node. Throws ApiError, or AbortError if `signal` aborts. */
export function request<R extends Route, Given extends Arguments<R>[0]>(
  route: R,
  input: ExactInput<R, Given>,
  options: RequestOptions = {},
): Promise<OutputOf<R>> {
  return forwardRequest(route, input, options);
}

type RequestOptions = Pick<CallOptions, 'signal' | 'hasPassword'>;

/** Like `request`, for generic code whose callers have checked the input. */
export async function forwardRequest<R extends Route>(
  route: R,
  input: Arguments<R>[0] | undefined,
  options: RequestOptions = {},
): Promise<OutputOf<R>> {
  const { method, path, query = {}, json } = buildApiRequest(route, input);
  const search = Object.keys(query).length === 0 ? '' : `?${new URLSearchParams(query)}`;
  const body = json === undefined ? {} : { body: json };
  const payload = await whenPrepared(() =>
    envelope<unknown>(method, path + search, { ...options, ...body }),
  );
  const { data, pagination } = payload;
  const output = pagination === undefined ? data : { items: data, total: pagination.total_items };
  // The response follows the endpoint's output schema.
  return output as OutputOf<R>;
}

/** What the controller is doing before it can apply a change, such as fetching an image, or null. */
export const preparation = signal<string | null>(null);

/** Repeats a change for as long as it is being prepared. See src/domain/changes/preparing.ts. */
async function whenPrepared<Result>(send: () => Promise<Result>): Promise<Result> {
  try {
    return await send();
  } catch (error) {
    if (!(error instanceof ApiError) || error.reasonCode !== 'preparing') throw error;
    preparation.value = error.details;
    return await whenPrepared(send).finally(() => {
      preparation.value = null;
    });
  }
}

/** Calls a path under `/api/v1` that has no typed endpoint. Throws the same errors as `request`. */
export async function call<Data>(
  method: 'GET' | 'POST' | 'PUT' | 'DELETE',
  path: string,
  options: CallOptions = {},
): Promise<Data> {
  return (await envelope<Data>(method, `/api/v1${path}`, options)).data;
}

async function envelope<Data>(
  method: string,
  path: string,
  { body, file, signal: abort, hasPassword = false, idempotencyKey }: CallOptions,
): Promise<SuccessEnvelope<Data>> {
  const response = await fetchOrThrow(path, {
    method,
    headers: {
      accept: 'application/json',
      ...(body !== undefined && { 'content-type': 'application/json' }),
      ...(file !== undefined && { 'content-type': 'application/octet-stream' }),
      ...(idempotencyKey !== undefined && { 'idempotency-key': idempotencyKey }),
    },
    ...(body !== undefined && { body: JSON.stringify(body) }),
    ...(file !== undefined && { body: file }),
    ...(abort !== undefined && { signal: abort }),
  });
  const payload: unknown = await response.json().catch(() => null);
  // Every JSON response of the API server is an envelope.
  const parsed = payload as SuccessEnvelope<Data> | ErrorEnvelope | null;
  if (parsed === null) {
    throw onConnectionLost(`the response is not JSON (HTTP status ${response.status})`, method);
  }
  if (parsed.status === 'error') throw onErrorResponse(parsed, hasPassword);
  lostSince.value = null;
  isSignedOut.value = false;
  return parsed;
}

/**
 * Fetches `path` to find out why a stream was rejected, which EventSource does not expose. Returns
 * null if the request now succeeds.
 */
export async function probeStreamError(path: string): Promise<ApiError | null> {
  try {
    const response = await fetchOrThrow(path, {});
    if (response.ok) return null;
    // Error responses follow the error envelope schema.
    return onErrorResponse((await response.json()) as ErrorEnvelope);
  } catch (thrown) {
    return toApiError(thrown);
  }
}

/** Returns the data of a stream's first event. `path` has a query. */
export async function firstEvent(path: string): Promise<unknown> {
  const response = await fetchOrThrow(`${path}&limit=1`, {});
  // Error responses follow the error envelope schema.
  if (!response.ok) throw onErrorResponse((await response.json()) as ErrorEnvelope);
  const [, data] = /^data: ([^\n]*)/m.exec(await response.text()) ?? [];
  if (data === undefined) throw onConnectionLost('the stream has ended early');
  return JSON.parse(data);
}

/** How often a request is repeated after a rate limit has rejected it. */
const rateLimitRetriesMax = 3;

async function fetchOrThrow(url: string, init: RequestInit): Promise<Response> {
  try {
    for (let retries = 0; ; retries++) {
      const response = await fetchWithProof(url, init);
      const { headers } = response;
      if (!headers.has(rateLimitedHeader) || retries === rateLimitRetriesMax) return response;
      const pauseMs = rateLimitPauseMs(headers.get('retry-after'), Math.random());
      await new Promise((resolve) => {
        setTimeout(resolve, pauseMs);
      });
    }
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw onConnectionLost('this node is not responding', init.method);
  }
}

function onErrorResponse(error: ErrorEnvelope, hasPassword = false): ApiError {
  if (error.error_code === 'UNAUTHENTICATED' && !hasPassword) isSignedOut.value = true;
  // UNAVAILABLE means that the node is up but cannot reach the controller.
  if (error.error_code === 'UNAVAILABLE') lostSince.value ??= Date.now();
  else lostSince.value = null;
  return new ApiError(error);
}

function onConnectionLost(details: string, method = 'GET'): ApiError {
  lostSince.value ??= Date.now();
  return new ApiError({
    error_code: 'UNAVAILABLE',
    message: 'connection lost',
    details,
    suggestion:
      method === 'GET'
        ? 'the console will retry automatically'
        : 'the request may have succeeded; check once the connection is restored, and retry if needed',
  });
}

/** Converts any thrown value to an ApiError for display. */
export function toApiError(error: unknown): ApiError {
  if (error instanceof ApiError) return error;
  if (error instanceof MusterError) {
    const { code, message, reason, details = null, suggestion = null } = error;
    return new ApiError({
      error_code: code,
      message,
      details,
      suggestion,
      ...(reason?.field && { field: reason.field }),
    });
  }
  return new ApiError({
    error_code: 'INTERNAL',
    message: 'unexpected error in the console',
    details: error instanceof Error ? error.message : String(error),
    suggestion: null,
  });
}
