/** The result of one check of `muster doctor`. */

/** Severity of a finding. A blocker prevents the node from working, and causes exit code 1. */
export type FindingLevel = 'ok' | 'note' | 'warning' | 'blocker';

/** The result of one check. */
export interface Finding {
  /** Machine-readable check name, such as `clock`, `multicast` or `peer:nas`. */
  readonly check: string;
  readonly level: FindingLevel;
  /** Human-readable, one-line result. */
  readonly summary: string;
  /** Supporting details. */
  readonly details: readonly string[];
  /** Suggested fix, or null if there is none. */
  readonly suggestion: string | null;
}

export function ok(check: string, summary: string, details: readonly string[] = []): Finding {
  return { check, level: 'ok', summary, details, suggestion: null };
}

/** Creates a note, warning or blocker. */
export function issue(
  level: Exclude<FindingLevel, 'ok'>,
  check: string,
  summary: string,
  suggestion: string | null,
  details: readonly string[] = [],
): Finding {
  return { check, level, summary, details, suggestion };
}
