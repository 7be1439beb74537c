/** Builds policy files and compiled policies for tests and benchmarks. */

import { compilePolicy } from './model/compile.ts';
import { ActiveRule, PolicySet } from './model/evaluate.ts';

/** A `[[rule]]` table of five lines, with the expression on the last one. */
export function rule(kind: string, expression: string, name = 'r', mode = 'enforce'): string {
  return `[[rule]]\nname = "${name}"\nmessage = "message of ${name}"\nmode = "${mode}"\n${kind} = ${JSON.stringify(expression)}\n`;
}

/** Compiles the concatenated sources as the policy `p`. */
export function policyOf(...sources: readonly string[]): PolicySet {
  const rules = compilePolicy(sources.join('')).rules.map((one) => new ActiveRule('p', one));
  return new PolicySet(rules, () => '');
}

/** A policy in Hypercore's format. The weights are for latency, price, reputation and queue depth. */
export function hypercorePolicy(
  rules: object,
  weights: readonly number[],
  mode = 'enforce',
): string {
  const keys = ['latency_weight', 'price_weight', 'reputation_weight', 'queue_weight'];
  const scoring = Object.fromEntries(keys.map((key, at) => [key, weights[at]]));
  return JSON.stringify({ name: 'imported', description: '', mode, rules, scoring }, null, 2);
}
