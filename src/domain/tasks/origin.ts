/** Links a task to the request that created it, and to its place in a distributed trace. */
import { toHex } from '../../lib/bytes.ts';
import type { RequestContext, TraceContext } from '../../lib/request-context.ts';

export interface TaskOrigin {
  readonly requestId?: string;
  /** The span of the client that submitted the task. */
  readonly parent?: TraceContext;
  /** The task's own span. Absent unless the controller exports the spans of this task. */
  readonly span?: TraceContext;
  /** For a retry that a user has requested: the id of the node on which the original task failed. */
  readonly failedOn?: string;
}

/**
 * Returns the origin of a new task, or undefined if there is nothing to record.
 * @param randomBytes Null if the task's spans are not exported.
 */
export function originOf(
  request: RequestContext | undefined,
  randomBytes: ((count: number) => Uint8Array) | null,
): TaskOrigin | undefined {
  const parent = request?.trace;
  const known = request && { requestId: request.id, ...(parent && { parent }) };
  if (randomBytes === null || parent?.isSampled === false) return known;
  const trace = parent ?? { traceId: toHex(randomBytes(16)), isSampled: true };
  return { ...known, span: { ...trace, spanId: toHex(randomBytes(8)) } };
}

/** The spans of one attempt. */
const attemptSpans = ['attempt', 'queued', 'inputs', 'image', 'outputs'] as const;
export type AttemptSpan = (typeof attemptSpans)[number];

/** Derives the id of an attempt's span from the id of the task's span, so that it need not be stored. */
export function attemptSpanId(
  { spanId }: TraceContext,
  attempt: number,
  span: AttemptSpan,
): string {
  const offset = BigInt(attempt * attemptSpans.length + attemptSpans.indexOf(span));
  return BigInt.asUintN(64, BigInt(`0x${spanId}`) + offset)
    .toString(16)
    .padStart(16, '0');
}

/**
 * Returns the span that an attempt's process gets as its parent. Without export, this is the
 * client's span, so that the trace does not refer to a span that no receiver has.
 */
export function traceOfAttempt(
  { span, parent }: TaskOrigin,
  attempt: number,
): TraceContext | undefined {
  return span ? { ...span, spanId: attemptSpanId(span, attempt, 'attempt') } : parent;
}
