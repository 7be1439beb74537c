import { signal } from '@preact/signals';
import type { ErrorEnvelope, OutputOf, Route, SuccessEnvelope } from '../../src/client/client.ts';
import { type Arguments, buildApiRequest } from '../../src/client/request-builder.ts';
import type { FormFault } from '../pure/task-form.ts';

/** Why a call failed: the four parts of every error of Muster. */
export class ApiError extends Error {
  readonly code: string;
  readonly details: string | null;
  readonly suggestion: string | null;
  /** The path of the field that it is about, such as `resources`, `cpus`; empty: none. */
  readonly field: readonly string[];

  constructor(error: Pick<ErrorEnvelope, 'error_code' | 'message' | 'details' | 'suggestion'>) {
    super(error.message);
    const [, path] = /^the field (\S+) is (?:not valid|missing)$/.exec(error.message) ?? [];
    this.field = path?.split('/') ?? [];
    this.code = error.error_code;
    this.details = error.details;
    this.suggestion = error.suggestion;
  }
}

/** What a form has made of what was typed; its fault is thrown as the API would say it. */
export function checked<Made extends { readonly ok: true }>(made: Made | FormFault): Made {
  if (made.ok) return made;
  throw new ApiError({
    error_code: 'INVALID_ARGUMENT',
    message: `the field ${made.field} is not valid`,
    details: made.problem,
    suggestion: null,
  });
}

/** Since when nothing has come from the cluster (ms since 1970); null while all is well. */
export const lostSince = signal<number | null>(null);
/** Nobody is signed in, or the session is over. */
export const isSignedOut = signal(false);

interface CallOptions {
  readonly body?: unknown;
  /** Sent as it is, in place of a body. */
  readonly file?: Blob;
  readonly signal?: AbortSignal;
  /** There is a password in the body: that it is wrong is answered like a session that is over. */
  readonly hasPassword?: boolean;
  /** However often a submission is sent with the same one, its task is made once. */
  readonly idempotencyKey?: string;
}

/** Asks this node for a verb of the API. Throws ApiError, and AbortError when `signal` says so. */
export async function request<Where extends Route>(
  at: Where,
  input: Arguments<Where>[0] | undefined,
  options: Omit<CallOptions, 'body' | 'file' | 'idempotencyKey'> = {},
): Promise<OutputOf<Where>> {
  const { method, path, query = {}, json } = buildApiRequest(at, input);
  const search = Object.keys(query).length === 0 ? '' : `?${new URLSearchParams(query)}`;
  const body = json === undefined ? {} : { body: json };
  const answer = await envelope<unknown>(method, path + search, { ...options, ...body });
  const { data, pagination } = answer;
  const given = pagination === undefined ? data : { items: data, total: pagination.total_items };
  // The server's answers follow the schema of the verb.
  return given as OutputOf<Where>;
}

/** Calls what is no verb: see `ask`. */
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
  const response = await reach(path, {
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
  const answer: unknown = await response.json().catch(() => null);
  // The server's answers follow its schema; an answer without the envelope is not the server's.
  const parsed = answer as SuccessEnvelope<Data> | ErrorEnvelope | null;
  if (parsed === null) {
    throw lost(`the answer has status ${response.status} and is no JSON`, method);
  }
  if (parsed.status === 'error') throw failed(parsed, hasPassword);
  lostSince.value = null;
  isSignedOut.value = false;
  return parsed;
}

/** Why a stream is refused, of which a browser says only that it is; null: it would not be now. */
export async function whyRefused(path: string): Promise<ApiError | null> {
  try {
    const response = await reach(path, {});
    if (response.ok) return null;
    // The server's refusals follow its schema.
    return failed((await response.json()) as ErrorEnvelope);
  } catch (problem) {
    return toApiError(problem);
  }
}

async function reach(url: string, init: RequestInit): Promise<Response> {
  try {
    return await fetch(url, init);
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw lost('this node does not answer', init.method);
  }
}

function failed(error: ErrorEnvelope, hasPassword = false): ApiError {
  if (error.error_code === 'UNAUTHENTICATED' && !hasPassword) isSignedOut.value = true;
  // The node answers, but no controller does.
  if (error.error_code === 'UNAVAILABLE') lostSince.value ??= Date.now();
  else lostSince.value = null;
  return new ApiError(error);
}

function lost(details: string, method = 'GET'): ApiError {
  lostSince.value ??= Date.now();
  return new ApiError({
    error_code: 'UNAVAILABLE',
    message: 'the connection is lost',
    details,
    suggestion:
      method === 'GET'
        ? 'the console tries again by itself'
        : 'it may have been done all the same: look, or do it again, once the connection is back',
  });
}

/** Any failure as one that can be shown. */
export function toApiError(error: unknown): ApiError {
  if (error instanceof ApiError) return error;
  return new ApiError({
    error_code: 'INTERNAL',
    message: 'the console could not do this',
    details: error instanceof Error ? error.message : String(error),
    suggestion: null,
  });
}
