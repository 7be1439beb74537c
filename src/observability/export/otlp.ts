/** Sends spans and logs by OTLP/HTTP. The OpenTelemetry packages encode the protobuf messages. */

import { urlToHttpOptions } from 'node:url';
import { ProtobufLogsSerializer, ProtobufTraceSerializer } from '@opentelemetry/otlp-transformer';
import { type Resource, resourceFromAttributes } from '@opentelemetry/resources';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { LogLevel } from '../../lib/log-line.ts';
import { sendRequest } from '../../lib/net/http-request.ts';
import type { Span } from '../../lib/telemetry.ts';
import { version } from '../../lib/version.ts';
import type { Sink } from './export-queue.ts';
import type { LogRecord, Sender } from './model/log-record.ts';

export interface OtlpTarget {
  readonly url: string;
  /** Secret. */
  readonly headers: Readonly<Record<string, string>>;
  /** PEM. Default: the CAs of the system. */
  readonly ca: string | undefined;
  sender(): Sender;
}

type ReadableSpan = Parameters<typeof ProtobufTraceSerializer.serializeRequest>[0][number];
type ReadableLogRecord = Parameters<typeof ProtobufLogsSerializer.serializeRequest>[0][number];

const timeoutMs = 10_000;
const responseBytesMax = 64 << 10;
/** The statuses after which the OTLP specification allows a retry. */
const retryableStatuses = [429, 502, 503, 504];

const instrumentationScope = { name: 'muster', version };
/** Values of the enums in `@opentelemetry/api`. */
const internalSpanKind = 0;
const statusCodes = { ok: 1, error: 2 } as const;
const severityNumbers: Readonly<Record<LogLevel, number>> = {
  debug: 5,
  info: 9,
  warn: 13,
  error: 17,
};

export function otlpSpanSink(target: OtlpTarget): Sink<Span> {
  return createSink(
    target,
    (spans) => {
      const resource = resourceOf(target.sender());
      return ProtobufTraceSerializer.serializeRequest(
        spans.map((span) => readableSpan(span, resource)),
      );
    },
    (body) => ProtobufTraceSerializer.deserializeResponse(body).partialSuccess?.rejectedSpans,
  );
}

export function otlpLogSink(target: OtlpTarget): Sink<LogRecord> {
  return createSink(
    target,
    (records) => {
      const byService = Map.groupBy(records, ({ source }) => source?.service);
      const readable = [...byService].flatMap(([service, group]) => {
        const resource = resourceOf(target.sender(), service);
        return group.map((record) => readableLogRecord(record, resource));
      });
      return ProtobufLogsSerializer.serializeRequest(readable);
    },
    (body) => ProtobufLogsSerializer.deserializeResponse(body).partialSuccess?.rejectedLogRecords,
  );
}

/** Services have their own namespace, so that one cannot pass its output off as the daemon's log. */
function resourceOf({ node, cluster }: Sender, service?: string): Resource {
  return resourceFromAttributes({
    ...(service === undefined
      ? {
          'service.namespace': 'muster-system',
          'service.name': 'muster',
          'service.version': version,
        }
      : { 'service.namespace': 'muster-services', 'service.name': service }),
    'service.instance.id': node,
    'host.name': node,
    'muster.cluster.name': cluster,
  });
}

function hrTime(ms: number): [seconds: number, nanoseconds: number] {
  return [Math.floor(ms / 1000), Math.round((ms % 1000) * 1e6)];
}

function readableSpan(span: Span, resource: Resource): ReadableSpan {
  const { name, context, parentSpanId, startedAt, attributes, error } = span;
  const own = { traceId: context.traceId, spanId: context.spanId, traceFlags: 1 };
  // The wall clock may have been set back in the meantime.
  const endedAt = Math.max(startedAt, span.endedAt);
  return {
    name,
    kind: internalSpanKind,
    spanContext: () => own,
    ...(parentSpanId !== undefined && { parentSpanContext: { ...own, spanId: parentSpanId } }),
    startTime: hrTime(startedAt),
    endTime: hrTime(endedAt),
    duration: hrTime(endedAt - startedAt),
    ended: true,
    status:
      error === undefined ? { code: statusCodes.ok } : { code: statusCodes.error, message: error },
    attributes,
    links: [],
    events: [],
    resource,
    instrumentationScope,
    droppedAttributesCount: 0,
    droppedEventsCount: 0,
    droppedLinksCount: 0,
  };
}

function readableLogRecord(record: LogRecord, resource: Resource): ReadableLogRecord {
  const { time, level, message, fields, source } = record;
  const at = hrTime(Date.parse(time));
  const common = {
    hrTime: at,
    hrTimeObserved: at,
    body: message,
    resource,
    instrumentationScope,
    droppedAttributesCount: 0,
  };
  if (source) {
    const { taskId, attempt, stream } = source;
    const attributes = {
      'muster.task.id': taskId,
      'muster.attempt.number': attempt,
      'log.iostream': stream,
    };
    return { ...common, attributes };
  }
  const entries = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => [name, attributeValue(value)] as const);
  return {
    ...common,
    severityText: level.toUpperCase(),
    severityNumber: severityNumbers[level],
    attributes: Object.fromEntries(entries),
  };
}

function attributeValue(value: unknown): string | number | boolean {
  const isScalar =
    typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
  return isScalar ? value : JSON.stringify(value);
}

function createSink<Item>(
  target: OtlpTarget,
  encode: (items: readonly Item[]) => Uint8Array | undefined,
  countRejected: (response: Uint8Array) => number | undefined,
): Sink<Item> {
  const closed = new AbortController();
  return {
    async send(items) {
      const body = encode(items) ?? new Uint8Array();
      const response = await post(target, body, closed.signal);
      try {
        return Math.max(0, countRejected(response) ?? 0);
      } catch {
        // The status shows success. Some receivers respond with JSON instead of protobuf.
        return 0;
      }
    },
    close: () => closed.abort(),
  };
}

/** Follows no redirects and reports no response bodies, because either could reveal the headers. */
async function post(
  { url, headers, ca }: OtlpTarget,
  body: Uint8Array,
  closed: AbortSignal,
): Promise<Buffer> {
  const address = new URL(url);
  const response = await sendRequest({
    ...urlToHttpOptions(address),
    protocol: address.protocol === 'https:' ? 'https:' : 'http:',
    method: 'POST',
    headers: {
      'user-agent': `muster/${version}`,
      ...headers,
      'content-type': 'application/x-protobuf',
      'content-length': body.length,
    },
    body,
    ca,
    rejectUnauthorized: true,
    signal: closed,
    timeoutMs,
    responseBytesMax,
  }).catch((cause: unknown) => {
    const details = `${url}: ${cause instanceof Error ? cause.message : String(cause)}`;
    // The receiver may have accepted the batch, so it must not be sent again.
    if (toMusterError(cause).code === 'PAYLOAD_TOO_LARGE')
      throw new MusterError('INVALID_ARGUMENT', 'the OTLP receiver sent an invalid response', {
        details,
      });
    throw new MusterError('UNAVAILABLE', 'the OTLP receiver cannot be reached', { details, cause });
  });
  const { status } = response;
  if (status < 200 || status > 299) {
    const code = retryableStatuses.includes(status) ? 'UNAVAILABLE' : 'INVALID_ARGUMENT';
    throw new MusterError(code, `the OTLP receiver returned HTTP ${status}`, { details: url });
  }
  return response.body;
}
