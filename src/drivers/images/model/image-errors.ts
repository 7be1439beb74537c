/** Errors about images, as they are reported to the submitter of a task. */
import { MusterError, reworded, toMusterError } from '../../../lib/errors.ts';

/**
 * The message of a failed file system call contains its arguments, which are host paths. This
 * function replaces such a message with the name of the operation and its error code, and keeps the original
 * error as the cause. Other errors are returned unchanged.
 */
export function redactHostPaths(error: unknown): unknown {
  const cause = error instanceof MusterError ? error.cause : error;
  const details = cause instanceof Error ? describeWithoutPaths(cause) : undefined;
  if (details === undefined) return error;
  const { code, message, suggestion } = toMusterError(error);
  if (code !== 'INTERNAL') return new MusterError(code, message, { details, suggestion, cause });
  return new Error(details, { cause });
}

function describeWithoutPaths(error: Error): string | undefined {
  const code = 'code' in error ? String(error.code) : 'an unknown error';
  if ('path' in error && 'syscall' in error) {
    // A failed spawn appends the path of the executable to `syscall`.
    const [operation] = String(error.syscall).split(' ');
    return `${operation} failed with ${code} while preparing the image`;
  }
  return undefined;
}

/** Converts an error for the user who requested the image, redacting host paths. */
export function unusableImageError(name: string, thrown: unknown): MusterError {
  const error = redactHostPaths(thrown);
  const known = toMusterError(error);
  if (known.code !== 'INTERNAL') return known;
  return new MusterError('INVALID_ARGUMENT', `the image ${name} cannot be used`, {
    details: known.details,
    cause: error,
  });
}

/** Adds to a registry error the reason why no other node could supply the image. */
export function withPeerFailure(problem: unknown, why: string): MusterError {
  const { details } = toMusterError(problem);
  return reworded(problem, { details: [details, why].filter(Boolean).join('; ') });
}

/** Explains why a task of a submitter did not get an image that the node may have. */
export const publicOnlyHint =
  'the docker login and the local images of a node require the operator role, unless its owner sets worker.private_images = "everyone" and runs muster restart';
