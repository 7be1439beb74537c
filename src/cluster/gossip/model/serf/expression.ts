import { serfLimits } from '../wire/limits.ts';

/**
 * Regular expressions as Go's regexp knows them (RE2), as far as filters of tags need them, in time that
 * grows only with the length of expression and text: an expression comes from the network, and JavaScript's
 * own engine can be made to run for years. No captures; letters are code points.
 */
export function matchesExpression(expression: string, text: string): boolean {
  const program = compile(expression);
  return program !== undefined && run(program, text);
}

type Test = (code: number) => boolean;
type Assertion = 'start' | 'end' | 'boundary' | 'noBoundary';
type Instruction =
  | { readonly kind: 'test'; readonly test: Test }
  | { readonly kind: 'assert'; readonly assertion: Assertion }
  | { readonly kind: 'split'; readonly to: number }
  | { readonly kind: 'jump'; readonly to: number }
  | { readonly kind: 'match' };

const newline = 10;

const isWord: Test = (code) => /^\w$/.test(String.fromCodePoint(code));

/** Runs all alternatives at once: a set of places in the program, moved by one letter at a time. */
function run(program: readonly Instruction[], text: string): boolean {
  const codes = Array.from(text, (letter) => letter.codePointAt(0) ?? 0);
  let places = new Set<number>();
  for (let at = 0; at <= codes.length; at++) {
    if (follow(program, 0, { codes, at }, places)) return true;
    const code = codes[at];
    if (code === undefined) return false;
    const next = new Set<number>();
    for (const place of places) {
      const instruction = program[place];
      if (instruction?.kind !== 'test' || !instruction.test(code)) continue;
      if (follow(program, place + 1, { codes, at: at + 1 }, next)) return true;
    }
    places = next;
  }
  return false;
}

interface Cursor {
  readonly codes: readonly number[];
  readonly at: number;
}

/** Adds all places reached without a letter; true when the end of the program is among them. */
function follow(
  program: readonly Instruction[],
  start: number,
  cursor: Cursor,
  places: Set<number>,
): boolean {
  const todo = [start];
  for (let place = todo.pop(); place !== undefined; place = todo.pop()) {
    if (places.has(place)) continue;
    places.add(place);
    const instruction = program[place];
    if (instruction?.kind === 'match') return true;
    if (instruction?.kind === 'jump') todo.push(instruction.to);
    else if (instruction?.kind === 'split') todo.push(place + 1, instruction.to);
    else if (instruction?.kind === 'assert' && holds(instruction.assertion, cursor))
      todo.push(place + 1);
  }
  return false;
}

function holds(assertion: Assertion, { codes, at }: Cursor): boolean {
  if (assertion === 'start') return at === 0;
  if (assertion === 'end') return at === codes.length;
  const before = codes[at - 1];
  const after = codes[at];
  const isBoundary =
    (before !== undefined && isWord(before)) !== (after !== undefined && isWord(after));
  return isBoundary === (assertion === 'boundary');
}

/** The program of an expression; undefined when it is malformed, unsupported or too long. */
function compile(expression: string): readonly Instruction[] | undefined {
  try {
    return new Compiler(expression).compile();
  } catch (error) {
    if (error instanceof MalformedExpression) return undefined;
    throw error;
  }
}

class MalformedExpression extends Error {}

const classes: ReadonlyMap<string, Test> = new Map([
  ['d', (code: number) => code >= 48 && code <= 57],
  ['w', isWord],
  ['s', (code: number) => /^[\t\n\f\r ]$/.test(String.fromCodePoint(code))],
]);
const controls: ReadonlyMap<string, string> = new Map([
  ['n', '\n'],
  ['r', '\r'],
  ['t', '\t'],
  ['f', '\f'],
  ['v', '\v'],
]);
const assertions: ReadonlyMap<string, Assertion> = new Map([
  ['A', 'start'],
  ['z', 'end'],
  ['b', 'boundary'],
  ['B', 'noBoundary'],
]);
/** How often something may be repeated by number; Go allows 1000. */
const repeatMax = 1000;
const groupDepthMax = 100;

/** A recursive descent over the expression; every part becomes a piece of program with relative jumps. */
class Compiler {
  readonly #letters: readonly string[];
  #at = 0;
  #depth = 0;
  #ignoreCase = false;
  #dotAll = false;

  constructor(expression: string) {
    this.#letters = Array.from(expression);
  }

  compile(): readonly Instruction[] {
    const piece = this.#alternatives();
    if (this.#at < this.#letters.length) throw new MalformedExpression('an unmatched )');
    return bound([...piece, { kind: 'match' }]);
  }

  #take(letter: string): boolean {
    if (this.#letters[this.#at] !== letter) return false;
    this.#at += 1;
    return true;
  }

  #next(): string {
    const letter = this.#letters[this.#at];
    if (letter === undefined) throw new MalformedExpression('it ends too early');
    this.#at += 1;
    return letter;
  }

  #alternatives(): readonly Instruction[] {
    let piece = this.#sequence();
    while (this.#take('|')) {
      const other = this.#sequence();
      piece = bound([
        { kind: 'split', to: piece.length + 2 },
        ...shift(piece, 1),
        { kind: 'jump', to: piece.length + other.length + 2 },
        ...shift(other, piece.length + 2),
      ]);
    }
    return piece;
  }

  #sequence(): readonly Instruction[] {
    let piece: readonly Instruction[] = [];
    for (;;) {
      const letter = this.#letters[this.#at];
      if (letter === undefined || letter === '|' || letter === ')') return piece;
      const item = this.#repeated(this.#item());
      piece = bound([...piece, ...shift(item, piece.length)]);
    }
  }

  #repeated(item: readonly Instruction[]): readonly Instruction[] {
    if (this.#take('*')) return this.#lazy(star(item));
    if (this.#take('+')) return this.#lazy(repeat(item, 1, Infinity));
    if (this.#take('?')) return this.#lazy(repeat(item, 0, 1));
    const rest = this.#letters.slice(this.#at, this.#at + 12).join('');
    const counted = /^\{(\d+)(,(\d*))?\}/.exec(rest);
    if (counted === null) return item;
    const [all, least = '', comma, most = ''] = counted;
    this.#at += all.length;
    const min = Number(least);
    const max = comma === undefined ? min : most === '' ? Infinity : Number(most);
    if (min > repeatMax || max < min || (max > repeatMax && max !== Infinity)) {
      throw new MalformedExpression('a bad repetition');
    }
    return this.#lazy(repeat(item, min, max));
  }

  /** Greedy or not makes no difference to whether it matches. */
  #lazy(piece: readonly Instruction[]): readonly Instruction[] {
    this.#take('?');
    if (/^[*+?]$/.test(this.#letters[this.#at] ?? '')) {
      throw new MalformedExpression('a repetition of a repetition');
    }
    return piece;
  }

  #item(): readonly Instruction[] {
    const letter = this.#next();
    if (letter === '(') return this.#group();
    if (letter === '[') return [{ kind: 'test', test: this.#set() }];
    if (letter === '.') return [{ kind: 'test', test: this.#anything() }];
    if (letter === '^') return [{ kind: 'assert', assertion: 'start' }];
    if (letter === '$') return [{ kind: 'assert', assertion: 'end' }];
    if (/^[*+?]$/.test(letter)) throw new MalformedExpression('nothing to repeat');
    if (letter !== '\\') return [{ kind: 'test', test: this.#literal(letter) }];
    const escaped = this.#next();
    const assertion = assertions.get(escaped);
    if (assertion !== undefined) return [{ kind: 'assert', assertion }];
    return [{ kind: 'test', test: this.#escape(escaped) }];
  }

  #anything(): Test {
    return this.#dotAll ? () => true : (code) => code !== newline;
  }

  #literal(letter: string): Test {
    const code = letter.codePointAt(0);
    if (!this.#ignoreCase) return (other) => other === code;
    const folded = letter.toLowerCase();
    return (other) => String.fromCodePoint(other).toLowerCase() === folded;
  }

  #escape(letter: string): Test {
    const known = classes.get(letter);
    if (known !== undefined) return known;
    const opposite = classes.get(letter.toLowerCase());
    if (opposite !== undefined) return (code) => !opposite(code);
    return this.#literal(this.#escapedLetter(letter));
  }

  #escapedLetter(letter: string): string {
    const control = controls.get(letter);
    if (control !== undefined) return control;
    if (letter === 'x') {
      const digits = this.#take('{') ? this.#until('}') : this.#next() + this.#next();
      const code = /^[\da-f]{1,6}$/i.test(digits) ? Number.parseInt(digits, 16) : Infinity;
      if (code > 0x10ffff) throw new MalformedExpression('a bad \\x');
      return String.fromCodePoint(code);
    }
    if (/^[\dA-Za-z]$/.test(letter)) throw new MalformedExpression(`an unknown \\${letter}`);
    return letter;
  }

  #until(end: string): string {
    let found = '';
    for (let letter = this.#next(); letter !== end; letter = this.#next()) found += letter;
    return found;
  }

  #group(): readonly Instruction[] {
    this.#depth += 1;
    if (this.#depth > groupDepthMax) throw new MalformedExpression('nested too deep');
    const ignoreCase = this.#ignoreCase;
    const dotAll = this.#dotAll;
    if (this.#take('?') && this.#groupHead()) {
      this.#depth -= 1;
      return [];
    }
    const piece = this.#alternatives();
    if (!this.#take(')')) throw new MalformedExpression('a missing )');
    this.#ignoreCase = ignoreCase;
    this.#dotAll = dotAll;
    this.#depth -= 1;
    return piece;
  }

  /** After `(?`: a name, flags, or nothing. True when it was flags for the rest of the group around. */
  #groupHead(): boolean {
    if (this.#take('P') || this.#letters[this.#at] === '<') {
      if (!this.#take('<') || !/^\w+$/.test(this.#until('>'))) {
        throw new MalformedExpression('a bad name');
      }
      return false;
    }
    let isOn = true;
    for (let letter = this.#next(); ; letter = this.#next()) {
      if (letter === ':') return false;
      if (letter === ')') return true;
      if (letter === '-') isOn = false;
      else if (letter === 'i') this.#ignoreCase = isOn;
      else if (letter === 's') this.#dotAll = isOn;
      else throw new MalformedExpression('an unknown flag');
    }
  }

  #set(): Test {
    const isNegated = this.#take('^');
    const tests: Test[] = [];
    let isFirst = true;
    while (isFirst || this.#letters[this.#at] !== ']') {
      isFirst = false;
      tests.push(this.#setItem());
    }
    this.#at += 1;
    return (code) => tests.some((test) => test(code)) !== isNegated;
  }

  #setItem(): Test {
    const letter = this.#next();
    if (letter === '[' && this.#letters[this.#at] === ':') {
      throw new MalformedExpression('named classes are not known');
    }
    const isClass = letter === '\\' && /^[dwsDWS]$/.test(this.#letters[this.#at] ?? '');
    if (isClass) return this.#escape(this.#next());
    const low = letter === '\\' ? this.#escapedLetter(this.#next()) : letter;
    const isRange = this.#letters[this.#at] === '-' && this.#letters[this.#at + 1] !== ']';
    if (!isRange) return this.#literal(low);
    this.#at += 1;
    const end = this.#next();
    const high = end === '\\' ? this.#escapedLetter(this.#next()) : end;
    const [from = 0, to = 0] = [low.codePointAt(0), high.codePointAt(0)];
    if (to < from) throw new MalformedExpression('a bad range');
    const isInside: Test = (code) => code >= from && code <= to;
    if (!this.#ignoreCase) return isInside;
    return (code) => {
      const other = String.fromCodePoint(code);
      return [other.toLowerCase(), other.toUpperCase()].some((c) =>
        isInside(c.codePointAt(0) ?? 0),
      );
    };
  }
}

function bound(piece: readonly Instruction[]): readonly Instruction[] {
  if (piece.length > serfLimits.expressionSizeMax) throw new MalformedExpression('too long');
  return piece;
}

/** The piece as it stands `by` places further on. */
function shift(piece: readonly Instruction[], by: number): readonly Instruction[] {
  return piece.map((instruction) =>
    'to' in instruction ? { ...instruction, to: instruction.to + by } : instruction,
  );
}

function star(item: readonly Instruction[]): readonly Instruction[] {
  return bound([
    { kind: 'split', to: item.length + 2 },
    ...shift(item, 1),
    { kind: 'jump', to: 0 },
  ]);
}

function repeat(item: readonly Instruction[], min: number, max: number): readonly Instruction[] {
  let piece: readonly Instruction[] = [];
  const add = (more: readonly Instruction[]) => {
    piece = bound([...piece, ...shift(more, piece.length)]);
  };
  for (let i = 0; i < min; i++) add(item);
  if (max === Infinity) add(star(item));
  else {
    for (let i = min; i < max; i++) {
      add([{ kind: 'split', to: item.length + 1 }, ...shift(item, 1)]);
    }
  }
  return piece;
}
