/**
 * Matches Serf's tag filters, which use Go's regular expression syntax (RE2). Filters are untrusted input,
 * so they must not run on JavaScript's backtracking engine.
 */
import { createRequire } from 'node:module';
import type * as Re2 from 're2js';
import { serfLimits } from '../wire/limits.ts';

/** RE2 rejects repetition counts above this value, including the product of nested counts. */
const repeatMax = 1000;
/**
 * Limit on the length of an expression with its repetitions, such as `a{100}`, written out. The
 * real size limit (`expressionSizeMax`) can be checked only after compiling, which can be
 * expensive. This limit rejects very large expressions before that.
 */
const expandedLengthMax = 50 * serfLimits.expressionSizeMax;

let re2: typeof Re2 | undefined;

/** Returns true if any part of the text matches. An invalid or oversized expression matches nothing. */
export function matchesExpression(expression: string, text: string): boolean {
  if (expandedLength(expression) > expandedLengthMax) return false;
  re2 ??= loadRe2();
  try {
    const pattern = re2.RE2JS.compile(expression);
    return pattern.programSize() <= serfLimits.expressionSizeMax && pattern.matcher(text).find();
  } catch (error) {
    if (error instanceof re2.RE2JSException) return false;
    throw error;
  }
}

/** Returns an upper bound for the length of the expression with its counted repetitions written out. */
function expandedLength(expression: string): number {
  let factor = 1;
  for (const [, min, max] of expression.matchAll(/\{(\d+)(?:,(\d*))?\}/g))
    factor *= Math.max(1, Number(min), Number(max ?? 0));
  return expression.length * Math.min(factor, repeatMax);
}

/**
 * Loads re2js on first use, because it takes 8 MB and most nodes never receive a tag filter. There
 * are two ways to load it: Bun's bundler needs a literal `require` call, but Node.js, which can
 * also run this library, has no `require` in ES modules.
 */
function loadRe2(): typeof Re2 {
  const loaded: unknown =
    typeof require === 'function' ? require('re2js') : createRequire(import.meta.url)('re2js');
  // `require` is untyped.
  return loaded as typeof Re2;
}
