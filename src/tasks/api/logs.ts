import { LogLine } from '../../observability/logs/model/log-line.ts';
import { named } from '../../platform/http/api/endpoint.ts';
import type { TaskView } from './tasks.ts';

/** A line of a daemon's log. */
export const LogLineSchema = named('LogLine', LogLine);

export type OutputStreamName = 'stdout' | 'stderr';

/** Server-sent events of a followed log. */
export interface LogEventView {
  readonly stream: OutputStreamName;
  readonly attempt: number;
  /** Where the bytes stand in the attempt's stream. */
  readonly offset: number;
  /** The bytes when they are UTF-8 … */
  readonly text?: string;
  /** … and when they are not. */
  readonly base64?: string;
}

export type StateEventView = Pick<TaskView, 'state' | 'attempt' | 'node' | 'reason'>;
