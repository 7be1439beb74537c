/**
 * Validates path parameters, queries and bodies against their schemas, and builds helpful errors.
 */

import { invalidField, MusterError } from '../../lib/errors.ts';
import type { JsonSchema, TSchema } from '../../lib/schema.ts';
import { mostSimilar } from '../../lib/suggestions.ts';
import { findViolation, type Violation } from '../../lib/validate.ts';
import { describeViolation, inUnits } from '../../lib/validation-message.ts';

const valueLengthMax = 60;
/** The number of field names to check for a typo. Checking a million would block the event loop. */
const typoCandidatesMax = 50;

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
    const violation = findViolation(
      schema,
      httpPart === 'body' ? value : coerceParameters(schema, value),
    );
    return (
      violation === null || {
        error: validationError(violation, `the ${partNames[httpPart] ?? httpPart}`),
      }
    );
  };
}

/**
 * Coerces URL parameters from strings to numbers and booleans, and fills in the schema's defaults.
 * It modifies them in place, so that the handler sees the result.
 */
function coerceParameters({ properties = {} }: JsonSchema, part: unknown): unknown {
  // The router supplies the parameters as an object keyed by name.
  const fields = part as Record<string, unknown>;
  for (const [name, schema] of Object.entries(properties)) {
    const text = fields[name];
    if (typeof text === 'string') fields[name] = coerce(schema, text);
    else if (text === undefined && schema.default !== undefined) fields[name] = schema.default;
  }
  return fields;
}

function coerce({ type }: JsonSchema, text: string): unknown {
  if ((type === 'integer' || type === 'number') && text.trim() !== '') {
    const number = Number(text);
    return Number.isNaN(number) ? text : number;
  }
  if (type === 'boolean' && (text === 'true' || text === 'false')) return text === 'true';
  return text;
}

/**
 * Converts a schema violation into an error that names the field, its value and what is allowed.
 */
function validationError(fault: Violation, partName: string): MusterError {
  const { keyword, schema, value, name = '' } = fault;
  const path = fault.path.slice(1).replaceAll('~1', '/').replaceAll('~0', '~');
  const field = (last: string) => (path === '' ? last : `${path}/${last}`);
  if (keyword === 'required') {
    const known = Object.keys(schema.properties ?? {});
    // The field may be present under a misspelt name.
    const names = Object.keys(value ?? {}).slice(0, typoCandidatesMax);
    const misspelt = names.find((one) => !known.includes(one) && mostSimilar(one, known));
    if (misspelt !== undefined) return unknownField(field, misspelt, schema);
    return new MusterError('INVALID_ARGUMENT', `the field ${field(name)} is missing`, {
      reason: { code: 'invalid_field', field: field(name) },
      details: fieldHint(schema.properties?.[name]),
    });
  }
  if (keyword === 'additionalProperties') {
    // A record allows any key that matches its pattern.
    const [pattern] = Object.keys(schema.patternProperties ?? {});
    if (pattern === undefined) return unknownField(field, name, schema);
    const requirement = describeViolation({
      keyword: 'pattern',
      schema: { pattern },
      path: '',
      value: name,
    });
    return invalid(
      `the name ${preview(name)} is not valid in ${path || partName}`,
      `it ${requirement}`,
    );
  }
  // A value that is too long may be a secret, so report only its length.
  const received =
    keyword === 'maxLength' && typeof value === 'string'
      ? `${value.length} characters`
      : `${preview(value)}${inUnits(path, value)}`;
  const problem = `the value ${describeViolation(fault)}; received ${received}`;
  const suggestion = fieldHint(schema);
  const limit = keyword === 'minimum' || keyword === 'maximum' ? schema[keyword] : undefined;
  const range =
    typeof limit === 'number' && typeof value === 'number' ? { value, limit } : undefined;
  return path === ''
    ? invalid(`${partName} is not valid`, problem, suggestion)
    : invalidField(path, { details: problem, suggestion, range });
}

function unknownField(
  field: (name: string) => string,
  name: string,
  { properties = {} }: JsonSchema,
): MusterError {
  const known = Object.keys(properties);
  const similar = mostSimilar(name, known);
  const shownName = name.slice(0, valueLengthMax);
  return invalid(
    `unknown field ${field(shownName)}`,
    known.length > 0 ? `allowed fields: ${known.join(', ')}` : 'no fields are allowed here',
    similar === undefined ? undefined : `did you mean ${similar}?`,
  );
}

/** Formats a value for an error message, truncated to `valueLengthMax`. */
function preview(value: unknown): string {
  const text = value === undefined ? 'nothing' : asJson(value);
  return text.length > valueLengthMax ? `${text.slice(0, valueLengthMax)}…` : text;
}

/**
 * Serialises a value for display. `JSON.stringify` can overflow the stack on a value that
 * `JSON.parse` accepted, so errors are caught.
 */
function asJson(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch {
    return 'nested too deeply to be shown';
  }
}

/** Returns the field's description as a hint, if its schema has one. */
function fieldHint(schema: JsonSchema | undefined): string | undefined {
  return schema?.description === undefined ? undefined : `field description: ${schema.description}`;
}

function invalid(message: string, details?: string, suggestion?: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { details, suggestion });
}
