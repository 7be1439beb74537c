/** Parses Muster's policy format: a TOML file of `[[rule]]` tables. */

import { parse, TomlError } from 'smol-toml';
import { suggestionFor } from '../../../lib/suggestions.ts';
import { policyRuleKinds, policyRuleModes } from '../../scheduler/placement/task-policy.ts';
import {
  invalidPolicy,
  isTable,
  type LocatedRule,
  lineAt,
  namePattern,
  nameRule,
  type PolicyDefinition,
} from './definition.ts';

const ruleKeys = ['name', 'message', 'mode', ...policyRuleKinds];
const layout =
  'write each rule as a [[rule]] table with name, message, mode, and one of admit, place or prefer';
const messageLengthMax = 300;

/** Throws INVALID_ARGUMENT with the line of the first problem. */
export function parseTomlPolicy(source: string): PolicyDefinition {
  const { rule: tables, ...others } = parseToml(source);
  const { top, rules: places } = locate(source);
  const [other] = Object.keys(others);
  if (other !== undefined)
    throw invalidPolicy(top.get(other)?.line ?? null, `unknown key ${other.slice(0, 64)}`, layout);
  const firstLine = top.get('rule')?.line ?? null;
  if (!Array.isArray(tables) || tables.length === 0 || !tables.every(isTable))
    throw invalidPolicy(firstLine, 'the file has no [[rule]] table', layout);
  const names = new Set<string>();
  const rules = tables.map((table, at) => {
    const place = places[at] ?? { line: firstLine ?? 1, keys: new Map() };
    const rule = ruleOf(table, place);
    if (names.has(rule.name))
      throw invalidPolicy(place.line, `two rules are named ${rule.name}`, 'rename one of them');
    names.add(rule.name);
    return rule;
  });
  return { format: 'toml', name: null, rules, notes: [] };
}

function parseToml(source: string): Readonly<Record<string, unknown>> {
  try {
    return parse(source);
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    const [problem = ''] = error.message.split('\n');
    throw invalidPolicy(error.line, problem, 'correct the TOML syntax; expressions must be quoted');
  }
}

function ruleOf(table: Readonly<Record<string, unknown>>, { line, keys }: RulePlace): LocatedRule {
  const lineOf = (key: string) => keys.get(key)?.line ?? line;
  const texts = new Map<string, string>();
  for (const [key, value] of Object.entries(table)) {
    if (!ruleKeys.includes(key)) {
      const problem = `unknown key ${key.slice(0, 64)}`;
      throw invalidPolicy(lineOf(key), problem, suggestionFor(key, ruleKeys, layout));
    }
    if (typeof value !== 'string')
      throw invalidPolicy(lineOf(key), `${key} must be a string`, 'put the value in quotes');
    texts.set(key, value);
  }
  const name = texts.get('name') ?? '';
  if (!namePattern.test(name))
    throw invalidPolicy(lineOf('name'), 'the name of the rule is missing or not valid', nameRule);
  const [kind, second] = policyRuleKinds.filter((one) => texts.has(one));
  if (kind === undefined || second !== undefined) {
    const problem = `the rule ${name} must have exactly one of admit, place and prefer`;
    throw invalidPolicy(second === undefined ? line : lineOf(second), problem, layout);
  }
  const mode = policyRuleModes.find((one) => one === (texts.get('mode') ?? 'enforce'));
  if (mode === undefined)
    throw invalidPolicy(lineOf('mode'), 'unknown mode', 'use "enforce" or "warn"');
  const expression = texts.get(kind) ?? '';
  const oneLine = (text: string) => text.trim().replaceAll(/\s+/g, ' ');
  const message =
    oneLine(texts.get('message') ?? '') || oneLine(expression).slice(0, messageLengthMax);
  if (message.length > messageLengthMax) {
    const suggestion = `use at most ${messageLengthMax} characters`;
    throw invalidPolicy(lineOf('message'), 'the message is too long', suggestion);
  }
  return { name, kind, mode, message, expression, lines: keys.get(kind)?.value ?? [line, line] };
}

interface KeyPlace {
  readonly line: number;
  /** The first and last line of the text of a string value. */
  value?: readonly [number, number];
}

interface RulePlace {
  readonly line: number;
  readonly keys: Map<string, KeyPlace>;
}

const tokens = new RegExp(
  [
    /^[ \t]*\[\[?[ \t]*["']?(?<table>[\w.-]+)/,
    /^[ \t]*["']?(?<key>[\w-]+)["']?[ \t]*[=.]/,
    /(?<text>"""(?:\\[\s\S]|[^\\])*?"{3,5}|'''[\s\S]*?'{3,5}|"(?:\\.|[^"\\])*"|'[^']*')/,
    /#.*/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gm',
);

/** Finds the lines of the keys in a valid TOML document, which the parser does not report. */
function locate(source: string) {
  const top = new Map<string, KeyPlace>();
  const rules: RulePlace[] = [];
  let keys = top;
  let last: KeyPlace | undefined;
  let line = 1;
  let offset = 0;
  for (const { index, groups: { table, key, text } = {} } of source.matchAll(tokens)) {
    line += lineAt(source.slice(offset, index), index) - 1;
    offset = index;
    if (table !== undefined) {
      if (!top.has(table)) top.set(table, { line });
      keys = new Map();
      if (table === 'rule') rules.push({ line, keys });
    } else if (key !== undefined) {
      last = { line };
      keys.set(key, last);
    } else if (text !== undefined && last !== undefined) {
      // TOML drops a line break that directly follows the opening quotes.
      const first = line + Number(/^...\r?\n/.test(text));
      last.value ??= [first, line + lineAt(text, text.length) - 1];
    }
  }
  return { top, rules };
}
