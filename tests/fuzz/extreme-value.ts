/** Generates boundary values that conform to a JSON Schema. */
import type { TSchema } from '../../src/lib/schema.ts';
import type { Random } from '../../src/lib/testing/random.ts';

/** Strings that tend to break views, tables and terminals. */
const texts = [
  '',
  '__proto__',
  'constructor',
  '\0',
  '\u001b[2J\u001b]0;x\u0007',
  '<img src=x onerror=alert(1)>',
  '\u202e\ud800',
  '-',
  '../..',
  '\n',
];
const numbers = [
  0,
  -0,
  1,
  -1,
  0.1,
  Number.MIN_VALUE,
  2 ** 31,
  2 ** 53 - 1,
  8.64e15 + 1,
  Number.MAX_VALUE,
  -Number.MAX_VALUE,
];
const itemsMax = 3;

/** The JSON Schema keywords that Muster's schemas use. */
interface Keywords {
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly TSchema[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly pattern?: string;
  readonly items?: TSchema;
  readonly maxItems?: number;
  readonly properties?: Readonly<Record<string, TSchema>>;
  readonly required?: readonly string[];
}

/** Returns a random value that is valid for the schema but at the edge of its constraints. */
export function extremeValue(schema: TSchema, random: Random): unknown {
  const keywords: Keywords = schema;
  if ('const' in keywords) return keywords.const;
  if (keywords.enum) return random.pick(keywords.enum);
  if (keywords.anyOf) return extremeValue(random.pick(keywords.anyOf), random);
  const { type } = keywords;
  switch (typeof type === 'string' ? type : random.pick(type ?? ['null', 'string', 'object'])) {
    case 'null':
      return null;
    case 'boolean':
      return random.chance(0.5);
    case 'integer':
      return extremeNumber(keywords, random, Number.isInteger);
    case 'number':
      return extremeNumber(keywords, random, () => true);
    case 'string':
      return extremeText(keywords, random);
    case 'array':
      return extremeItems(keywords, random);
    default:
      return extremeObject(keywords, random);
  }
}

function extremeNumber(
  { minimum = -Number.MAX_VALUE, maximum = Number.MAX_VALUE }: Keywords,
  random: Random,
  fits: (value: number) => boolean,
): number {
  const inRange = numbers.filter((value) => value >= minimum && value <= maximum && fits(value));
  return random.pick([minimum, maximum, ...inRange]);
}

function extremeText({ minLength = 0, maxLength = 64, pattern }: Keywords, random: Random): string {
  if (pattern?.startsWith('^[A-Za-z0-9+/]{86}')) return `${'A'.repeat(86)}==`;
  const [, prefix = '', digits] = /^\^([\w:-]*)\[0-9a-f\]\{(\d+)\}\$$/.exec(pattern ?? '') ?? [];
  if (digits !== undefined) return prefix + 'f'.repeat(Number(digits));
  if (pattern?.startsWith('^[A-Z0-9]')) return '99999999';
  if (pattern?.startsWith('^muster-')) return 'muster-ffffffff-9999-99-99T999999.999Z.tar.gz.age';
  if (pattern?.startsWith('^/[^')) return '/\n';
  const allowed = new RegExp(pattern ?? '');
  const known = [...texts, '\u{1f9e8}'.repeat(maxLength / 2), 'x'.repeat(maxLength)].filter(
    (text) => text.length >= minLength && text.length <= maxLength && allowed.test(text),
  );
  return random.pick(known);
}

/** Often repeats an item, because the schemas do not require items to be unique. */
function extremeItems({ items = {}, maxItems = itemsMax }: Keywords, random: Random): unknown[] {
  const first = extremeValue(items, random);
  const all = [first, first, extremeValue(items, random)];
  return all.slice(0, random.integer(0, Math.min(maxItems, itemsMax)));
}

function extremeObject({ properties = {}, required = [] }: Keywords, random: Random): object {
  const named = Object.entries(properties).filter(
    ([name]) => required.includes(name) || random.chance(0.8),
  );
  return Object.fromEntries(named.map(([name, schema]) => [name, extremeValue(schema, random)]));
}
