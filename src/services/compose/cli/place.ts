/** A value in a Compose file together with its location, for error messages. */
import type { LineCounter } from 'yaml';
import { type Document, isAlias, isMap, isNode, isScalar, isSeq } from 'yaml';
import { toMusterError } from '../../../lib/errors.ts';

/** The document being parsed and the problems found so far. */
export interface ComposeSource {
  readonly document: Document;
  readonly lines: LineCounter;
  readonly problems: { readonly line: number; readonly text: string }[];
}

type Path = readonly (string | number)[];

/** A YAML value with its position. Accessors record a problem if the value has the wrong type. */
export class YamlValue {
  readonly #source: ComposeSource;
  readonly #path: Path;
  readonly value: unknown;

  constructor(source: ComposeSource, value: unknown, path: Path = []) {
    this.#source = source;
    this.#path = path;
    this.value = value;
  }

  /** The value's key, or its index in a list. */
  get key(): string {
    return String(this.#path.at(-1) ?? '');
  }

  problem(text: string): void {
    const where = this.#path.join('.');
    const line = lineOf(this.#source, this.#path);
    this.#source.problems.push({ line, text: where === '' ? text : `${where}: ${text}` });
  }

  /** Returns the result of `read`, or records its error as a problem and returns undefined. */
  try<Result>(read: () => Result): Result | undefined {
    try {
      return read();
    } catch (error) {
      this.problem(toMusterError(error).message);
      return undefined;
    }
  }

  get isMap(): boolean {
    return typeof this.value === 'object' && this.value !== null && !Array.isArray(this.value);
  }

  fields(): readonly YamlValue[] {
    if (this.value === null || this.value === undefined) return [];
    if (!this.isMap) {
      this.problem('expected a mapping');
      return [];
    }
    return Object.entries(this.value).map(([key, value]) => this.#inner(key, value));
  }

  /** Returns the items of a list. A single value is treated as a list of one. */
  items(): readonly YamlValue[] {
    if (!Array.isArray(this.value)) return this.value === null ? [] : [this];
    return this.value.map((value: unknown, index) => this.#inner(index, value));
  }

  #inner(key: string | number, value: unknown): YamlValue {
    return new YamlValue(this.#source, value, [...this.#path, key]);
  }

  text(): string {
    const { value } = this;
    if (typeof value === 'string') return value;
    if (typeof value === 'number' || typeof value === 'boolean') return String(value);
    this.problem('expected a string');
    return '';
  }

  number(): number {
    const text = this.text();
    if (/^\d+(\.\d+)?$/.test(text)) return Number(text);
    this.problem('expected a number');
    return 0;
  }
}

/** Returns the line of the key at `path`, or of its nearest ancestor that appears in the file. */
function lineOf({ document, lines }: ComposeSource, path: Path): number {
  let node: unknown = document.contents;
  let line = 1;
  for (const key of path) {
    const target = isAlias(node) ? node.resolve(document) : node;
    const pair = isMap(target)
      ? target.items.find((one) => isScalar(one.key) && String(one.key.value) === key)
      : undefined;
    const item = isSeq(target) && typeof key === 'number' ? target.items[key] : undefined;
    const found = pair?.key ?? item;
    if (!isNode(found) || !found.range) break;
    ({ line } = lines.linePos(found.range[0]));
    node = pair === undefined ? item : pair.value;
  }
  return line;
}
