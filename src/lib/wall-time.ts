/** Validates and formats wall-clock timestamps, which are milliseconds since 1970. */
import { Type } from './schema.ts';

/** The latest timestamp with a four-digit year, as ISO 8601 requires. */
export const wallMsMax = 253_402_300_799_999;

/** Schema for a timestamp from an untrusted source, limited to the range that can be formatted. */
export const WallMs = Type.Integer({ minimum: 0, maximum: wallMsMax });

/**
 * Formats a timestamp as ISO 8601 in UTC. Never throws: an invalid value is clamped, so that one
 * bad timestamp cannot break a whole list.
 */
export function isoTime(wallMs: number): string {
  const clamped = Number.isNaN(wallMs) ? 0 : Math.min(Math.max(0, wallMs), wallMsMax);
  return new Date(clamped).toISOString();
}

/** Like `isoTime`, but passes null through for events that have not happened. */
export function isoTimeOrNull(wallMs: number | null): string | null {
  return wallMs === null ? null : isoTime(wallMs);
}
