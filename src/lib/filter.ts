/**
 * The language of `--on` and of every filter of a list: `vram>8g state:online model:4090 rack`. Terms are
 * joined by *and*; `-` before a term turns it around; quotes keep spaces together. `:` means *contains* for
 * text and *equals* for numbers; a word without a field is looked for in every text of the row.
 */

/** What a row has under a field; undefined values match nothing. */
export type FieldValue = string | number | null | undefined;
export type Fields<Row> = Readonly<Record<string, (row: Row) => FieldValue>>;

export interface Term {
  /** Null: a word that any text may contain. */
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

/** A field whose value is not typed yet is no term: the list stays as it is. */
export function parseTerms(text: string): readonly Term[] {
  const terms = [...text.matchAll(termPattern)].map(([, minus, field, operator, quoted, bare]) => ({
    field: field?.toLowerCase() ?? null,
    // The pattern names no others.
    operator: (operator ?? ':') as Term['operator'],
    value: quoted ?? bare ?? '',
    isNegated: minus === '-',
  }));
  return terms.filter(({ value }) => value !== '');
}

/** Makes a predicate of the text, or says what is wrong with it. */
export function parseFilter<Row>(text: string, fields: Fields<Row>): Filter<Row> {
  const tests: ((row: Row) => boolean)[] = [];
  for (const term of parseTerms(text)) {
    const test = termTest(term, fields);
    if (typeof test === 'string') return { ok: false, problem: test };
    tests.push(test);
  }
  return { ok: true, matches: (row) => tests.every((test) => test(row)) };
}

/** Whether a row is what the term says; a text says what is wrong with the term. */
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
    return `there is no field ${field}; fields are ${Object.keys(fields).join(', ')}`;
  }
  const wanted = numberOf(value);
  if (/[<>]/.test(operator) && wanted === null) return `${field}${operator} needs a number`;
  return (row) => compare(of(row), operator, value.toLowerCase(), wanted);
}

function compare(
  found: FieldValue,
  operator: Term['operator'],
  text: string,
  wanted: number | null,
): boolean {
  if (found === null || found === undefined) return operator === '!=';
  if (typeof found === 'string') {
    if (operator === ':') return found.toLowerCase().includes(text);
    if (operator === '=') return found.toLowerCase() === text;
    return operator === '!=' && found.toLowerCase() !== text;
  }
  if (wanted === null) return operator === '!=';
  switch (operator) {
    case ':':
    case '=':
      return found === wanted;
    case '!=':
      return found !== wanted;
    case '>':
      return found > wanted;
    case '>=':
      return found >= wanted;
    case '<':
      return found < wanted;
    case '<=':
      return found <= wanted;
  }
}

function containsText(found: FieldValue, word: string): boolean {
  return typeof found === 'string' && found.toLowerCase().includes(word);
}

/** `8g`, `512MiB`, `0.5`, `80%`; sizes are binary, as everywhere in Muster. */
function numberOf(text: string): number | null {
  const [, digits, unit = ''] = /^(-?\d+(?:\.\d+)?)([kmgt]?)(?:i?b|%)?$/i.exec(text) ?? [];
  if (digits === undefined) return null;
  return Number(digits) * (factors[unit.toLowerCase()] ?? 1);
}
