/** What a code means to each kind of caller. One table, so that no door invents its own mapping. */
interface ErrorMeaning {
  readonly httpStatus: number;
  /** As gRPC numbers them. */
  readonly grpcStatus: number;
  /** Exit codes of the CLI: 0 ok, 1 general, 2 usage, 3 configuration, 4 network, 5 authentication,
   * 6 not found, 7 not permitted, 8 timeout. */
  readonly exitCode: number;
}

/** The closed list of error codes. A new failure uses the nearest code and says the rest in words. */
export const errorMeanings = {
  INVALID_ARGUMENT: { httpStatus: 400, grpcStatus: 3, exitCode: 2 },
  INVALID_CONFIG: { httpStatus: 500, grpcStatus: 13, exitCode: 3 },
  UNAUTHENTICATED: { httpStatus: 401, grpcStatus: 16, exitCode: 5 },
  PERMISSION_DENIED: { httpStatus: 403, grpcStatus: 7, exitCode: 7 },
  NOT_FOUND: { httpStatus: 404, grpcStatus: 5, exitCode: 6 },
  METHOD_NOT_ALLOWED: { httpStatus: 405, grpcStatus: 12, exitCode: 2 },
  CONFLICT: { httpStatus: 409, grpcStatus: 9, exitCode: 1 },
  PAYLOAD_TOO_LARGE: { httpStatus: 413, grpcStatus: 8, exitCode: 2 },
  UNSATISFIABLE: { httpStatus: 422, grpcStatus: 9, exitCode: 1 },
  RESOURCE_EXHAUSTED: { httpStatus: 429, grpcStatus: 8, exitCode: 1 },
  INTERNAL: { httpStatus: 500, grpcStatus: 13, exitCode: 1 },
  UNAVAILABLE: { httpStatus: 503, grpcStatus: 14, exitCode: 4 },
  TIMEOUT: { httpStatus: 504, grpcStatus: 4, exitCode: 8 },
  STORAGE_FULL: { httpStatus: 507, grpcStatus: 8, exitCode: 1 },
} as const satisfies Record<string, ErrorMeaning>;

export type ErrorCode = keyof typeof errorMeanings;

export interface ErrorExtras {
  /** The particulars: which field, which limit, which node. Shown to people. */
  readonly details?: string | undefined;
  /** What to do next. Shown to people. */
  readonly suggestion?: string | undefined;
  /** The foreign error behind this one. For logs only; it never crosses a wire. */
  readonly cause?: unknown;
}

/** The one error type: a code, what happened, the details, what to do. */
export class MusterError extends Error {
  readonly code: ErrorCode;
  readonly details: string | undefined;
  readonly suggestion: string | undefined;

  constructor(code: ErrorCode, message: string, extras: ErrorExtras = {}) {
    super(message, extras.cause === undefined ? undefined : { cause: extras.cause });
    this.name = 'MusterError';
    this.code = code;
    this.details = extras.details;
    this.suggestion = extras.suggestion;
  }
}

/** Error codes of the operating system that mean something more precise than INTERNAL. */
const systemCodes: Readonly<Record<string, [ErrorCode, string, string]>> = {
  ENOSPC: [
    'STORAGE_FULL',
    'the disk is full',
    'free some space on the disk that holds MUSTER_HOME',
  ],
  EDQUOT: ['STORAGE_FULL', 'the disk quota is used up', 'free some space or raise the quota'],
  EROFS: [
    'STORAGE_FULL',
    'the disk is read-only',
    'remount it writable; see the kernel log for the cause',
  ],
  EIO: [
    'STORAGE_FULL',
    'the disk refuses to read or write',
    'see the kernel log: the disk may be failing',
  ],
  EADDRINUSE: [
    'UNAVAILABLE',
    'the address is already in use',
    'choose another port or --bind address',
  ],
  EADDRNOTAVAIL: ['UNAVAILABLE', 'this machine has no such address', 'check --bind'],
  ECONNREFUSED: [
    'UNAVAILABLE',
    'nothing listens there',
    'is the node running? start it with: muster up',
  ],
  ECONNRESET: ['UNAVAILABLE', 'the connection was cut', 'try again'],
  ABORT_ERR: ['UNAVAILABLE', 'it was broken off', 'try again'],
  ERR_STREAM_PREMATURE_CLOSE: ['UNAVAILABLE', 'the connection was cut', 'try again'],
  EHOSTUNREACH: ['UNAVAILABLE', 'the host cannot be reached', 'check the network'],
  ENETUNREACH: ['UNAVAILABLE', 'the network cannot be reached', 'check the network'],
  ENOTFOUND: ['UNAVAILABLE', 'the host name is not known', 'check the name'],
  EAI_AGAIN: ['UNAVAILABLE', 'no name server answers', 'check the network and its DNS'],
  ETIMEDOUT: ['TIMEOUT', 'the connection timed out', 'check the network and the firewall'],
  EACCES: [
    'PERMISSION_DENIED',
    'the system refused access',
    'check owner and mode of the file or socket',
  ],
  ENOTDIR: ['INVALID_CONFIG', 'a part of the path is no folder', 'check the path'],
  ENAMETOOLONG: ['INVALID_ARGUMENT', 'the path is too long', 'choose a shorter one'],
  EMFILE: [
    'RESOURCE_EXHAUSTED',
    'this process has too many open files',
    'raise the limit of open files: ulimit -n, or LimitNOFILE of its service',
  ],
  ENFILE: [
    'RESOURCE_EXHAUSTED',
    'this machine has too many open files',
    'end what opens them, or raise fs.file-max',
  ],
  EPERM: [
    'PERMISSION_DENIED',
    'the system refused',
    'check the rights of the user that runs muster',
  ],
};

/** The only place where a foreign error becomes ours. */
export function toMusterError(error: unknown): MusterError {
  if (error instanceof MusterError) return error;
  if (error instanceof Error) {
    const code = codeOf(error);
    const known = Object.hasOwn(systemCodes, code) ? systemCodes[code] : undefined;
    if (known) {
      const [ours, message, suggestion] = known;
      return new MusterError(ours, message, { details: error.message, suggestion, cause: error });
    }
    return new MusterError('INTERNAL', 'an unexpected error occurred', {
      details: error.message,
      suggestion: 'this is a defect of Muster: please report it with the log of this node',
      cause: error,
    });
  }
  return new MusterError('INTERNAL', 'an unexpected error occurred', { details: textOf(error) });
}

function codeOf(error: Error & { readonly code?: unknown }): string {
  // Where a browser would say it, too, its code is a number.
  if (error.name === 'AbortError') return 'ABORT_ERR';
  return typeof error.code === 'string' ? error.code : '';
}

/** What was thrown, as text; an object may have none. */
function textOf(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return typeof thrown;
  }
}

/** A MusterError as plain data: the class of an error does not survive between threads. */
export interface ErrorData {
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: string | undefined;
  readonly suggestion: string | undefined;
}

export function toErrorData({ code, message, details, suggestion }: MusterError): ErrorData {
  return { code, message, details, suggestion };
}

export function fromErrorData({ code, message, details, suggestion }: ErrorData): MusterError {
  return new MusterError(code, message, { details, suggestion });
}

/** What went wrong, in one line. */
export function errorText(error: unknown): string {
  const { message, details } = toMusterError(error);
  return details === undefined ? message : `${message}: ${details}`;
}

/** The same failure, with other words where more is known of it. */
export function reworded(
  error: unknown,
  { message, ...extras }: ErrorExtras & { readonly message?: string },
): MusterError {
  const known = toMusterError(error);
  const { details, suggestion } = known;
  return new MusterError(known.code, message ?? known.message, {
    details,
    suggestion,
    cause: error,
    ...extras,
  });
}

/** What the log says of something that nobody caught: with where it came from, so that it can be found. */
export function defectOf(error: unknown): [message: string, fields: { readonly error: string }] {
  const stack = error instanceof Error ? (error.stack ?? String(error)) : String(error);
  return ['something failed unexpectedly; the node goes on', { error: stack }];
}

/** What a parser of text from outside answers: the value, or in words what is wrong with the text. */
export type Parsed<Value> =
  | { readonly ok: true; readonly value: Value }
  | { readonly ok: false; readonly problem: string };

/** The text cannot be used; the problem is a phrase for people. */
export function wrong(problem: string): { readonly ok: false; readonly problem: string } {
  return { ok: false, problem };
}

/** For what tells nothing but whether it works, such as `access(path)`. */
export async function succeeds(work: Promise<unknown>): Promise<boolean> {
  return work.then(
    () => true,
    () => false,
  );
}
