/** The values of a Compose file, each with its location, and the problems found in them. */
import { compareNames } from '../../../../lib/compare-names.ts';
import { mostSimilar } from '../../../../lib/suggestions.ts';

export interface Location {
  /** The path of the file, relative to the project directory if the file is inside it. */
  readonly file: string;
  readonly line: number;
  /** The path of the key, such as `services.web.ports`. Empty for the file as a whole. */
  readonly key: string;
}

export interface Diagnostic extends Location {
  readonly message: string;
}

/** Collects problems, which prevent a deployment, and notes, which the plan prints. */
export class Diagnostics {
  readonly #problems = new Map<string, Diagnostic>();
  readonly #notes = new Map<string, Diagnostic>();

  problem(at: Location, message: string): void {
    add(this.#problems, at, message);
  }

  note(at: Location, message: string): void {
    add(this.#notes, at, message);
  }

  get problems(): readonly Diagnostic[] {
    return sorted(this.#problems);
  }

  get notes(): readonly Diagnostic[] {
    return sorted(this.#notes);
  }
}

const diagnosticsMax = 500;
const messageLengthMax = 1000;

/** A line that is used several times, through an anchor or `extends`, is reported once. */
function add(all: Map<string, Diagnostic>, { file, line, key }: Location, text: string): void {
  const message = text.slice(0, messageLengthMax);
  const id = `${file}:${line}:${key.split('.').at(-1)}:${message}`;
  if (all.size < diagnosticsMax && !all.has(id)) all.set(id, { file, line, key, message });
}

function sorted(all: ReadonlyMap<string, Diagnostic>): readonly Diagnostic[] {
  return [...all.values()].toSorted((a, b) => compareNames(a.file, b.file) || a.line - b.line);
}

export function describeDiagnostic({ file, line, key, message }: Diagnostic): string {
  return `${file}, line ${line}: ${key === '' ? '' : `${key}: `}${message}`;
}

/** Scalars are stored as text, because interpolation makes any of them a string. */
type Data = string | null | readonly Value[] | ReadonlyMap<string, Value>;

const isList = (data: Data): data is readonly Value[] => Array.isArray(data);

/** The tags that change how a value is merged with the value of an earlier file. */
export type MergeTag = 'reset' | 'override';

const nanosecondsPerUnit: Readonly<Record<string, number>> = {
  ns: 1,
  us: 1e3,
  µs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  h: 3600e9,
  d: 86_400e9,
  w: 604_800e9,
};

/**
 * An immutable value. The methods that read it as a given type never throw: they report a problem and
 * return undefined or an empty collection, so that one pass finds every problem.
 */
export class Value {
  readonly data: Data;
  readonly at: Location;
  readonly tag: MergeTag | undefined;
  readonly #diagnostics: Diagnostics;

  constructor(data: Data, at: Location, diagnostics: Diagnostics, tag?: MergeTag) {
    this.data = data;
    this.at = at;
    this.tag = tag;
    this.#diagnostics = diagnostics;
  }

  /** Returns other data with the same location and tag. */
  with(data: Data): Value {
    return new Value(data, this.at, this.#diagnostics, this.tag);
  }

  /** Returns a value with the given data, this value's location and no YAML tag. */
  part(data: Data): Value {
    return new Value(data, this.at, this.#diagnostics);
  }

  /** Returns a mapping with this location. Undefined fields are omitted. */
  withFields(fields: Readonly<Record<string, Value | string | undefined>>): Value {
    const entries = Object.entries(fields).flatMap(([key, field]) =>
      field === undefined
        ? []
        : [[key, field instanceof Value ? field : this.part(field)] as const],
    );
    return this.with(new Map(entries));
  }

  problem(message: string): undefined {
    this.#diagnostics.problem(this.at, message);
    return undefined;
  }

  /** Reports a problem, and returns the result with which reading continues. */
  recover<Result>(result: Result, message: string): Result {
    this.problem(message);
    return result;
  }

  note(message: string): void {
    this.#diagnostics.note(this.at, message);
  }

  get isMapping(): boolean {
    return this.data instanceof Map;
  }

  get isList(): boolean {
    return isList(this.data);
  }

  /** The entries of a mapping. Null counts as an empty mapping. */
  entries(): ReadonlyMap<string, Value> {
    if (this.data instanceof Map) return this.data;
    if (this.data !== null) this.problem('expected a mapping');
    return new Map();
  }

  /** The items of a list. Null counts as an empty list. */
  items(): readonly Value[] {
    if (isList(this.data)) return this.data;
    if (this.data !== null) this.problem('expected a list');
    return [];
  }

  /** The value of a key, or undefined if it is absent or null. */
  get(key: string): Value | undefined {
    const value = this.entries().get(key);
    return value?.data === null ? undefined : value;
  }

  /** Returns the values of the known keys, and reports any other key that is not an `x-` extension. */
  fields<Key extends string>(...known: readonly Key[]): { readonly [It in Key]?: Value } {
    const found: { [It in Key]?: Value } = {};
    for (const [key, value] of this.entries()) {
      const name = known.find((one) => one === key);
      if (name === undefined) {
        if (!key.startsWith('x-')) value.unknownKey(key, known);
      } else if (value.data !== null) found[name] = value;
    }
    return found;
  }

  unknownKey(key: string, known: readonly string[]): void {
    const similar = mostSimilar(key.slice(0, 64), known);
    this.problem(`unknown key${similar === undefined ? '' : `; did you mean ${similar}?`}`);
  }

  text(): string | undefined {
    return typeof this.data === 'string' ? this.data : this.problem('expected a string');
  }

  texts(): string[] {
    return this.items().flatMap((item) => item.text() ?? []);
  }

  choice<Choice extends string>(...choices: readonly Choice[]): Choice | undefined {
    const found = choices.find((choice) => choice === this.data);
    return found ?? this.#expected(`one of ${choices.join(', ')}`);
  }

  boolean(): boolean | undefined {
    if (this.#match(/^(true|yes|y|on)$/i)) return true;
    return this.#match(/^(false|no|n|off)$/i) ? false : this.#expected('true or false');
  }

  integer(min = 0, max = Number.MAX_SAFE_INTEGER): number | undefined {
    const number = Number(this.#match(/^-?\d+$/)?.[0]);
    if (number >= min && number <= max) return number;
    const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
    return this.#expected(`an integer ${range}`);
  }

  number(): number | undefined {
    const text = this.#match(/^(\d+(\.\d*)?|\.\d+)$/)?.[0];
    return text === undefined ? this.#expected('a number') : Number(text);
  }

  /** Permission bits. A leading zero means octal. */
  mode(): number | undefined {
    const octal = this.#match(/^0o?([0-7]{1,4})$/)?.[1];
    return octal === undefined ? this.integer(0, 0o7777) : Number.parseInt(octal, 8);
  }

  /** A size such as `512m` or `1.5GB`. As in Docker, all units are powers of 1024. */
  bytes(): number | undefined {
    const [, number, unit = ''] = this.#match(/^(\d+(?:\.\d+)?) ?(?:([kmgtp])i?)?b?$/i) ?? [];
    if (number === undefined) return this.#expected('a size such as 512m or 2gb');
    const power = unit === '' ? 0 : 'kmgtp'.indexOf(unit.toLowerCase()) + 1;
    return Math.floor(Number(number) * 1024 ** power);
  }

  /** A duration in Go's syntax, such as `1m30s`. */
  durationMs(): number | undefined {
    const text = this.#match(/^(0|(\d+(\.\d+)?(ns|us|µs|ms|[smhdw]))+)$/)?.[0];
    if (text === undefined) return this.#expected('a duration such as 30s or 1m30s');
    const parts = [...text.matchAll(/([\d.]+)(\D+)/g)].map(
      ([, number, unit = '']) => Number(number) * (nanosecondsPerUnit[unit] ?? 0),
    );
    return Math.round(parts.reduce((sum, part) => sum + part, 0) / 1e6);
  }

  /** The value as JSON data. */
  toJSON(): unknown {
    if (this.isList) return this.items().map((item) => item.toJSON());
    if (!this.isMapping) return this.data;
    return Object.fromEntries([...this.entries()].map(([key, value]) => [key, value.toJSON()]));
  }

  #match(pattern: RegExp): RegExpExecArray | null {
    return typeof this.data === 'string' && this.data.length <= 64 ? pattern.exec(this.data) : null;
  }

  #expected(what: string): undefined {
    const found = typeof this.data === 'string' ? `, found "${this.data.slice(0, 64)}"` : '';
    return this.problem(`expected ${what}${found}`);
  }
}
