/** Parses the YAML of a Compose file into values, resolving anchors and interpolating variables. */

import {
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  parseAllDocuments,
  type Scalar,
  visit,
} from 'yaml';
import { lookUp } from '../../../../lib/pick.ts';
import { serviceLimits } from '../../../services/limits.ts';
import { unsetNote } from './env-file.ts';
import { interpolate } from './interpolate.ts';
import { type Diagnostics, type Location, type MergeTag, Value } from './value.ts';

/** The work that loading may still do. Aliases, `extends` and `include` can multiply a small input. */
export class Budget {
  #left = 100_000;

  /** Returns false, and reports a problem, if the budget is exhausted. */
  spend(cost: number, at: Location, diagnostics: Diagnostics): boolean {
    const wasLeft = this.#left >= 0;
    this.#left -= cost;
    if (wasLeft && this.#left < 0) {
      diagnostics.problem(
        at,
        'the project is too large after expanding aliases, extends and include',
      );
    }
    return this.#left >= 0;
  }
}

export interface ParseContext {
  readonly diagnostics: Diagnostics;
  readonly budget: Budget;
  variable(name: string): string | undefined;
}

const depthMax = 64;
/** Text of this length costs as much as one value. */
const charactersPerValue = 32;
/** The parser's time grows with the number of tokens. */
const tokensMax = serviceLimits.composeTokensMax;
const tokensPerValue = 4;
/** Creating a syntax error takes as long as converting this many values. */
const valuesPerError = 4;
const mergeTags: Readonly<Record<string, MergeTag>> = {
  '!reset': 'reset',
  '!override': 'override',
};

/** Returns the documents of a file. A document with a syntax error is reported and omitted. */
export function parseComposeFile(text: string, file: string, context: ParseContext): Value[] {
  const { diagnostics, budget } = context;
  const start = { file, line: 1, key: '' };
  if (!budget.spend(text.length / charactersPerValue, start, diagnostics)) return [];
  const tokens = Iterator.from(new Lexer().lex(text))
    .take(tokensMax + 1)
    .toArray().length;
  if (tokens > tokensMax)
    diagnostics.problem(start, `the file is too large: it has more than ${tokensMax} YAML tokens`);
  if (!budget.spend(tokens / tokensPerValue, start, diagnostics) || tokens > tokensMax) return [];
  const lineCounter = new LineCounter();
  // The library's own check for duplicate keys takes quadratic time.
  const options = { lineCounter, prettyErrors: false, intAsBigInt: true, uniqueKeys: false };
  const lineOf = (node: unknown, otherwise: number) =>
    isNode(node) && node.range ? lineCounter.linePos(node.range[0]).line : otherwise;
  const targets = new Map<unknown, unknown>();

  function convert(node: unknown, at: Location, depth: number): Value {
    const tag = isNode(node) ? lookUp(mergeTags, node.tag) : undefined;
    const empty = new Value(null, at, diagnostics, tag);
    if (!budget.spend(1, at, diagnostics) || tag === 'reset') return empty;
    if (depth > depthMax) return empty.recover(empty, 'the value is nested too deeply');
    if (isAlias(node)) {
      if (targets.get(node) === undefined)
        empty.problem(`the anchor ${node.source} is not defined`);
      return convert(targets.get(node), at, depth + 1);
    }
    if (isSeq(node)) {
      return empty.with(
        node.items.map((item) => convert(item, { ...at, line: lineOf(item, at.line) }, depth + 1)),
      );
    }
    if (isMap(node)) {
      const own = new Map<string, Value>();
      const inherited: Value[] = [];
      for (const { key, value } of node.items) {
        const line = lineOf(key, at.line);
        const named = isAlias(key) ? targets.get(key) : key;
        const name = isScalar(named) ? (scalarText(named) ?? '') : '';
        if (name === '<<') {
          const merged = convert(value, { ...at, line }, depth + 1);
          inherited.push(...(merged.isList ? merged.items() : [merged]));
          continue;
        }
        const path = `${at.key}${at.key === '' ? '' : '.'}${name}`.slice(0, 200);
        const entry = convert(value, { file, line, key: path }, depth + 1);
        if (name === '' || name === '__proto__') entry.problem('this is not a valid key');
        else if (own.has(name)) entry.problem('the key is defined twice');
        else own.set(name, entry);
      }
      for (const [name, entry] of inherited.flatMap((mapping) => [...mapping.entries()])) {
        if (!own.has(name)) own.set(name, entry);
      }
      return empty.with(own);
    }
    const scalar = isScalar(node) ? scalarText(node) : null;
    if (scalar === null) return empty;
    const result = interpolate(scalar, {
      variable: context.variable,
      unset: (name) => empty.note(unsetNote(name)),
      problem: (message) => empty.problem(message),
    });
    budget.spend(Math.max(scalar.length, result.length) / charactersPerValue, at, diagnostics);
    return empty.with(result);
  }

  return parseAllDocuments(text, options).flatMap((document) => {
    for (const { message, pos } of document.errors) {
      const { line } = lineCounter.linePos(pos[0]);
      diagnostics.problem({ file, line, key: '' }, `invalid YAML: ${message}`);
    }
    budget.spend(document.errors.length * valuesPerError, start, diagnostics);
    if (document.errors.length > 0) return [];
    const anchors = new Map<string, unknown>();
    visit(document, {
      Node(_key, node) {
        if (isAlias(node)) targets.set(node, anchors.get(node.source));
        else if (node.anchor !== undefined) anchors.set(node.anchor, node);
      },
    });
    return convert(document.contents, start, 0);
  });
}

/** Docker Compose reads integers as YAML 1.1 does: `0440` is octal, and `1_000` is a thousand. */
function scalarText({ value, source = '', type, tag }: Scalar): string | null {
  if (value === null) return null;
  if (type === 'PLAIN' && tag === undefined && /^\d[\d_]{1,30}$/.test(source)) {
    const digits = source.replaceAll('_', '');
    return String(BigInt(/^0[0-7]+$/.test(digits) ? `0o${digits}` : digits));
  }
  if (typeof value === 'string') return value;
  const isPrimitive =
    typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean';
  return isPrimitive ? String(value) : source;
}
