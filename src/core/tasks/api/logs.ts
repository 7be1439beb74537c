/** API types for streamed task output. */
import type { ErrorCode } from '../../../lib/errors.ts';
import type { TaskView } from './tasks.ts';

export type OutputStreamName = 'stdout' | 'stderr';

/** A server-sent event that carries a chunk of task output. */
export interface LogEventView {
  readonly stream: OutputStreamName;
  readonly attempt: number;
  /** Byte offset of the chunk in the attempt's stream. */
  readonly offset: number;
  /** With `since`: the time by which the chunk had been written, in ISO 8601. */
  readonly time?: string;
  /** The chunk, if it is valid UTF-8. */
  readonly text?: string;
  /** The chunk, if it is not valid UTF-8. */
  readonly base64?: string;
}

/** Replaces the `end` event if the rest of the output cannot be sent. The client must not reconnect. */
export interface FailureEventView {
  readonly error_code: ErrorCode;
  readonly message: string;
  readonly details?: string | undefined;
  readonly suggestion?: string | undefined;
}

export type StateEventView = Pick<TaskView, 'state' | 'attempt' | 'node' | 'reason'>;
