/** A parsed policy file, before its expressions have been checked. */

import { MusterError } from '../../../lib/errors.ts';
import type { PolicyVerdict } from '../../scheduler/placement/task-policy.ts';

export interface RuleDefinition {
  readonly name: string;
  readonly kind: PolicyVerdict['kind'];
  readonly mode: PolicyVerdict['mode'];
  readonly message: string;
  /** CEL. */
  readonly expression: string;
}

export interface LocatedRule extends RuleDefinition {
  /** The lines of the file on which the expression starts and ends. */
  readonly lines: readonly [first: number, last: number];
}

export interface PolicyDefinition {
  readonly format: 'toml' | 'hypercore';
  /** The name in the file. Only Hypercore's format has one. */
  readonly name: string | null;
  readonly rules: readonly LocatedRule[];
  /** Settings that are accepted but have no effect. */
  readonly notes: readonly string[];
}

/** The names of policies and rules. */
export const namePattern = /^[A-Za-z0-9][A-Za-z0-9 ._-]{0,63}$/;
export const nameRule =
  'use up to 64 letters, digits, spaces and ._-, starting with a letter or digit';

/** @param line Null if the problem concerns the whole file. */
export function invalidPolicy(
  line: number | null,
  problem: string,
  suggestion: string,
): MusterError {
  const details = line === null ? problem : `line ${line}: ${problem}`;
  return new MusterError('INVALID_ARGUMENT', 'the policy is not valid', {
    reason: { code: 'invalid_policy' },
    details,
    suggestion,
  });
}

/** The 1-based line of an offset in a text. */
export function lineAt(text: string, offset: number): number {
  return text.slice(0, offset).split('\n').length;
}

export function isTable(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Describes a violated rule in errors, warnings and explanations. */
export function ruleText(detail: string, rule: string, policy: string): string {
  return `${detail} [rule ${rule} of policy ${policy}]`;
}
