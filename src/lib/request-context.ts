/** Request ids and W3C Trace Context (https://www.w3.org/TR/trace-context/). */
import { Type } from './schema.ts';

/** The response header that contains the request id. */
export const requestIdHeader = 'x-request-id';

const requestIdPattern = /^[A-Za-z0-9_-]{1,64}$/;

export const RequestId = Type.String({ minLength: 1, maxLength: 64, pattern: '^[A-Za-z0-9_-]+$' });

export function isRequestId(value: unknown): value is string {
  return typeof value === 'string' && requestIdPattern.test(value);
}

/** Identifies a span of a distributed trace. Ids are lower-case hexadecimal. */
export interface TraceContext {
  /** 32 digits. */
  readonly traceId: string;
  /** 16 digits. */
  readonly spanId: string;
  readonly isSampled: boolean;
  /** The `tracestate`, which Muster passes on unchanged. */
  readonly state?: string;
}

/** What the work that an API request causes retains of that request. */
export interface RequestContext {
  readonly id: string;
  /** The client's span. Absent if the request had no valid `traceparent`. */
  readonly trace?: TraceContext;
}

/** The length that the specification requires every system to propagate. */
export const traceStateLengthMax = 512;

const traceparentPattern = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

/**
 * Parses two headers or environment variables. Returns undefined for an invalid `traceparent` and
 * omits an invalid `tracestate`, because the specification requires both to be ignored.
 */
export function parseTraceContext(
  traceparent: unknown,
  tracestate?: unknown,
): TraceContext | undefined {
  const match = typeof traceparent === 'string' ? traceparentPattern.exec(traceparent) : null;
  if (match === null) return undefined;
  const [, version, traceId = '', spanId = '', flags = '', laterFields] = match;
  if (version === 'ff' || (version === '00' && laterFields !== undefined)) return undefined;
  if (/^0+$/.test(traceId) || /^0+$/.test(spanId)) return undefined;
  const hasState =
    typeof tracestate === 'string' &&
    tracestate.length <= traceStateLengthMax &&
    /^[ -~]+$/.test(tracestate);
  const isSampled = (Number.parseInt(flags, 16) & 1) === 1;
  return { traceId, spanId, isSampled, ...(hasState && { state: tracestate }) };
}

/** Returns the values of the `traceparent` and `tracestate` headers. */
export function traceHeaders({ traceId, spanId, isSampled, state }: TraceContext): {
  readonly traceparent: string;
  readonly tracestate?: string;
} {
  return {
    traceparent: `00-${traceId}-${spanId}-${isSampled ? '01' : '00'}`,
    ...(state !== undefined && { tracestate: state }),
  };
}
