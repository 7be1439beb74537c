/**
 * Validates untrusted values against JSON Schemas with Ajv.
 *
 * Loading Ajv takes about 45 ms of CPU time, so API client commands must not import this file.
 */
import { Ajv, type ValidateFunction } from 'ajv';
import { type JsonSchema, type Static, type TSchema, target } from './schema.ts';

/** The first part of a value that its schema does not allow. */
export interface Violation {
  /** The JSON Schema keyword that failed. */
  readonly keyword: keyof JsonSchema;
  /** Location in the value, as a JSON Pointer (RFC 6901). Empty for the value itself. */
  readonly path: string;
  /** The subschema that contains the keyword. */
  readonly schema: JsonSchema;
  /** The value at `path`. */
  readonly value: unknown;
  /** The name of the missing or unknown field. */
  readonly name?: string;
}

const ajv = new Ajv({
  // Stopping at the first error bounds the work and the memory that a hostile value can cause.
  allErrors: false,
  // Errors include the subschema and the value, from which validation-message.ts builds the text.
  verbose: true,
  messages: false,
  // Skip meta-schema validation, because all schemas are part of the source code. Strict mode still
  // rejects unknown keywords in them.
  meta: false,
  validateSchema: false,
  strictTypes: false,
  // Optimising the generated code takes longer than it saves.
  code: { optimize: false },
});

const validators = new WeakMap<TSchema, ValidateFunction>();

/** Compiles a schema on first use. Ajv retains the code, so schemas must not be created per call. */
function validatorFor(schema: TSchema): ValidateFunction {
  let validator = validators.get(schema);
  if (validator === undefined) {
    validator = ajv.compile(inlineReferences(schema));
    validators.set(schema, validator);
  }
  return validator;
}

/** Returns a self-contained copy of a schema, without `$ref` and `$id`. */
function inlineReferences(schema: TSchema): object {
  const text = JSON.stringify(schema, (key, value: unknown) => {
    if (key === '$id') return undefined;
    return isObject(value) && target in value ? value[target] : value;
  });
  // The text is the serialised schema object.
  return JSON.parse(text) as object;
}

/** Returns the first violation of the schema, or null if the value is valid. */
export function findViolation(schema: TSchema, value: unknown): Violation | null {
  const validator = validatorFor(schema);
  if (validator(value)) return null;
  // For a union, the first error is that of its first alternative. For a union of a list and a map, report
  // the error of the form that the value has.
  const [first, second] = validator.errors ?? [];
  const isMap = first?.keyword === 'type' && first.schema === 'array' && isObject(first.data);
  const error = (isMap && second?.schema !== 'null' && second) || first;
  // Clear the errors, or the validator would retain the rejected value until its next call.
  validator.errors = null;
  if (error === undefined) throw new Error('Ajv rejected a value without reporting an error');
  const name: unknown = error.params['missingProperty'] ?? error.params['additionalProperty'];
  return {
    // Ajv types this as a string; it is one of the keywords in the schema.
    keyword: error.keyword as keyof JsonSchema,
    path: error.instancePath,
    // Ajv sets `parentSchema` because the `verbose` option is enabled.
    schema: error.parentSchema as JsonSchema,
    value: error.data,
    ...(typeof name === 'string' && { name }),
  };
}

/** Returns whether the value is valid, and narrows its type. */
export function matches<Schema extends TSchema>(
  schema: Schema,
  value: unknown,
): value is Static<Schema> {
  return findViolation(schema, value) === null;
}

/** Whether the value is an object, and not an array. */
export function isObject(value: unknown): value is Readonly<Record<PropertyKey, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
