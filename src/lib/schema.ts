import type TypeBox from 'typebox';
import type { Static, TSchema } from 'typebox';

export type { Static, TSchema } from 'typebox';

/** Of JSON Schema, the words that Muster uses; `matches.ts` checks each of them. */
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

/** In a schema that only names another one (`$ref`): that one. Copies have it, too, and JSON does not. */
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
  /** A copy that `Object` does not require. */
  Optional(schema: TSchema) {
    const copy = { ...schema };
    optionals.add(copy);
    return copy;
  },
  /** Closed: else a value whose name is not like `keys`, or has a line break, could be anything. */
  Record: (keys: { readonly pattern?: string }, values: TSchema, options?: Options) => ({
    type: 'object',
    additionalProperties: false,
    patternProperties: { [keys.pattern ?? '^.*$']: values },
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
 * The constructors of TypeBox that Muster uses, with TypeBox's types: they make the same JSON Schema, but for
 * closed records, as plain data. TypeBox itself is 700 modules, which cost every node 20 MB of memory.
 */
// What each returns is, by the test beside this, what TypeBox's own returns; only its types are kept.
export const Type = constructors as unknown as Pick<typeof TypeBox, keyof typeof constructors>;

type Optional<Schema extends TSchema> = ReturnType<typeof Type.Optional<Schema>>;

/** Fields that may be left out. */
export function optional<const Fields extends Readonly<Record<string, TSchema>>>(fields: Fields) {
  const all = Object.entries(fields).map(([name, schema]) => [name, Type.Optional(schema)]);
  // Under the same names.
  return Object.fromEntries(all) as { readonly [Name in keyof Fields]: Optional<Fields[Name]> };
}

/** What a schema describes, as data that nobody changes. */
export type Wire<Schema extends TSchema> = Frozen<Static<Schema>>;
type Frozen<Data> = Data extends readonly (infer Item)[]
  ? readonly Frozen<Item>[]
  : Data extends object
    ? { readonly [Name in keyof Data]: Frozen<Data[Name]> }
    : Data;

/** Null, where something has not happened or is not known. Not a union: those are slow and hard to read. */
export function nullable<Schema extends TSchema & { readonly type: string }>(schema: Schema) {
  return Type.Unsafe<Static<Schema> | null>({ ...schema, type: [schema.type, 'null'] });
}

export const Time = Type.String({ description: 'ISO 8601, UTC' });
export const Count = Type.Integer({ minimum: 0 });
export const Texts = Type.Array(Type.String());
