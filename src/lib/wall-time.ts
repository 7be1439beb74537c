import { Type } from './schema.ts';

/** The last moment whose year has four digits, as ISO 8601 wants it; wall-clock ms since 1970. */
export const wallMsMax = 253_402_300_799_999;

/** A moment that others may tell: one that can be shown. */
export const WallMs = Type.Integer({ minimum: 0, maximum: wallMsMax });

/**
 * ISO 8601 in UTC, of wall-clock ms since 1970. Never throws: what is no moment is shown as the nearest one,
 * so that one bad number does not cost a whole list.
 */
export function isoTime(wallMs: number): string {
  const shown = Number.isNaN(wallMs) ? 0 : Math.min(Math.max(0, wallMs), wallMsMax);
  return new Date(shown).toISOString();
}

/** The same; null when it has not happened. */
export function isoTimeOrNull(wallMs: number | null): string | null {
  return wallMs === null ? null : isoTime(wallMs);
}
