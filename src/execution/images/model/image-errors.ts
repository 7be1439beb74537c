/** Errors about images, as they are reported to the submitter of a task. */
import { MusterError, toMusterError } from '../../../lib/errors.ts';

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

/** Throws NOT_FOUND for an image that is absent, or was removed after it was found or pulled. */
export function throwImageNotFound(name: string): never {
  throw new MusterError('NOT_FOUND', 'the image is no longer on this node', { details: name });
}
