/** Schemas for the access log entries and request counters that a gateway reports. */

import { type Static, Type } from '../../../lib/schema.ts';
import { platformLimits } from '../../../platform/limits.ts';
import { gatewayLimits } from '../limits.ts';

/** Histogram bucket bounds in seconds. They range from page loads to downloads and WebSockets. */
export const durationBounds = [0.005, 0.025, 0.1, 0.25, 1, 5, 30] as const;

/**
 * The classes by which responses are counted. `cut` means that the response was missing or
 * incomplete.
 */
export const responseClasses = ['1xx', '2xx', '3xx', '4xx', '5xx', 'cut'] as const;
export type ResponseClass = (typeof responseClasses)[number];

const Count = Type.Number({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const name = Type.String({ maxLength: platformLimits.serviceNameLengthMax });

/** The counters of one service on one gateway, since that gateway started. */
export const ServiceCounts = Type.Object({
  /** Response counts, in the order of `responseClasses`. */
  answers: Type.Array(Count, {
    minItems: responseClasses.length,
    maxItems: responseClasses.length,
  }),
  /** Total size of the responses. */
  bytes: Count,
  /** Cumulative histogram: the number of requests that took at most each of `durationBounds`. */
  durations: Type.Array(Count, {
    minItems: durationBounds.length,
    maxItems: durationBounds.length,
  }),
  /** Total duration of all requests. */
  seconds: Count,
});
export type ServiceCounts = Static<typeof ServiceCounts>;

/** An access log entry. */
export const AccessLine = Type.Object({
  /** Sequence number, unique within one gateway process. */
  number: Count,
  /** When the request arrived, in milliseconds since the Unix epoch. */
  at: Count,
  service: name,
  method: Type.String({ maxLength: gatewayLimits.accessMethodLengthMax }),
  /** Excludes the query string, which often contains secrets. */
  path: Type.String({ maxLength: gatewayLimits.accessPathLengthMax }),
  address: Type.String({ maxLength: 64 }),
  /** 0 if no response was sent. */
  status: Type.Integer({ minimum: 0, maximum: 999 }),
  bytes: Count,
  ms: Count,
});
export type AccessLine = Static<typeof AccessLine>;

export const GatewayReport = Type.Object({
  connections: Count,
  services: Type.Record(name, ServiceCounts, { maxProperties: gatewayLimits.servicesMax }),
  /** The most recent requests, oldest first. */
  lines: Type.Array(AccessLine, { maxItems: platformLimits.accessLogEntriesMax }),
});
export type GatewayReport = Static<typeof GatewayReport>;
