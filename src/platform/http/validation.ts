import { mostSimilar } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { fieldFor } from '../../lib/legacy-names.ts';
import type { JsonSchema, TSchema } from '../../lib/schema.ts';
import { findViolation, type Violation } from '../../lib/validate.ts';
import { describeViolation, inUnits } from '../../lib/validation-message.ts';

const valueLengthMax = 60;
/** Names in which a field that is missing is looked for: of a million, that would hold up everybody. */
const namesLookedAtMax = 50;

/** The part of a route for which Fastify requests a validator. */
interface RoutePart {
  readonly schema: TSchema;
  readonly httpPart?: string;
  /** Set if the body is declared per content type. Only uploads are, and they are not validated. */
  readonly contentType?: string;
}

const partNames: Readonly<Record<string, string>> = { params: 'path', querystring: 'query' };

/**
 * Fastify's validator compiler. A schema is compiled when its route is first called, which keeps the daemon's
 * start short. Values in a body are never coerced: `"1"` is not a number there.
 */
export function compileValidator({ schema, httpPart = 'body', contentType }: RoutePart) {
  return (value: unknown): true | { readonly error: MusterError } => {
    if (contentType !== undefined) return true;
    const violation = findViolation(schema, httpPart === 'body' ? value : readTexts(schema, value));
    return (
      violation === null || {
        error: failureOf(violation, `the ${partNames[httpPart] ?? httpPart}`),
      }
    );
  };
}

/**
 * Everything in a URL is text, so there numbers and booleans are read from it, and what was not said is what
 * the schema has for that: both in place, for whoever answers.
 */
function readTexts({ properties = {} }: JsonSchema, part: unknown): unknown {
  // By name, as the router has read them.
  const fields = part as Record<string, unknown>;
  for (const [name, schema] of Object.entries(properties)) {
    const text = fields[name];
    if (typeof text === 'string') fields[name] = readText(schema, text);
    else if (text === undefined && schema.default !== undefined) fields[name] = schema.default;
  }
  return fields;
}

function readText({ type }: JsonSchema, text: string): unknown {
  if ((type === 'integer' || type === 'number') && text.trim() !== '') {
    const number = Number(text);
    return Number.isNaN(number) ? text : number;
  }
  if (type === 'boolean' && (text === 'true' || text === 'false')) return text === 'true';
  return text;
}

/** The fault as an error that names the field, what it is and what is allowed. */
function failureOf(fault: Violation, whole: string): MusterError {
  const { keyword, schema, value, name = '' } = fault;
  const path = fault.path.slice(1).replaceAll('~1', '/').replaceAll('~0', '~');
  const field = (last: string) => (path === '' ? last : `${path}/${last}`);
  if (keyword === 'required') {
    const known = Object.keys(schema.properties ?? {});
    // It may be there, under another name.
    const names = Object.keys(value ?? {}).slice(0, namesLookedAtMax);
    const meant = names.find((one) => !known.includes(one) && suggestionFor(one, known));
    if (meant !== undefined) return unknownField(field, meant, schema);
    return invalid(`the field ${field(name)} is missing`, aboutField(schema.properties?.[name]));
  }
  if (keyword === 'additionalProperties') {
    // A record has any names of one kind.
    const [pattern] = Object.keys(schema.patternProperties ?? {});
    if (pattern === undefined) return unknownField(field, name, schema);
    const demand = describeViolation({
      keyword: 'pattern',
      schema: { pattern },
      path: '',
      value: name,
    });
    return invalid(`the name ${shown(name)} is not valid in ${path || whole}`, `it ${demand}`);
  }
  const subject = path === '' ? whole : `the field ${path}`;
  const problem = `it ${describeViolation(fault)}; it is ${shown(value)}${inUnits(path, value)}`;
  return invalid(`${subject} is not valid`, problem, aboutField(schema));
}

function unknownField(
  field: (name: string) => string,
  name: string,
  { properties = {} }: JsonSchema,
): MusterError {
  const known = Object.keys(properties);
  const similar = suggestionFor(name, known);
  const shownName = name.slice(0, valueLengthMax);
  return invalid(
    `there is no field ${field(shownName)}`,
    known.length > 0 ? `allowed are: ${known.join(', ')}` : 'no fields are allowed here',
    similar === undefined ? undefined : `did you mean ${similar}?`,
  );
}

function suggestionFor(name: string, known: readonly string[]): string | undefined {
  return (known.includes('command') ? fieldFor(name) : undefined) ?? mostSimilar(name, known);
}

/** The value, short enough to be read. */
function shown(value: unknown): string {
  const text = value === undefined ? 'nothing' : asJson(value);
  return text.length > valueLengthMax ? `${text.slice(0, valueLengthMax)}…` : text;
}

/** What can be parsed cannot always be written: it may be nested deeper than the stack. */
function asJson(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch {
    return 'nested too deeply to be shown';
  }
}

/** What the field is for, where its schema says so. */
function aboutField(schema: JsonSchema | undefined): string | undefined {
  return schema?.description === undefined ? undefined : `it means: ${schema.description}`;
}

function invalid(message: string, details?: string, suggestion?: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { details, suggestion });
}
