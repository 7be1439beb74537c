/** `MusterError`, its error codes, and conversion from other errors. */

/** How an error code maps to each interface. All servers and the CLI share this one mapping. */
interface ErrorMeaning {
  readonly httpStatus: number;
  /** The numeric gRPC status code. */
  readonly grpcStatus: number;
  /**
   * CLI exit code: 0 success, 1 general, 2 usage, 3 configuration, 4 network, 5 authentication, 6
   * not found, 7 permission denied, 8 timeout.
   */
  readonly exitCode: number;
}

/**
 * The fixed set of error codes. For a new kind of failure, use the closest code and explain in the
 * message.
 */
export const errorMeanings = {
  INVALID_ARGUMENT: { httpStatus: 400, grpcStatus: 3, exitCode: 2 },
  INVALID_CONFIG: { httpStatus: 500, grpcStatus: 13, exitCode: 3 },
  UNAUTHENTICATED: { httpStatus: 401, grpcStatus: 16, exitCode: 5 },
  PERMISSION_DENIED: { httpStatus: 403, grpcStatus: 7, exitCode: 7 },
  NOT_FOUND: { httpStatus: 404, grpcStatus: 5, exitCode: 6 },
  METHOD_NOT_ALLOWED: { httpStatus: 405, grpcStatus: 12, exitCode: 2 },
  CONFLICT: { httpStatus: 409, grpcStatus: 9, exitCode: 1 },
  DATA_LOSS: { httpStatus: 410, grpcStatus: 15, exitCode: 1 },
  PAYLOAD_TOO_LARGE: { httpStatus: 413, grpcStatus: 8, exitCode: 2 },
  UNSATISFIABLE: { httpStatus: 422, grpcStatus: 9, exitCode: 1 },
  RESOURCE_EXHAUSTED: { httpStatus: 429, grpcStatus: 8, exitCode: 1 },
  INTERNAL: { httpStatus: 500, grpcStatus: 13, exitCode: 1 },
  UNAVAILABLE: { httpStatus: 503, grpcStatus: 14, exitCode: 4 },
  TIMEOUT: { httpStatus: 504, grpcStatus: 4, exitCode: 8 },
  STORAGE_FULL: { httpStatus: 507, grpcStatus: 8, exitCode: 1 },
} as const satisfies Record<string, ErrorMeaning>;

export type ErrorCode = keyof typeof errorMeanings;

/**
 * Identifies a particular failure more precisely than its `ErrorCode`. Code that treats one failure
 * specially tests this value, because the wording of a message can change in any release.
 */
export interface ErrorReason {
  readonly code: (typeof reasonCodes)[number];
  /**
   * With `invalid_field`: the path of the field, such as `resources/cpus`. With `needs_option`: the optional
   * field that would resolve the error.
   */
  readonly field?: string;
  /** With `invalid_field`, for a number that is out of range: the number and the limit that it violates. */
  readonly range?: { readonly value: number; readonly limit: number };
  /** With `image_volumes`: the `VOLUME` paths of the image that have no storage. */
  readonly paths?: readonly string[];
  /** With `needs_approval`: the access that the request's `allow` field must name. */
  readonly approvals?: readonly {
    readonly name: string;
    readonly description: string;
    readonly path?: string;
  }[];
  /** With `needs_choice`: the alternatives, each with the fields that the repeated request must have. */
  readonly choices?: readonly Choice[];
}

export interface Choice {
  readonly description: string;
  /** The ISO time of what it selects, which a client shows in its own time zone. */
  readonly at?: string;
  readonly fields: object;
}

export const reasonCodes = [
  'admin_required',
  'disk_full',
  'given_back',
  'image_not_found',
  'image_volumes',
  'invalid_field',
  'invalid_key',
  'invalid_policy',
  'needs_approval',
  'needs_choice',
  'needs_option',
  'not_listening',
  'not_signed_in',
  'not_started',
  'packages_failed',
  'path_missing',
  'preparing',
  'proxy_failed',
  'registry_login',
  'repository_damaged',
  'repository_full',
  'repository_missing',
  'store_damaged',
  'unconfirmed_loss',
  'untrusted_node',
  'work_not_lent',
  'wrong_repository_password',
] as const;

export interface ErrorExtras {
  readonly reason?: ErrorReason | undefined;
  /** Specifics, such as the field, limit or node involved. Shown to users. */
  readonly details?: string | undefined;
  /** What to do next. Shown to users. */
  readonly suggestion?: string | undefined;
  /** The underlying error. Used only in logs and never sent over the network. */
  readonly cause?: unknown;
}

/** Muster's standard error, with a code, a message, and optional details and suggestion. */
export class MusterError extends Error {
  readonly code: ErrorCode;
  readonly reason: ErrorReason | undefined;
  readonly details: string | undefined;
  readonly suggestion: string | undefined;

  constructor(code: ErrorCode, message: string, extras: ErrorExtras = {}) {
    super(message, extras.cause === undefined ? undefined : { cause: extras.cause });
    this.name = 'MusterError';
    this.code = code;
    this.reason = extras.reason;
    this.details = extras.details;
    this.suggestion = extras.suggestion;
  }
}

/** Returns the error for a field of a request or spec. `field` is a path, such as `resources/cpus`. */
export function invalidField(
  field: string,
  { range, ...extras }: Omit<ErrorExtras, 'reason'> & { readonly range?: ErrorReason['range'] },
): MusterError {
  const reason = { code: 'invalid_field', field, ...(range && { range }) } as const;
  return new MusterError('INVALID_ARGUMENT', `the field ${field} is not valid`, {
    ...extras,
    reason,
  });
}

/** OS error codes that map to something more specific than INTERNAL. */
const systemCodes: Readonly<Record<string, [ErrorCode, string, string]>> = {
  ENOSPC: [
    'STORAGE_FULL',
    'the disk is full',
    'free some space on the disk that holds MUSTER_HOME',
  ],
  EDQUOT: ['STORAGE_FULL', 'the disk quota is exceeded', 'free some space or raise the quota'],
  EROFS: [
    'STORAGE_FULL',
    'the disk is read-only',
    'remount the disk as writable; see the kernel log for the cause',
  ],
  EIO: ['STORAGE_FULL', 'disk I/O error', 'see the kernel log: the disk may be failing'],
  EADDRINUSE: [
    'UNAVAILABLE',
    'the address is already in use',
    'choose another port or --bind address',
  ],
  EADDRNOTAVAIL: ['UNAVAILABLE', 'this machine has no such address', 'check --bind'],
  ECONNREFUSED: [
    'UNAVAILABLE',
    'connection refused',
    'check the address, and that the server is running there',
  ],
  ECONNRESET: ['UNAVAILABLE', 'the connection was lost', 'try again'],
  ABORT_ERR: ['UNAVAILABLE', 'the operation was aborted', 'try again'],
  ERR_STREAM_PREMATURE_CLOSE: ['UNAVAILABLE', 'the connection was lost', 'try again'],
  EHOSTUNREACH: ['UNAVAILABLE', 'the host cannot be reached', 'check the network'],
  ENETUNREACH: ['UNAVAILABLE', 'the network cannot be reached', 'check the network'],
  ENOTFOUND: ['UNAVAILABLE', 'unknown host name', 'check the name'],
  EAI_AGAIN: ['UNAVAILABLE', 'the DNS server did not respond', 'check the network and its DNS'],
  ETIMEDOUT: ['TIMEOUT', 'the connection timed out', 'check the network and the firewall'],
  EACCES: [
    'PERMISSION_DENIED',
    'permission denied',
    'check the owner and mode of the file or socket',
  ],
  ENOTDIR: ['INVALID_CONFIG', 'a path component is not a directory', 'check the path'],
  ENAMETOOLONG: ['INVALID_ARGUMENT', 'the path is too long', 'choose a shorter path'],
  EMFILE: [
    'RESOURCE_EXHAUSTED',
    'this process has too many open files',
    'raise the open file limit with ulimit -n, or LimitNOFILE in the systemd unit',
  ],
  ENFILE: [
    'RESOURCE_EXHAUSTED',
    'this machine has too many open files',
    'stop the processes that hold them, or raise fs.file-max',
  ],
  EPERM: [
    'PERMISSION_DENIED',
    'operation not permitted',
    'check the privileges of the user that runs muster',
  ],
};

/** Converts any thrown value to a `MusterError`. Unrecognised errors become INTERNAL. */
export function toMusterError(error: unknown): MusterError {
  if (error instanceof MusterError) return error;
  if (error instanceof Error) {
    const code = codeOf(error);
    const known = Object.hasOwn(systemCodes, code) ? systemCodes[code] : undefined;
    if (known) {
      const [musterCode, message, suggestion] = known;
      return new MusterError(musterCode, message, {
        reason: code === 'ENOSPC' ? { code: 'disk_full' } : undefined,
        details: error.message,
        suggestion,
        cause: error,
      });
    }
    return new MusterError('INTERNAL', 'an unexpected error occurred', {
      details: error.message,
      suggestion: "this is a bug in Muster: please report it and include this node's log",
      cause: error,
    });
  }
  return new MusterError('INTERNAL', 'an unexpected error occurred', { details: textOf(error) });
}

function codeOf(error: Error & { readonly code?: unknown }): string {
  // An `AbortError` that is a `DOMException` has a numeric code, so match it by name.
  if (error.name === 'AbortError') return 'ABORT_ERR';
  return typeof error.code === 'string' ? error.code : '';
}

/** Converts a thrown value to a string. `String()` itself throws for some objects. */
function textOf(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return typeof thrown;
  }
}

/** A `MusterError` as plain data, because error classes are lost when sent between threads. */
export interface ErrorData {
  readonly code: ErrorCode;
  readonly reason?: ErrorReason | undefined;
  readonly message: string;
  readonly details: string | undefined;
  readonly suggestion: string | undefined;
}

export function toErrorData({
  code,
  reason,
  message,
  details,
  suggestion,
}: MusterError): ErrorData {
  return { code, ...(reason && { reason }), message, details, suggestion };
}

export function fromErrorData({
  code,
  reason,
  message,
  details,
  suggestion,
}: ErrorData): MusterError {
  return new MusterError(code, message, { reason, details, suggestion });
}

/** Formats an error's message and details on one line. */
export function errorText(error: unknown): string {
  const { message, details } = toMusterError(error);
  return details === undefined ? message : `${message}: ${details}`;
}

export const hasReason = (error: unknown, code: ErrorReason['code']): boolean =>
  toMusterError(error).reason?.code === code;

/**
 * Returns a copy of an error with the same code and a more specific message, details or suggestion.
 */
export function reworded(
  error: unknown,
  { message, ...extras }: ErrorExtras & { readonly message?: string },
): MusterError {
  const known = toMusterError(error);
  const { reason, details, suggestion } = known;
  return new MusterError(known.code, message ?? known.message, {
    reason,
    details,
    suggestion,
    cause: error,
    ...extras,
  });
}

/** Returns the log message and fields, including the stack trace, for an uncaught error. */
export function uncaughtErrorLogEntry(
  error: unknown,
): [message: string, fields: { readonly error: string }] {
  const stack = error instanceof Error ? (error.stack ?? String(error)) : String(error);
  return ['uncaught error; the node keeps running', { error: stack }];
}

/** The result of parsing untrusted text: either the value or a description of the problem. */
export type Parsed<Value> =
  { readonly ok: true; readonly value: Value } | { readonly ok: false; readonly problem: string };

/** Returns a failed `Parsed` result. `problem` is a phrase that is shown to users. */
export function parseFailure(problem: string): { readonly ok: false; readonly problem: string } {
  return { ok: false, problem };
}

/** Returns whether a promise fulfils. Useful for checks such as `access(path)`. */
export async function succeeds(work: Promise<unknown>): Promise<boolean> {
  return work.then(
    () => true,
    () => false,
  );
}
