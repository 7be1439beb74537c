/**
 * The filter language used by `--on` and by list filters, for example `vram>8g state:online
 * model:4090 rack`.
 *
 * All terms must match. A leading `-` negates a term, and quotes allow spaces in a value. `:` means
 * "contains" for text and "equals" for numbers. A word without a field is searched for in every
 * text field.
 */

/** The value of a row's field. A missing value matches only `!=`. A list matches if one entry does. */
export type FieldValue = string | readonly (string | number)[] | number | null | undefined;
export type Fields<Row> = Readonly<Record<string, (row: Row) => FieldValue>>;

export interface Term {
  /** Null for a bare word, which may occur in any text field. */
  readonly field: string | null;
  readonly operator: ':' | '=' | '!=' | '>' | '>=' | '<' | '<=';
  readonly value: string;
  readonly isNegated: boolean;
}

export type Filter<Row> =
  | { readonly ok: true; readonly matches: (row: Row) => boolean }
  | { readonly ok: false; readonly problem: string };

const termPattern = /(-?)(?:([A-Za-z_][\w.-]*)(:|>=|<=|!=|=|>|<))?(?:"([^"]*)"?|(\S*))/g;
const factors: Readonly<Record<string, number>> = {
  k: 2 ** 10,
  m: 2 ** 20,
  g: 2 ** 30,
  t: 2 ** 40,
};

/**
 * Splits a filter into terms. A term with no value is ignored, so that a half-typed filter has no
 * effect.
 */
export function parseTerms(text: string): readonly Term[] {
  const terms = [...text.matchAll(termPattern)].map(([, minus, field, operator, quoted, bare]) => ({
    field: field?.toLowerCase() ?? null,
    // `termPattern` matches only these operators.
    operator: (operator ?? ':') as Term['operator'],
    value: quoted ?? bare ?? '',
    isNegated: minus === '-',
  }));
  return terms.filter(({ value }) => value !== '');
}

/** Compiles a filter to a predicate, or returns a description of the problem. */
export function parseFilter<Row>(text: string, fields: Fields<Row>): Filter<Row> {
  const tests: ((row: Row) => boolean)[] = [];
  for (const term of parseTerms(text)) {
    const test = termTest(term, fields);
    if (typeof test === 'string') return { ok: false, problem: test };
    tests.push(test);
  }
  return { ok: true, matches: (row) => tests.every((test) => test(row)) };
}

/** Compiles one term to a predicate, or returns an error message. */
export function termTest<Row>(term: Term, fields: Fields<Row>): ((row: Row) => boolean) | string {
  const test = plainTest(term, fields);
  return term.isNegated && typeof test !== 'string' ? (row) => !test(row) : test;
}

function plainTest<Row>(term: Term, fields: Fields<Row>): ((row: Row) => boolean) | string {
  const { field, operator, value } = term;
  if (field === null) {
    const word = value.toLowerCase();
    return (row) => Object.values(fields).some((of) => containsText(of(row), word));
  }
  const of = Object.hasOwn(fields, field) ? fields[field] : undefined;
  if (of === undefined) {
    return `unknown field ${field}; valid fields are ${Object.keys(fields).join(', ')}`;
  }
  const operand = numberOf(isSizeInGib(field, value) ? `${value}g` : value);
  if (/[<>]/.test(operator) && operand === null) return `${field}${operator} needs a number`;
  return (row) => compare(of(row), operator, value.toLowerCase(), operand);
}

/** No machine has less than 10,000 bytes, so `vram>20` means the GiB of the column's heading. */
const isSizeInGib = (field: string, value: string): boolean =>
  (field === 'vram' || field === 'memory') && /^\d{1,4}(\.\d+)?$/.test(value);

function compare(
  actual: FieldValue,
  operator: Term['operator'],
  text: string,
  operand: number | null,
): boolean {
  if (actual === null || actual === undefined) return operator === '!=';
  if (typeof actual === 'object') {
    if (operator === '!=') return !compare(actual, '=', text, operand);
    return actual.some((entry) => compare(entry, operator, text, operand));
  }
  if (typeof actual === 'string') {
    if (operator === ':') return actual.toLowerCase().includes(text);
    if (operator === '=') return actual.toLowerCase() === text;
    return operator === '!=' && actual.toLowerCase() !== text;
  }
  if (operand === null) return operator === '!=';
  switch (operator) {
    case ':':
    case '=':
      return actual === operand;
    case '!=':
      return actual !== operand;
    case '>':
      return actual > operand;
    case '>=':
      return actual >= operand;
    case '<':
      return actual < operand;
    case '<=':
      return actual <= operand;
  }
}

function containsText(actual: FieldValue, word: string): boolean {
  return typeof actual !== 'number' && compare(actual, ':', word, null);
}

/** Parses a number such as `8g`, `512MiB`, `0.5` or `80%`. Size suffixes are powers of 1024. */
function numberOf(text: string): number | null {
  const [, digits, unit = ''] = /^(-?\d+(?:\.\d+)?)([kmgt]?)(?:i?b|%)?$/i.exec(text) ?? [];
  if (digits === undefined) return null;
  return Number(digits) * (factors[unit.toLowerCase()] ?? 1);
}
