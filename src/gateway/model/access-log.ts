import { limits } from '../../lib/limits.ts';
import { type Static, Type } from '../../lib/schema.ts';

/** Seconds: pages take milliseconds, downloads and WebSockets as long as they like. */
export const durationBounds = [0.005, 0.025, 0.1, 0.25, 1, 5, 30] as const;

/** By which answers are counted. Cut: there was none, or it ended before it was complete. */
export const answerClasses = ['1xx', '2xx', '3xx', '4xx', '5xx', 'cut'] as const;
export type AnswerClass = (typeof answerClasses)[number];

const Count = Type.Number({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const name = Type.String({ maxLength: limits.serviceNameLengthMax });

/** What was asked of a service through one gateway, since that began. */
export const ServiceCounts = Type.Object({
  /** As many as there are `answerClasses`, in their order. */
  answers: Type.Array(Count, {
    minItems: answerClasses.length,
    maxItems: answerClasses.length,
  }),
  /** Of the answers. */
  bytes: Count,
  /** How many took at most each of `durationBounds`. */
  durations: Type.Array(Count, {
    minItems: durationBounds.length,
    maxItems: durationBounds.length,
  }),
  /** Of all of them together. */
  seconds: Count,
});
export type ServiceCounts = Static<typeof ServiceCounts>;

/** A line of the access log. */
export const AccessLine = Type.Object({
  /** Tells it from others of this gateway. */
  number: Count,
  /** When the request came; wall-clock ms. */
  at: Count,
  service: name,
  method: Type.String({ maxLength: limits.accessMethodLengthMax }),
  /** Without what follows the question mark, which is often secret. */
  path: Type.String({ maxLength: limits.accessPathLengthMax }),
  address: Type.String({ maxLength: 64 }),
  /** 0: there was no answer. */
  status: Type.Integer({ minimum: 0, maximum: 999 }),
  bytes: Count,
  ms: Count,
});
export type AccessLine = Static<typeof AccessLine>;

export const GatewayReport = Type.Object({
  connections: Count,
  services: Type.Record(name, ServiceCounts, { maxProperties: limits.servicesMax }),
  /** The last requests, the oldest first. */
  lines: Type.Array(AccessLine, { maxItems: limits.accessLinesMax }),
  /** Published ports that cannot be had there, and why; absent: none. */
  taken_ports: Type.Optional(
    Type.Array(
      Type.Object({
        port: Type.Integer({ minimum: 1, maximum: 65_535 }),
        problem: Type.String({ maxLength: 200 }),
      }),
      { maxItems: limits.publishedPortsMax },
    ),
  ),
});
export type GatewayReport = Static<typeof GatewayReport>;
