/** Parses `.env` and `env_file` files in the dialect of Docker Compose. */
import { interpolate } from './interpolate.ts';
import type { Diagnostics } from './value.ts';

export interface EnvFile {
  /** The path to show in diagnostics. */
  readonly file: string;
  readonly text: string;
  /** Take values literally, as `docker run --env-file` does. */
  readonly isRaw?: boolean;
}

const escapes: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  $: '$$',
  '"': '"',
  '\\': '\\',
};

const assignment = /^(?:export\s+)?([\w.[\]-]+)\s*(?:[=:](.*))?$/s;

/** The total length of the values, which interpolation can multiply. */
const totalLengthMax = 4 << 20;

/**
 * Adds the variables of a file to `variables`. Diagnostics never quote the file, which may hold passwords.
 * @param outer Variables for interpolation. They take precedence over those of the file.
 */
export function readEnvFile(
  { file, text: original, isRaw = false }: EnvFile,
  variables: Map<string, string>,
  outer: (name: string) => string | undefined,
  diagnostics: Diagnostics,
): void {
  const lines = original.replace(/^\uFEFF/, '').split(/\r?\n/);
  let totalLength = 0;
  for (let index = 0; index < lines.length; index++) {
    const at = { file, line: index + 1, key: '' };
    const line = lines[index]?.trimStart() ?? '';
    if (line === '' || line.startsWith('#')) continue;
    const pattern = isRaw ? /^([^=\s]+)(?:=(.*))?$/s : assignment;
    const [, name, rest] = pattern.exec(line) ?? [];
    if (name === undefined) {
      diagnostics.problem(at, 'expected NAME=VALUE');
      continue;
    }
    const expand = (text: string) =>
      interpolate(text, {
        variable: (other) => outer(other) ?? variables.get(other),
        unset: (other) => diagnostics.note(at, unsetNote(other)),
        problem: (message) => diagnostics.problem(at, message),
      });
    let value = rest ?? outer(name);
    if (rest !== undefined && !isRaw) {
      const quote = /^\s*(["'])/.exec(rest)?.[1];
      if (quote === undefined) value = expand(rest.trimStart().split(' #', 1)[0]?.trimEnd() ?? '');
      else {
        const quoted = readQuoted(rest.trimStart().slice(1), lines, index, quote);
        if (quoted === undefined) return diagnostics.problem(at, 'the quoted value is not closed');
        index = quoted.lastIndex;
        value =
          quote === "'"
            ? quoted.text.replaceAll("\\'", "'")
            : expand(quoted.text.replace(/\\(.)/gs, (all, code: string) => escapes[code] ?? all));
      }
    }
    if (value !== undefined) variables.set(name, value);
    totalLength += value?.length ?? 0;
    if (totalLength > totalLengthMax) return diagnostics.problem(at, 'the values are too long');
  }
}

/** An assignment, which can span several lines, or any other line. */
export interface EnvEntry {
  readonly name: string | undefined;
  /** Without quotes, and before escapes and variables are replaced. */
  readonly value: string;
  readonly text: string;
}

/** Splits a file into entries whose texts, joined by line feeds, are the file. */
export function entriesOf(text: string): readonly EnvEntry[] {
  const lines = text.split('\n');
  const entries: EnvEntry[] = [];
  for (let index = 0; index < lines.length; index++) {
    const first = index;
    const [, name, given = ''] = assignment.exec(lines[index]?.trimStart() ?? '') ?? [];
    const rest = given.trimStart();
    const quote = /^["']/.exec(rest)?.[0];
    const quoted = quote === undefined ? undefined : readQuoted(rest.slice(1), lines, index, quote);
    if (quote !== undefined) index = quoted?.lastIndex ?? lines.length - 1;
    const value = quoted?.text ?? rest.split(' #', 1)[0]?.trimEnd() ?? '';
    entries.push({ name, value, text: lines.slice(first, index + 1).join('\n') });
  }
  return entries;
}

export function unsetNote(name: string): string {
  return `the variable ${name} is not set, so it is replaced with an empty string`;
}

/** Reads up to the closing quote, which may be on a later line. */
function readQuoted(first: string, lines: readonly string[], start: number, quote: string) {
  const parts: string[] = [];
  for (let index = start; index < lines.length; index++) {
    const line = index === start ? first : (lines[index] ?? '');
    for (let at = 0; at < line.length; at++) {
      if (line[at] === '\\') at += 1;
      else if (line[at] === quote) {
        return { text: [...parts, line.slice(0, at)].join('\n'), lastIndex: index };
      }
    }
    parts.push(line);
  }
  return undefined;
}
