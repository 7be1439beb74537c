/** Converts network, HTTP and file system failures in the client to `MusterError`. */

import { existsSync } from 'node:fs';
import { rootHome } from '../lib/data-directory.ts';
import {
  type ErrorCode,
  type ErrorReason,
  errorMeanings,
  MusterError,
  reasonCodes,
  toMusterError,
} from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import { isRequestId } from '../lib/request-context.ts';
import { tlsError } from '../lib/tls-errors.ts';

type ErrorMapping = readonly [code: ErrorCode, message: string, suggestion: string];

const tryAgain = 'check the network, then try again';
const connectionReset: ErrorMapping = ['UNAVAILABLE', 'the connection was lost', tryAgain];
/**
 * Error codes from `HttpConnections` and the OS that map to something more specific than INTERNAL.
 */
const networkFailures: Readonly<Record<string, ErrorMapping>> = {
  CONNECT_TIMEOUT: ['TIMEOUT', 'the connection timed out', tryAgain],
  ANSWER_TIMEOUT: ['TIMEOUT', 'the server did not respond in time', tryAgain],
  PAUSE_TIMEOUT: ['TIMEOUT', 'the server stopped sending data', tryAgain],
  SERVER_ABANDONED: connectionReset,
  CLIENT_CLOSED: ['UNAVAILABLE', 'the client was closed', 'create a new client'],
  EAI_AGAIN: ['UNAVAILABLE', 'temporary failure in host name resolution', tryAgain],
};

/** A failure that a change of leader, or of the client's server, may have caused. */
export class FailoverError extends MusterError {
  constructor({ code, message, details, suggestion, cause }: MusterError) {
    super(code, message, { details, suggestion, cause });
  }
}

/** A rejection by a request rate limit. The request has had no effect. */
export class RateLimitError extends MusterError {
  /** How long to wait before repeating the request. */
  readonly pauseMs: number;

  constructor({ message, details, suggestion }: MusterError, pauseMs: number) {
    super('RESOURCE_EXHAUSTED', message, { details, suggestion });
    this.pauseMs = pauseMs;
  }
}

function systemCode(error: unknown): string {
  return error instanceof Error && 'code' in error && typeof error.code === 'string'
    ? error.code
    : '';
}

/**
 * Converts a request failure to a `MusterError`. Aborts by the caller's signal are returned
 * unchanged.
 */
export function networkFailure(error: unknown, target: string): unknown {
  if (error instanceof MusterError) return error;
  if (error instanceof Error && error.name === 'AbortError') return error;
  const known = isLost(error) ? connectionReset : networkFailures[systemCode(error)];
  const originalMessage = error instanceof Error ? error.message : String(error);
  const { code, message, details, suggestion } = known
    ? { code: known[0], message: known[1], details: originalMessage, suggestion: known[2] }
    : (tlsError(error) ?? toMusterError(error));
  const failure = new MusterError(code, message, {
    details: details ? `${target}: ${printable(details)}` : target,
    suggestion,
    cause: error,
  });
  return systemCode(error) === 'SERVER_ABANDONED' ? new FailoverError(failure) : failure;
}

/** How connecting fails if a machine is switched off. */
const absentHostCodes = ['EHOSTUNREACH', 'CONNECT_TIMEOUT'];

/** Like `networkFailure`, for a request to the controller at `origin`. */
export function controllerFailure(error: unknown, origin: string): unknown {
  const { hostname, port } = new URL(origin);
  const failure = networkFailure(error, origin);
  const isFromProxy =
    error instanceof Error && 'port' in error && error.port !== Number(port || 443);
  if (isFromProxy || !(failure instanceof MusterError)) return failure;
  if (absentHostCodes.includes(systemCode(error))) {
    return new MusterError(failure.code, `the controller at ${hostname} cannot be reached`, {
      details: `${origin}: ${failure.message}`,
      suggestion: `check that the machine ${hostname} is switched on, and that both machines have a network connection`,
      cause: error,
    });
  }
  if (systemCode(error) !== 'ECONNREFUSED') return failure;
  return new MusterError('UNAVAILABLE', `the controller at ${hostname} is not running`, {
    details: `${origin}: connection refused`,
    suggestion: `if the address is correct, run \`muster up\` on the machine ${hostname}; on a machine without a node, that command would create a second cluster`,
    cause: error,
  });
}

const timeoutCodes = ['ANSWER_TIMEOUT', 'PAUSE_TIMEOUT'];

/** Returns whether the server could not be reached, or cannot serve the request for now. */
export function isOutage(error: unknown): error is MusterError {
  return error instanceof MusterError && (error.code === 'UNAVAILABLE' || error.code === 'TIMEOUT');
}

/** Returns whether the connection was lost after the request was sent. */
export function isConnectionReset(error: unknown): boolean {
  return error instanceof MusterError && isLost(error.cause);
}

/** After failed keepalive probes, a read fails with ETIMEDOUT or with the last ICMP error. */
function isLost(error: unknown): boolean {
  const isRead = error instanceof Error && 'syscall' in error && error.syscall === 'read';
  const silences = isRead ? ['ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH'] : [];
  return ['ECONNRESET', 'EPIPE', 'PEER_SILENT', ...silences].includes(systemCode(error));
}

/** Returns whether the request was sent but no complete response arrived. */
export function isResponseLost(error: unknown): boolean {
  const isTimeout = error instanceof MusterError && timeoutCodes.includes(systemCode(error.cause));
  return isTimeout || isConnectionReset(error) || error instanceof FailoverError;
}

/** Returns whether the request failed before a connection was established. */
export function isUnsent(error: unknown): boolean {
  const codes = ['CONNECT_TIMEOUT', 'ECONNREFUSED'];
  return error instanceof MusterError && codes.includes(systemCode(error.cause));
}

/**
 * Converts a failure on the local socket to a `MusterError`. A missing socket or a refused
 * connection means that no node is running.
 */
export function localFailure(error: unknown, socketPath: string): unknown {
  const code = systemCode(error);
  if (code === 'ENOENT' || code === 'ECONNREFUSED' || code === 'ENOTDIR') {
    // oxlint-disable-next-line eslint/no-restricted-properties -- the hint depends on the current user
    if (process.getuid?.() !== 0 && existsSync(rootHome)) {
      return new MusterError('UNAVAILABLE', 'no Muster node is running here for this user', {
        details: `nothing listens on ${socketPath}, but root has a node in ${rootHome}`,
        suggestion: 'repeat the command with sudo',
        cause: error,
      });
    }
    return new MusterError('UNAVAILABLE', 'no Muster node is running here', {
      details: `nothing listens on ${socketPath}`,
      suggestion:
        'start one with: muster up; to add this machine to an existing cluster instead, run: muster join',
      cause: error,
    });
  }
  if (code === 'EACCES' || code === 'EPERM') {
    return new MusterError('PERMISSION_DENIED', 'the local node belongs to another user', {
      details: `permission denied on ${socketPath}`,
      suggestion: 'run the command as the user who started the node',
      cause: error,
    });
  }
  return networkFailure(error, socketPath);
}

const statusCodes: ReadonlyMap<number, ErrorCode> = new Map(
  // `Object.entries` widens the keys to strings, but the keys of `errorMeanings` are error codes.
  (Object.entries(errorMeanings) as [ErrorCode, { httpStatus: number }][])
    .toReversed()
    .map(([code, { httpStatus }]) => [httpStatus, code]),
);

function isErrorCode(text: unknown): text is ErrorCode {
  return typeof text === 'string' && Object.hasOwn(errorMeanings, text);
}

const textOr = (value: unknown, fallback: string): string =>
  typeof value === 'string' && value !== '' ? value : fallback;

/**
 * Builds the error for an unsuccessful response, including a proxy's response with no error
 * envelope.
 */
export function errorFromResponse(httpStatus: number, body: string, target: string): MusterError {
  let envelope: Partial<Record<string, unknown>> = {};
  try {
    const parsed: unknown = JSON.parse(body);
    // Each field is type-checked before use.
    if (typeof parsed === 'object' && parsed !== null) envelope = parsed;
  } catch {
    // Not JSON: fall back to the HTTP status.
  }
  const fallback =
    statusCodes.get(httpStatus) ?? (httpStatus < 500 ? 'INVALID_ARGUMENT' : 'INTERNAL');
  const code = isErrorCode(envelope['error_code']) ? envelope['error_code'] : fallback;
  const isEnvelope = typeof envelope['message'] === 'string';
  const details = isEnvelope
    ? textOr(envelope['details'], '')
    : `${target} returned HTTP ${httpStatus}: ${printable(body.slice(0, 200))}`;
  const requestId = envelope['request_id'];
  // This client calls only endpoints that its own version has.
  const isUnknownEndpoint = envelope['message'] === 'no endpoint exists at this path';
  const suggestion = [
    isUnknownEndpoint &&
      'the cluster may run an older release than this client: muster upgrade --all',
    textOr(envelope['suggestion'], isEnvelope ? '' : 'is this a Muster node?'),
    code === 'INTERNAL' && isRequestId(requestId) && `see: muster logs --request ${requestId}`,
  ]
    .filter(Boolean)
    .join('; ');
  return new MusterError(code, textOr(envelope['message'], 'the request was rejected'), {
    reason: reasonOf(envelope),
    ...(details ? { details } : {}),
    ...(suggestion ? { suggestion } : {}),
  });
}

function approvalOf(item: unknown) {
  const { name, description }: Partial<Record<string, unknown>> =
    typeof item === 'object' ? { ...item } : {};
  return { name: String(name), description: String(description) };
}

function choiceOf(item: unknown) {
  const { description, at, fields }: Partial<Record<string, unknown>> =
    typeof item === 'object' ? { ...item } : {};
  return {
    description: String(description),
    ...(typeof at === 'string' && { at }),
    fields: typeof fields === 'object' ? { ...fields } : {},
  };
}

/** Returns the reason in an error envelope, or undefined if it has none that this release knows. */
function reasonOf({
  reason_code: text,
  field,
  range,
  approvals,
  choices,
}: Partial<Record<string, unknown>>): ErrorReason | undefined {
  const code = reasonCodes.find((known) => known === text);
  if (code === undefined) return undefined;
  if (Array.isArray(approvals)) return { code, approvals: approvals.map(approvalOf) };
  if (Array.isArray(choices)) return { code, choices: choices.map(choiceOf) };
  const { value, limit }: Partial<Record<string, unknown>> =
    typeof range === 'object' ? { ...range } : {};
  return {
    code,
    ...(typeof field === 'string' && { field }),
    ...(typeof value === 'number' && typeof limit === 'number' && { range: { value, limit } }),
  };
}

/** Converts an error from accessing a local file or directory to a `MusterError`. */
export function fileError(error: unknown, local: string | Buffer): MusterError {
  const code = error instanceof Error && 'code' in error ? error.code : '';
  if (code === 'ENOENT') {
    return new MusterError('NOT_FOUND', 'no such file or directory', { details: String(local) });
  }
  if (code === 'ELOOP') {
    const details = String(local);
    return new MusterError('INVALID_ARGUMENT', 'too many levels of symbolic links', { details });
  }
  if (code === 'EISDIR' || code === 'ENOTDIR') {
    const details = `${local} ${code === 'EISDIR' ? 'is a directory' : 'has a parent that is not a directory'}`;
    return new MusterError('INVALID_ARGUMENT', 'the path is not a file', { details });
  }
  // Opening a socket fails with ENXIO.
  return code === 'ENXIO' ? notAFileError(local) : toMusterError(error);
}

/** Builds the error for an input that is neither a regular file nor a directory. */
export function notAFileError(local: string | Buffer): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'an input must be a regular file or a directory', {
    details: `${local} is another type of file`,
  });
}

/** Words the rejection of a key for a user who knows it only as a saved login. */
export function forLogin(error: MusterError, name: string | undefined): MusterError {
  if (name === undefined || error.reason?.code !== 'invalid_key') return error;
  return new MusterError('UNAUTHENTICATED', `your login for the cluster ${name} is not valid`, {
    reason: error.reason,
    details: error.details,
    suggestion:
      'run `muster logout`, then sign in with `muster login` or an invitation; on a controller, `sudo muster users invite NAME` prints one',
  });
}
