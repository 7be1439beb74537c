/** Builds JSON Schemas with static types. validate.ts validates values against them. */
import type TypeBox from 'typebox';
import type { Static, TSchema } from 'typebox';

export type { Static, TSchema } from 'typebox';

/** The JSON Schema keywords that Muster reads, for error messages and query parsing. */
export interface JsonSchema {
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly JsonSchema[];
  readonly maximum?: number;
  readonly minimum?: number;
  readonly exclusiveMinimum?: number;
  readonly maxLength?: number;
  readonly minLength?: number;
  readonly pattern?: string;
  readonly items?: JsonSchema;
  readonly maxItems?: number;
  readonly minItems?: number;
  readonly uniqueItems?: boolean;
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly patternProperties?: Readonly<Record<string, JsonSchema>>;
  readonly additionalProperties?: boolean;
  readonly required?: readonly string[];
  readonly maxProperties?: number;
  readonly description?: string;
  readonly default?: unknown;
}

/**
 * The property in which a `$ref` schema stores the schema that it refers to. It is a symbol, so
 * that spreading copies it but `JSON.stringify` omits it.
 */
export const target = Symbol('target of $ref');

type Options = Readonly<Record<string, unknown>>;
type Properties = Readonly<Record<string, TSchema>>;
type Scalar = string | number | boolean;

const optionals = new WeakSet<TSchema>();

const constructors = {
  Array: (items: TSchema, options?: Options) => ({ type: 'array', items, ...options }),
  Boolean: (options?: Options) => ({ type: 'boolean', ...options }),
  Enum: (values: readonly Scalar[], options?: Options) => ({ enum: values, ...options }),
  Integer: (options?: Options) => ({ type: 'integer', ...options }),
  Literal: (value: Scalar, options?: Options) => ({ type: typeof value, const: value, ...options }),
  Null: (options?: Options) => ({ type: 'null', ...options }),
  Number: (options?: Options) => ({ type: 'number', ...options }),
  Object(properties: Properties, options?: Options) {
    const required = Object.keys(properties).filter((key) => isRequired(properties[key]));
    return { type: 'object', ...(required.length > 0 && { required }), properties, ...options };
  },
  /** Returns a copy of the schema that `Object` leaves out of its `required` list. */
  Optional(schema: TSchema) {
    const copy = { ...schema };
    optionals.add(copy);
    return copy;
  },
  /**
   * Sets `additionalProperties: false`, because a key that does not match the pattern would
   * otherwise allow any value.
   */
  Record: (keys: { readonly pattern?: string }, values: TSchema, options?: Options) => ({
    type: 'object',
    additionalProperties: false,
    patternProperties: { [keys.pattern ?? '^[\\s\\S]*$']: values },
    ...options,
  }),
  String: (options?: Options) => ({ type: 'string', ...options }),
  Union: (anyOf: readonly TSchema[], options?: Options) => ({ anyOf, ...options }),
  Unknown: (options?: Options) => ({ ...options }),
  Unsafe: (schema: TSchema) => ({ ...schema }),
};

function isRequired(schema: TSchema | undefined): boolean {
  return schema !== undefined && !optionals.has(schema);
}

/**
 * A lightweight replacement for the TypeBox constructors that Muster uses, with TypeBox's types. It
 * produces the same JSON Schema, except that records reject keys which do not match their pattern.
 * Most CLI commands load the endpoint schemas, and importing TypeBox would add about 110 ms to the
 * 145 ms of CPU time that `muster --help` takes.
 */
// schema.test.ts checks that the results equal those of TypeBox.
export const Type = constructors as unknown as Pick<typeof TypeBox, keyof typeof constructors>;

type Optional<Schema extends TSchema> = ReturnType<typeof Type.Optional<Schema>>;

/** Makes all of the given fields optional. */
export function optional<const Fields extends Readonly<Record<string, TSchema>>>(fields: Fields) {
  const all = Object.entries(fields).map(([name, schema]) => [name, Type.Optional(schema)]);
  // `Object.fromEntries` loses the key types.
  return Object.fromEntries(all) as { readonly [Name in keyof Fields]: Optional<Fields[Name]> };
}

/** The deeply read-only type of the values that a schema describes. */
export type Wire<Schema extends TSchema> = Frozen<Static<Schema>>;
type Frozen<Data> = Data extends readonly (infer Item)[]
  ? readonly Frozen<Item>[]
  : Data extends object
    ? { readonly [Name in keyof Data]: Frozen<Data[Name]> }
    : Data;

/**
 * Returns a schema that also allows null. It uses a list of types, which gives clearer errors and
 * documentation than a union.
 */
export function nullable<Schema extends TSchema & { readonly type: string }>(schema: Schema) {
  return Type.Unsafe<Static<Schema> | null>({ ...schema, type: [schema.type, 'null'] });
}

export const Time = Type.String({ description: 'ISO 8601, UTC' });
export const Count = Type.Integer({ minimum: 0 });
export const Texts = Type.Array(Type.String());
