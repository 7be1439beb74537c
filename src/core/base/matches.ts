import { type JsonSchema, type Static, type TSchema, target } from './schema.ts';

/** The first thing in a value that its schema does not allow. */
export interface Fault {
  /** The word of the schema that refuses it. */
  readonly keyword: keyof JsonSchema;
  /** Where in the value, as a JSON Pointer (RFC 6901); empty: the value itself. */
  readonly path: string;
  /** The part of the schema that is about this place. */
  readonly schema: JsonSchema;
  /** What is there. */
  readonly value: unknown;
  /** Of a field that is missing or unknown. */
  readonly name?: string;
}

/**
 * A schema as values are checked against it: taken apart once, so that each word of it has its place. To make
 * code of a schema, as the usual libraries do, takes longer than all that a node checks in its first hour.
 */
class Check {
  readonly #schema: JsonSchema;
  readonly #bounds: ReturnType<typeof boundsOf>;
  readonly #types: readonly string[] | undefined;
  readonly #pattern: RegExp | undefined;
  readonly #anyOf: readonly Check[] | undefined;
  readonly #items: Check | undefined;
  readonly #required: readonly string[];
  readonly #properties = new Map<string, Check>();
  readonly #patterns: readonly (readonly [RegExp, Check])[];
  readonly #isClosed: boolean;

  constructor(schema: JsonSchema) {
    const { type, pattern, anyOf, items, required = [], properties = {} } = schema;
    this.#schema = schema;
    this.#bounds = boundsOf(schema);
    this.#types = type === undefined || typeof type === 'object' ? type : [type];
    this.#pattern = pattern === undefined ? undefined : new RegExp(pattern, 'u');
    this.#anyOf = anyOf?.map(checkOf);
    this.#items = items && checkOf(items);
    this.#required = required;
    for (const [name, property] of Object.entries(properties)) {
      this.#properties.set(name, checkOf(property));
    }
    this.#patterns = Object.entries(schema.patternProperties ?? {}).map(([names, property]) => [
      new RegExp(names, 'u'),
      checkOf(property),
    ]);
    this.#isClosed = schema.additionalProperties === false;
  }

  faultOf(value: unknown): Fault | null {
    if (this.#types && !isOneOf(this.#types, value)) return this.#fault('type', value);
    return (
      (typeof value === 'string' && this.#faultOfText(value)) ||
      (typeof value === 'number' && this.#faultOfNumber(value)) ||
      this.#faultOfChoice(value) ||
      (Array.isArray(value) && this.#faultOfList(value)) ||
      (isObject(value) && this.#faultOfObject(value)) ||
      null
    );
  }

  #fault(keyword: Fault['keyword'], value: unknown, name?: string): Fault {
    return { keyword, path: '', schema: this.#schema, value, ...(name !== undefined && { name }) };
  }

  #faultOfText(text: string): Fault | null {
    const { maxLength, minLength } = this.#bounds;
    if (maxLength !== undefined && isLonger(text, maxLength)) return this.#fault('maxLength', text);
    if (minLength !== undefined && !isLonger(text, minLength - 1)) {
      return this.#fault('minLength', text);
    }
    return this.#pattern?.test(text) === false ? this.#fault('pattern', text) : null;
  }

  #faultOfNumber(number: number): Fault | null {
    const { maximum, minimum, exclusiveMinimum } = this.#bounds;
    if (maximum !== undefined && number > maximum) return this.#fault('maximum', number);
    if (minimum !== undefined && number < minimum) return this.#fault('minimum', number);
    const isOut = exclusiveMinimum !== undefined && number <= exclusiveMinimum;
    return isOut ? this.#fault('exclusiveMinimum', number) : null;
  }

  #faultOfChoice(value: unknown): Fault | null {
    const { only, choice } = this.#bounds;
    if (only !== undefined && value !== only) return this.#fault('const', value);
    if (choice && !choice.includes(value)) return this.#fault('enum', value);
    if (this.#anyOf === undefined) return null;
    // Of several forms, the first is what is usually meant.
    let first: Fault | null = null;
    for (const form of this.#anyOf) {
      const fault = form.faultOf(value);
      if (fault === null) return null;
      first ??= fault;
    }
    return first;
  }

  #faultOfList(list: readonly unknown[]): Fault | null {
    const { maxItems, minItems, uniqueItems } = this.#bounds;
    if (maxItems !== undefined && list.length > maxItems) return this.#fault('maxItems', list);
    if (minItems !== undefined && list.length < minItems) return this.#fault('minItems', list);
    for (let index = 0; this.#items && index < list.length; index++) {
      const fault = this.#items.faultOf(list[index]);
      if (fault) return inside(String(index), fault);
    }
    const isRepeated = uniqueItems && new Set(list).size < list.length;
    return isRepeated ? this.#fault('uniqueItems', list) : null;
  }

  #faultOfObject(object: Readonly<Record<string, unknown>>): Fault | null {
    const names = Object.keys(object);
    const { maxProperties } = this.#bounds;
    if (maxProperties !== undefined && names.length > maxProperties) {
      return this.#fault('maxProperties', object);
    }
    for (const name of this.#required) {
      if (object[name] === undefined) return this.#fault('required', object, name);
    }
    for (const name of names) {
      const fault = this.#faultOfField(object, name);
      if (fault) return fault;
    }
    return null;
  }

  #faultOfField(object: Readonly<Record<string, unknown>>, name: string): Fault | null {
    const value = object[name];
    const known = this.#properties.get(name);
    let isKnown = known !== undefined;
    // What is undefined is as good as absent.
    const own = value === undefined ? undefined : known?.faultOf(value);
    if (own) return inside(name, own);
    for (const [names, check] of this.#patterns) {
      if (!names.test(name)) continue;
      isKnown = true;
      const fault = check.faultOf(value);
      if (fault) return inside(name, fault);
    }
    return isKnown || !this.#isClosed ? null : this.#fault('additionalProperties', object, name);
  }
}

/** In one shape for all schemas: to look for a word in objects of a hundred shapes is slow. */
function boundsOf(schema: JsonSchema) {
  const { maxLength, minLength, maximum, minimum, exclusiveMinimum, maxProperties } = schema;
  const { maxItems, minItems, uniqueItems, const: only, enum: choice } = schema;
  return {
    maxLength,
    minLength,
    maximum,
    minimum,
    exclusiveMinimum,
    maxProperties,
    maxItems,
    minItems,
    uniqueItems,
    only,
    choice,
  };
}

const checks = new WeakMap<JsonSchema, Check>();

function checkOf(schema: JsonSchema): Check {
  // Who made the reference has put a schema there.
  const meant = target in schema ? (schema[target] as JsonSchema) : schema;
  let check = checks.get(meant);
  if (!check) {
    check = new Check(meant);
    checks.set(meant, check);
  }
  return check;
}

/** What the schema does not allow in a value that came from outside; null: it is as described. */
export function faultOf(schema: TSchema, value: unknown): Fault | null {
  return checkOf(schema).faultOf(value);
}

/** Whether the value, which came from outside, is what the schema describes. */
export function matches<Schema extends TSchema>(
  schema: Schema,
  value: unknown,
): value is Static<Schema> {
  return faultOf(schema, value) === null;
}

function inside(name: string, fault: Fault): Fault {
  const step = name.replaceAll('~', '~0').replaceAll('/', '~1');
  return { ...fault, path: `/${step}${fault.path}` };
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isOneOf(types: readonly string[], value: unknown): boolean {
  for (const type of types) {
    if (isOfType(type, value)) return true;
  }
  return false;
}

function isOfType(type: string, value: unknown): boolean {
  switch (type) {
    case 'object':
      return isObject(value);
    case 'array':
      return Array.isArray(value);
    case 'null':
      return value === null;
    case 'integer':
      return Number.isInteger(value);
    case 'number':
      // JSON's `1e999` is read as Infinity, which no sender can have meant and JSON cannot say again.
      return Number.isFinite(value);
    default:
      return typeof value === type;
  }
}

/** In characters (code points), of which some take two units of the text. */
function isLonger(text: string, length: number): boolean {
  if (text.length <= length) return false;
  if (text.length > 2 * length) return true;
  let left = length;
  for (const _ of text) {
    if (left === 0) return true;
    left -= 1;
  }
  return false;
}
