/** The records that a daemon exports, independent of the protocol. */
import type { TraceContext } from './request-context.ts';

/** A finished span. Times are wall-clock milliseconds. */
export interface Span {
  readonly name: string;
  readonly context: TraceContext;
  readonly parentSpanId: string | undefined;
  readonly startedAt: number;
  readonly endedAt: number;
  readonly attributes: Readonly<Record<string, string | number>>;
  /** Set if the operation failed. */
  readonly error?: string;
}

/** One output stream of a service's replica. */
export interface OutputSource {
  readonly service: string;
  readonly taskId: string;
  readonly attempt: number;
  readonly stream: 'stdout' | 'stderr';
}

/** The number of records that were not delivered since the daemon started, for each enabled export. */
export type DroppedRecords = Readonly<Partial<Record<'spans' | 'logs' | 'service_logs', number>>>;
