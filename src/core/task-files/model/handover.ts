/**
 * The protocol with which a command and a controller on one Linux machine exchange an open file, which HTTP
 * cannot carry. The command connects to a second socket, and sends one byte, with the descriptor of an input,
 * and then a random token. Its API request names the token, and is authorised as usual. For an input, each
 * byte that the controller returns is a number of MiB copied. For an output, one byte carries the descriptor.
 */
export const handoverHeader = 'muster-handover';
/** The length of a UUID. */
export const handoverTokenBytes = 36;
/** For a smaller file, the second connection saves nothing. */
export const handoverBytesMin = 128 << 10;

/** Undefined unless `apiSocketPath` is the socket in a data directory. The result is no longer than it. */
export function handoverPathOf(apiSocketPath: string): string | undefined {
  return apiSocketPath.endsWith('/muster.sock')
    ? apiSocketPath.replace(/muster\.sock$/, 'files.sock')
    : undefined;
}

/** A command's connection. */
export interface Handover extends Disposable {
  readonly token: string;
  /** The bytes of the input that have been copied since the last call. */
  takeProgress(): number;
  /** The descriptor of the output, which the caller must close. */
  takeFile(): number | undefined;
}

/** Resolves with undefined if no controller accepts this user's files next to that socket. */
export type OpenHandover = (apiSocketPath: string, fd?: number) => Promise<Handover | undefined>;
