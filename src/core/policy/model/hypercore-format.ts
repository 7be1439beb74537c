/**
 * Translates a policy in Hypercore's JSON format into CEL rules. The keys, defaults and the scoring
 * formula are Hypercore's. See docs/reference/hypercore.md.
 */

import { toMusterError } from '../../../lib/errors.ts';
import { jsonErrorLine } from '../../../lib/json-syntax.ts';
import { suggestionFor } from '../../../lib/suggestions.ts';
import {
  invalidPolicy,
  isTable,
  type LocatedRule,
  lineAt,
  namePattern,
  nameRule,
  type PolicyDefinition,
} from './definition.ts';

/** The default of Hypercore's `--beacon-price` applies to a node without a price. */
const price = '(has(node.price) ? node.price : 0.01)';
const isMeasured = 'has(node.latency_ms)';
const numberMax = 1e9;

/** Each limit: the value that it bounds, its name in messages, and the highest valid setting. */
const limits = {
  max_latency_ms: ['node.latency_ms', 'latency in ms', numberMax],
  max_jitter_ms: ['node.jitter_ms', 'jitter in ms', numberMax],
  max_packet_loss: ['node.loss_percent', 'loss in percent', 100],
  max_price_per_gb: [price, 'price', numberMax],
  max_queue_depth: ['node.tasks_running', 'number of tasks', numberMax],
  min_reputation_score: ['node.reliability', 'reliability', 1],
} as const;
const pingLimits = ['max_latency_ms', 'max_jitter_ms', 'max_packet_loss'];

const falling = (value: string, zeroAt: string) =>
  `(${value} < ${zeroAt} ? 1.0 - ${value} / ${zeroAt} : 0.0)`;
/** The score that each weight multiplies, from 0 to 1. */
const components = {
  latency_weight: falling('node.latency_ms', '200.0'),
  price_weight: falling(price, '1.0'),
  reputation_weight: 'node.reliability',
  queue_weight: falling('double(node.tasks_running)', '100.0'),
};

const unusedKeys = ['prefer_low_latency', 'prefer_low_price', 'prefer_high_reputation'];
const capabilities = new Map([
  ['container', '("container" in node.isolation || "sandbox" in node.isolation)'],
  ['vm', '"microvm" in node.isolation'],
]);

/** Formats a number as a CEL double. */
const double = (value: number) => (/[.e]/.test(String(value)) ? String(value) : `${value}.0`);

/** Reads the values of a JSON document, and reports a problem with the line of its key. */
class Reader {
  readonly #source: string;

  constructor(source: string) {
    this.#source = source;
  }

  lineOf(key: string): number {
    const quoted = JSON.stringify(key);
    const found = this.#source
      .matchAll(/("(?:\\.|[^"\\])*")(\s*:)?/g)
      .find(([, text, colon]) => text === quoted && colon !== undefined);
    return lineAt(this.#source, found?.index ?? 0);
  }

  invalid(key: string, expected: string) {
    return invalidPolicy(this.lineOf(key), `${key} is missing or not valid`, expected);
  }

  table(key: string, value: unknown, known: readonly string[]) {
    const table = value ?? {};
    if (!isTable(table)) throw this.invalid(key, 'use a JSON object');
    const unknown = Object.keys(table).find((one) => !known.includes(one));
    if (unknown === undefined) return table;
    const suggestion = suggestionFor(unknown, known, `use one of: ${known.join(', ')}`);
    throw invalidPolicy(this.lineOf(unknown), `unknown key ${unknown.slice(0, 64)}`, suggestion);
  }

  /** Returns 0 for an absent key. */
  number(table: Readonly<Record<string, unknown>>, key: string, max: number): number {
    const value = table[key] ?? 0;
    if (typeof value === 'number' && value >= 0 && value <= max) return value;
    throw this.invalid(key, `use a number from 0 to ${max}`);
  }
}

/** Throws INVALID_ARGUMENT with the line of the first problem. */
export function parseHypercorePolicy(source: string): PolicyDefinition {
  const reader = new Reader(source);
  const topKeys = ['name', 'description', 'mode', 'rules', 'scoring'];
  const { name, mode, ...file } = reader.table('the policy', parseJson(source), topKeys);
  if (typeof name !== 'string' || !namePattern.test(name)) throw reader.invalid('name', nameRule);
  if (mode !== 'enforce' && mode !== 'permissive')
    throw reader.invalid('mode', 'use "enforce" or "permissive"');
  const ruleKeys = [...Object.keys(limits), 'required_capabilities', ...unusedKeys];
  const settings = reader.table('rules', file['rules'], ruleKeys);
  const weights = reader.table('scoring', file['scoring'], Object.keys(components));

  const rules: LocatedRule[] = [];
  const add = (key: string, kind: LocatedRule['kind'], expression: string, message: string) => {
    const line = reader.lineOf(key);
    rules.push({ name: key, kind, mode: 'enforce', message, expression, lines: [line, line] });
  };
  if (mode === 'enforce')
    add('measured', 'place', isMeasured, 'the latency of the node must have been measured');
  for (const [key, [value, title, max]] of Object.entries(limits)) {
    const bound = reader.number(settings, key, max);
    if (bound === 0) continue;
    const [operator, words] = key.startsWith('max') ? ['<=', 'at most'] : ['>=', 'at least'];
    const guard = pingLimits.includes(key) ? `!${isMeasured} || ` : '';
    const message = `the node’s ${title} must be ${words} ${bound}`;
    add(key, 'place', `${guard}${value} ${operator} ${double(bound)}`, message);
  }
  const required = settings['required_capabilities'] ?? [];
  if (!Array.isArray(required) || !required.every(isCapability))
    throw reader.invalid('required_capabilities', 'use a list of "container", "vm" or node tags');
  if (required.length > 0) {
    const tests = required.map((one) => capabilities.get(one) ?? `"${one}" in node.tags`);
    const message = `the node must have the capabilities ${required.join(', ')}`;
    add('required_capabilities', 'place', tests.join(' && '), message);
  }
  const score = scoreOf((key) => reader.number(weights, key, numberMax));
  add('scoring', 'prefer', score, 'weighted latency, price, reliability and number of tasks');
  const notes = unusedKeys
    .filter((key) => settings[key])
    .map((key) => `line ${reader.lineOf(key)}: ${key} has no effect, as in Hypercore; use scoring`);
  return { format: 'hypercore', name, rules, notes };
}

function isCapability(value: unknown): value is string {
  return typeof value === 'string' && /^[\w.:=/-]{1,64}$/.test(value);
}

/** All weights default to 0.25 if none is set. A node without measurements scores 0.5. */
function scoreOf(weightOf: (key: string) => number): string {
  const hasWeights = Object.keys(components).some((key) => weightOf(key) > 0);
  const terms = Object.entries(components).flatMap(([key, component]) => {
    const weight = hasWeights ? weightOf(key) : 0.25;
    return weight === 0 ? [] : `${double(weight)} * ${component}`;
  });
  return `${isMeasured} ? ${terms.join(' + ')} : 0.5`;
}

function parseJson(source: string): unknown {
  try {
    return JSON.parse(source);
  } catch (error) {
    const { details = '' } = toMusterError(error);
    throw invalidPolicy(jsonErrorLine(source), details.slice(0, 200), 'correct the JSON syntax');
  }
}
