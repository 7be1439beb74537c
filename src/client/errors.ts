import { existsSync } from 'node:fs';
import { groupSocketPath, rootHome } from '../lib/data-directory.ts';
import {
  type ErrorCode,
  errorMeanings,
  MusterError,
  reworded,
  toMusterError,
} from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import { tlsError } from '../lib/tls-errors.ts';

type Meaning = readonly [code: ErrorCode, message: string, suggestion: string];

const tryAgain = 'check the network, then try again';
const cut: Meaning = ['UNAVAILABLE', 'the connection was cut', tryAgain];
/** Errors of `HttpConnections` and the system that say more than INTERNAL. */
const networkFailures: Readonly<Record<string, Meaning>> = {
  CONNECT_TIMEOUT: ['TIMEOUT', 'the connection timed out', tryAgain],
  ANSWER_TIMEOUT: ['TIMEOUT', 'the server did not answer in time', tryAgain],
  PAUSE_TIMEOUT: ['TIMEOUT', 'the server stopped sending', tryAgain],
  ECONNRESET: cut,
  EPIPE: cut,
  CLIENT_CLOSED: ['UNAVAILABLE', 'the client was closed', 'make a new one'],
  EAI_AGAIN: ['UNAVAILABLE', 'the host name cannot be resolved now', tryAgain],
};

function systemCode(error: unknown): string {
  return error instanceof Error && 'code' in error && typeof error.code === 'string'
    ? error.code
    : '';
}

/** What a failed request means. Aborts by the caller's own signal stay as they are. */
export function networkFailure(error: unknown, where: string): unknown {
  if (error instanceof MusterError) return error;
  if (error instanceof Error && error.name === 'AbortError') return error;
  const known = networkFailures[systemCode(error)];
  const foreign = error instanceof Error ? error.message : String(error);
  const { code, message, details, suggestion } = known
    ? { code: known[0], message: known[1], details: foreign, suggestion: known[2] }
    : (tlsError(error) ?? toMusterError(error));
  return new MusterError(code, message, {
    details: details ? `${where}: ${printable(details)}` : where,
    suggestion,
    cause: error,
  });
}

const timeoutCodes = ['ANSWER_TIMEOUT', 'PAUSE_TIMEOUT'];

/** Was the connection cut after the request had been sent? */
export function wasCut(error: unknown): boolean {
  return error instanceof MusterError && ['ECONNRESET', 'EPIPE'].includes(systemCode(error.cause));
}

/** Was the request sent, and its answer never came? */
export function isCutOff(error: unknown): boolean {
  const isLate = error instanceof MusterError && timeoutCodes.includes(systemCode(error.cause));
  return isLate || wasCut(error);
}

/**
 * The error of a change whose request was sent and whose answer never came: nobody can say whether it was
 * made. Other errors stay as they are.
 */
export function unknownOutcome(error: unknown, what: string, suggestion: string): unknown {
  if (!(error instanceof MusterError) || !isCutOff(error)) return error;
  return reworded(error, { message: `${error.message}: ${what}`, suggestion });
}

/**
 * A request over the local socket that failed: no socket, or nobody listens on it, means that no node
 * runs here.
 */
export function localFailure(error: unknown, socketPath: string): unknown {
  const code = systemCode(error);
  if (code === 'ENOENT' || code === 'ECONNREFUSED' || code === 'ENOTDIR') {
    // oxlint-disable-next-line eslint/no-restricted-properties -- whose node it can be
    if (process.getuid?.() !== 0 && existsSync(rootHome)) {
      return new MusterError('UNAVAILABLE', 'no Muster node of yours is running here', {
        details: `nothing listens on ${socketPath}; but root has a node here, in ${rootHome}`,
        suggestion:
          'use sudo, or let a group of the system use it: socket_group in its muster.toml',
        cause: error,
      });
    }
    return new MusterError('UNAVAILABLE', 'no Muster node is running here', {
      details: `nothing listens on ${socketPath}`,
      suggestion: 'start one with: muster up',
      cause: error,
    });
  }
  if (code === 'EACCES' || code === 'EPERM') {
    return new MusterError('PERMISSION_DENIED', 'the node here belongs to another user', {
      details: `the system refused access to ${socketPath}`,
      suggestion:
        socketPath === groupSocketPath
          ? 'join the group that may use it (socket_group in its muster.toml), and sign in anew'
          : 'run as the user who started the node, or with a key: muster login',
      cause: error,
    });
  }
  return networkFailure(error, socketPath);
}

const statusCodes: ReadonlyMap<number, ErrorCode> = new Map(
  // Object.entries widens the keys of the table, which are the error codes.
  (Object.entries(errorMeanings) as [ErrorCode, { httpStatus: number }][])
    .toReversed()
    .map(([code, { httpStatus }]) => [httpStatus, code]),
);

function isErrorCode(text: unknown): text is ErrorCode {
  return typeof text === 'string' && Object.hasOwn(errorMeanings, text);
}

const textOr = (value: unknown, fallback: string): string =>
  typeof value === 'string' && value !== '' ? value : fallback;

/** The error in an answer that is not a success; also when it comes from a proxy and is no envelope. */
export function answerFailure(httpStatus: number, body: string, where: string): MusterError {
  let envelope: Partial<Record<string, unknown>> = {};
  try {
    const parsed: unknown = JSON.parse(body);
    // Only read through checks on each field.
    if (typeof parsed === 'object' && parsed !== null) envelope = parsed;
  } catch {
    // Not JSON: the status says what there is to say.
  }
  const fallback =
    statusCodes.get(httpStatus) ?? (httpStatus < 500 ? 'INVALID_ARGUMENT' : 'INTERNAL');
  const code = isErrorCode(envelope['error_code']) ? envelope['error_code'] : fallback;
  const isEnvelope = typeof envelope['message'] === 'string';
  const details = isEnvelope
    ? textOr(envelope['details'], '')
    : `${where} answered ${httpStatus}: ${printable(body.slice(0, 200))}`;
  const suggestion = textOr(envelope['suggestion'], isEnvelope ? '' : 'is this a Muster node?');
  return new MusterError(code, textOr(envelope['message'], 'the request was refused'), {
    ...(details ? { details } : {}),
    ...(suggestion ? { suggestion } : {}),
  });
}

/** What went wrong with a local file or folder. */
export function fileError(error: unknown, local: string | Buffer): MusterError {
  const code = error instanceof Error && 'code' in error ? error.code : '';
  if (code === 'ENOENT') {
    return new MusterError('NOT_FOUND', 'there is no such file', { details: String(local) });
  }
  if (code === 'ELOOP') {
    const details = String(local);
    return new MusterError('INVALID_ARGUMENT', 'symbolic links go round in circles', { details });
  }
  // A socket.
  return code === 'ENXIO' ? noFile(local) : toMusterError(error);
}

/** What is neither a file nor a folder. */
export function noFile(local: string | Buffer): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'an input must be a file or a folder of files', {
    details: `${local} is neither`,
  });
}
