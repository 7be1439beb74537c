/**
 * Reduces a tool's JSON Schema to the subset that model providers accept. One schema outside it fails a whole
 * conversation: OpenAI rejects lookarounds, Kimi and Gemini require a type on every property, and llama.cpp
 * cannot compile `\d`, `\w` or large bounds. The result accepts every valid argument, and more.
 */

/** The keywords that are read. All others are left out. */
export interface Schema {
  readonly type?: string | readonly string[];
  readonly description?: string;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly anyOf?: readonly Schema[];
  readonly items?: Schema;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly patternProperties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
}

/** A larger bound only protects the server, and llama.cpp reads bounds as 32-bit integers. */
const boundMax = 1_000_000;

export function publishedSchema(schema: Schema): Schema {
  const { description, anyOf, items, required, properties, minimum, maximum } = schema;
  const values = 'const' in schema ? [schema.const] : schema.enum;
  const type = schema.type ?? (values && typeof values[0]);
  if (typeof type === 'object') {
    const { description: _, ...rest } = schema;
    const alternatives = type.map((one) =>
      one === 'null' ? { type: one } : { ...rest, type: one },
    );
    return publishedSchema({ ...(description && { description }), anyOf: alternatives });
  }
  const bounds = Object.entries({ minimum, maximum }).filter(
    ([, bound]) => bound !== undefined && Math.abs(bound) <= boundMax,
  );
  const fields = Object.entries(properties ?? {}).map(
    ([name, it]) => [name, publishedSchema(it)] as const,
  );
  return {
    ...(type && { type }),
    ...(description && { description }),
    // Gemini allows only strings in an enum.
    ...(values && type === 'string' && { enum: values }),
    ...Object.fromEntries(bounds),
    ...(anyOf && { anyOf: anyOf.map(publishedSchema) }),
    ...(items && { items: publishedSchema(items) }),
    ...(properties && { properties: Object.fromEntries(fields) }),
    ...(required && { required }),
    ...(type === 'object' && { additionalProperties: otherProperties(schema) }),
  };
}

/** A map's pattern for its keys is left out, like any other pattern. */
function otherProperties({ patternProperties = {}, additionalProperties = true }: Schema) {
  const [values = additionalProperties, second] = Object.values(patternProperties);
  if (typeof values === 'boolean') return values;
  const published = publishedSchema(values);
  return second === undefined && (published.type ?? published.anyOf) ? published : true;
}
