/** Mutates valid samples into hostile inputs, at the JSON, text and byte levels. */
import type { Random } from '../../src/lib/testing/random.ts';

/** Values that tend to break parsers. */
const hostileValues: readonly unknown[] = [
  null,
  true,
  '',
  0,
  -1,
  1.5,
  1e308,
  -0,
  2 ** 53,
  '\u0000',
  '../../etc/passwd',
  'a\n/../../x',
  '__proto__',
  'constructor',
  '\ud800',
  '\u202e',
  'x'.repeat(5000),
  [],
  {},
  [[[[[[]]]]]],
  { toString: 1, valueOf: null, length: 9 },
];

const hostileTexts = [
  '"',
  '\\',
  '{',
  '}',
  '[',
  ']',
  ',',
  ':',
  '\0',
  '\n',
  '\r\n',
  '..',
  '/',
  '=',
  '#',
  '\u{1F600}',
  'é',
  '\ufeff',
  '_',
  '-',
  '9'.repeat(40),
  '1e999',
  '𝟙',
  '%s',
  '${x}',
];
const hostileKeys = [
  '',
  '__proto__',
  'constructor',
  'toString',
  'length',
  'a\u0000',
  'x'.repeat(5000),
];
const keysMax = 40;
/**
 * Maximum copies of one item. An input is expanded only once, since nested copies would exhaust
 * memory.
 */
const copiesMax = 1500;

/** Generates hostile inputs from samples. The same random sequence gives the same inputs. */
export class Mutator {
  readonly #random: Random;
  readonly #samples: readonly string[];
  readonly #areJson: boolean;
  #mayCopy = true;

  constructor(random: Random, samples: readonly string[]) {
    this.#random = random;
    this.#samples = samples;
    this.#areJson = samples.every((sample) => /^\{.*\}$/.test(sample));
  }

  /** Returns the next input, which may be invalid UTF-8. */
  next(): Uint8Array {
    let text = this.#random.pick(this.#samples);
    const isJson = this.#areJson;
    if (isJson && this.#random.chance(0.7)) text = this.#mutateJson(text);
    if (!isJson || this.#random.chance(0.4))
      text = this.#repeat(text, (part) => this.#mutateText(part));
    const bytes: Uint8Array = new TextEncoder().encode(text);
    return this.#random.chance(0.2)
      ? this.#repeat(bytes, (part) => this.#mutateBytes(part))
      : bytes;
  }

  #repeat<Item>(item: Item, change: (item: Item) => Item): Item {
    let changed = item;
    for (let count = this.#random.integer(1, 4); count > 0; count--) changed = change(changed);
    return changed;
  }

  #mutateText(text: string): string {
    const random = this.#random;
    const at = random.integer(0, text.length);
    const to = Math.min(text.length, at + random.integer(0, 8));
    const head = text.slice(0, at);
    const middle = text.slice(at, to);
    const tail = text.slice(to);
    switch (random.integer(0, 5)) {
      case 0:
        return head + tail;
      case 1:
        return head + random.pick(hostileTexts) + middle + tail;
      case 2:
        return head + random.pick(hostileTexts) + tail;
      case 3:
        return head + middle.repeat(random.integer(2, 50)) + tail;
      case 4:
        return head + tail + random.pick(this.#samples).slice(at);
      default:
        return head + String.fromCharCode(random.integer(0, 0xffff)) + tail;
    }
  }

  #mutateBytes(bytes: Uint8Array): Uint8Array {
    const copy = Uint8Array.from(bytes);
    if (copy.length > 0)
      copy[this.#random.integer(0, copy.length - 1)] = this.#random.integer(0, 255);
    return copy;
  }

  #mutateJson(text: string): string {
    const value: unknown = JSON.parse(text);
    this.#mayCopy = true;
    const changed = this.#repeat(value, (whole) => this.#mutateValue(whole, 6));
    return JSON.stringify(changed) ?? 'null';
  }

  /** Descends a random path of at most `levels` levels, and mutates the value at its end. */
  #mutateValue(value: unknown, levels: number): unknown {
    const random = this.#random;
    if (typeof value !== 'object' || value === null || levels === 0 || random.chance(0.1)) {
      return random.chance(0.3) && typeof value === 'string'
        ? this.#mutateText(value)
        : random.pick(hostileValues);
    }
    if (Array.isArray(value)) return this.#mutateArray(value, levels);
    const entries = Object.entries(value);
    const [key = 'x', inner] = entries.length > 0 ? random.pick(entries) : [];
    const others = entries.filter(([other]) => other !== key);
    if (random.chance(0.1)) return Object.fromEntries(others);
    if (random.chance(0.1)) return { ...value, [random.pick(hostileKeys)]: inner };
    if (this.#mayCopy && random.chance(0.05)) {
      this.#mayCopy = false;
      const many = Array.from({ length: keysMax }, (_, index) => [`${key}${index}`, inner]);
      return Object.fromEntries([...entries, ...many]);
    }
    return { ...value, [key]: this.#mutateValue(inner, levels - 1) };
  }

  #mutateArray(items: readonly unknown[], levels: number): unknown[] {
    const random = this.#random;
    if (items.length === 0) return [random.pick(hostileValues)];
    const index = random.integer(0, items.length - 1);
    if (this.#mayCopy && random.chance(0.2)) {
      this.#mayCopy = false;
      return Array.from({ length: random.integer(2, copiesMax) }, () => items[index]);
    }
    return items.map((item, at) => (at === index ? this.#mutateValue(item, levels - 1) : item));
  }
}
