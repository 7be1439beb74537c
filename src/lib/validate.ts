import { type JsonSchema, type Static, type TSchema, target } from './schema.ts';

/** The first thing in a value that its schema does not allow. */
export interface Violation {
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

type Fields = Readonly<Record<string, unknown>>;

/**
 * A schema as values are checked against it: taken apart once, so that each word of it has its place. To make
 * code of a schema, as the usual libraries do, takes longer than all that a node checks in its first hour.
 */
class Check {
  readonly #schema: JsonSchema;
  readonly #bounds: ReturnType<typeof boundsOf>;
  /** Of `typeBits`. */
  readonly #types: number;
  readonly #pattern: RegExp | undefined;
  readonly #anyOf: readonly Check[] | undefined;
  readonly #items: Check | undefined;
  readonly #required: readonly string[];
  readonly #fields = new Map<string, { readonly check: Check; readonly isRequired: boolean }>();
  readonly #patterns: readonly (readonly [RegExp, Check])[];
  readonly #isClosed: boolean;

  constructor(schema: JsonSchema) {
    const { pattern, anyOf, items, required = [], properties = {} } = schema;
    this.#schema = schema;
    this.#bounds = boundsOf(schema);
    this.#types = allowedTypes(schema);
    this.#pattern = pattern === undefined ? undefined : new RegExp(pattern, 'u');
    this.#anyOf = anyOf?.map(checkOf);
    this.#items = items && checkOf(items);
    this.#required = required;
    for (const [name, property] of Object.entries(properties)) {
      this.#fields.set(name, { check: checkOf(property), isRequired: required.includes(name) });
    }
    this.#patterns = Object.entries(schema.patternProperties ?? {}).map(([names, property]) => [
      new RegExp(names, 'u'),
      checkOf(property),
    ]);
    this.#isClosed = schema.additionalProperties === false;
  }

  faultOf(value: unknown): Violation | null {
    if ((this.#types & typesOf(value)) === 0) return this.#fault('type', value);
    if (typeof value === 'string') return this.#faultOfText(value) ?? this.#faultOfChoice(value);
    if (typeof value === 'number') return this.#faultOfNumber(value) ?? this.#faultOfChoice(value);
    const fault = this.#faultOfChoice(value);
    if (fault || typeof value !== 'object' || value === null) return fault;
    // What is no list has fields.
    return Array.isArray(value) ? this.#faultOfList(value) : this.#faultOfObject(value as Fields);
  }

  #fault(keyword: Violation['keyword'], value: unknown, name?: string): Violation {
    return { keyword, path: '', schema: this.#schema, value, ...(name !== undefined && { name }) };
  }

  #faultOfText(text: string): Violation | null {
    const { maxLength, minLength } = this.#bounds;
    if (maxLength !== undefined && isLonger(text, maxLength)) return this.#fault('maxLength', text);
    if (minLength !== undefined && !isLonger(text, minLength - 1)) {
      return this.#fault('minLength', text);
    }
    return this.#pattern?.test(text) === false ? this.#fault('pattern', text) : null;
  }

  #faultOfNumber(number: number): Violation | null {
    const { maximum, minimum, exclusiveMinimum } = this.#bounds;
    if (maximum !== undefined && number > maximum) return this.#fault('maximum', number);
    if (minimum !== undefined && number < minimum) return this.#fault('minimum', number);
    const isOut = exclusiveMinimum !== undefined && number <= exclusiveMinimum;
    return isOut ? this.#fault('exclusiveMinimum', number) : null;
  }

  #faultOfChoice(value: unknown): Violation | null {
    const { only, choice } = this.#bounds;
    if (only !== undefined && value !== only) return this.#fault('const', value);
    if (choice && !choice.includes(value)) return this.#fault('enum', value);
    if (this.#anyOf === undefined) return null;
    const types = typesOf(value);
    for (const form of this.#anyOf) {
      if ((form.#types & types) !== 0 && form.faultOf(value) === null) return null;
    }
    // Of several forms, the first is what is usually meant.
    return this.#anyOf[0]?.faultOf(value) ?? null;
  }

  #faultOfList(list: readonly unknown[]): Violation | null {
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

  #faultOfObject(object: Fields): Violation | null {
    const { maxProperties } = this.#bounds;
    if (maxProperties !== undefined && Object.keys(object).length > maxProperties) {
      return this.#fault('maxProperties', object);
    }
    // One pass, in which the engine reads each value by its place instead of looking for its name.
    let requiredCount = 0;
    for (const name in object) {
      const value = object[name];
      const field = this.#fields.get(name);
      // What is undefined is as good as absent.
      if (field && value !== undefined) {
        const fault = field.check.faultOf(value);
        if (fault) return this.#missing(object) ?? inside(name, fault);
        if (field.isRequired) requiredCount += 1;
      }
      if (field && this.#patterns.length === 0) continue;
      const fault = this.#faultOfName(object, name);
      if (fault) return this.#missing(object) ?? fault;
    }
    return requiredCount < this.#required.length ? this.#missing(object) : null;
  }

  #missing(object: Fields): Violation | null {
    const name = this.#required.find((one) => object[one] === undefined);
    return name === undefined ? null : this.#fault('required', object, name);
  }

  /** By the patterns that the name fits; or that nothing knows it. */
  #faultOfName(object: Fields, name: string): Violation | null {
    let isKnown = this.#fields.has(name);
    for (const [names, check] of this.#patterns) {
      if (!names.test(name)) continue;
      isKnown = true;
      const fault = check.faultOf(object[name]);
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
export function findViolation(schema: TSchema, value: unknown): Violation | null {
  return checkOf(schema).faultOf(value);
}

/** Whether the value, which came from outside, is what the schema describes. */
export function matches<Schema extends TSchema>(
  schema: Schema,
  value: unknown,
): value is Static<Schema> {
  return findViolation(schema, value) === null;
}

/**
 * Removes the invalid entries from the lists and maps that are direct properties of an object, so that one
 * invalid entry does not invalidate the rest. Returns a copy, which still has to be checked with `matches`,
 * and the JSON Pointer of the fault in each removed entry.
 */
export function dropInvalidEntries(
  objectSchema: TSchema,
  value: unknown,
): { readonly value: unknown; readonly dropped: readonly string[] } {
  if (!isObject(value)) return { value, dropped: [] };
  const { properties = {} }: JsonSchema = objectSchema;
  const copy = { ...value };
  const dropped: string[] = [];
  for (const [name, schema] of Object.entries(properties)) {
    const entries = value[name];
    const keep = (fault: Violation | null) => {
      if (fault) dropped.push(inside(name, fault).path);
      return fault === null;
    };
    if (schema.items && Array.isArray(entries)) {
      const check = checkOf(schema.items);
      copy[name] = entries.filter((entry, index) => {
        const fault = check.faultOf(entry);
        return keep(fault && inside(String(index), fault));
      });
    } else if (schema.patternProperties && isObject(entries)) {
      const check = checkOf(schema);
      copy[name] = Object.fromEntries(
        Object.entries(entries).filter(([key, entry]) => keep(check.faultOf({ [key]: entry }))),
      );
    }
  }
  return { value: copy, dropped };
}

function isObject(value: unknown): value is Fields {
  return typesOf(value) === typeBits.object;
}

function inside(name: string, fault: Violation): Violation {
  const step = name.replaceAll('~', '~0').replaceAll('/', '~1');
  return { ...fault, path: `/${step}${fault.path}` };
}

/** The types of JSON Schema as bits; `other`: what JSON cannot say. */
const typeBits = {
  null: 1,
  boolean: 2,
  integer: 4,
  number: 8,
  string: 16,
  array: 32,
  object: 64,
  other: 128,
} as const;
const anyType = -1;

function allowedTypes({ type }: JsonSchema): number {
  if (type === undefined) return anyType;
  const named = Object.entries(typeBits).filter(([name]) => [type].flat().includes(name));
  return named.reduce((bits, [, bit]) => bits | bit, 0);
}

function typesOf(value: unknown): number {
  if (typeof value === 'string') return typeBits.string;
  if (typeof value === 'number') {
    if (Number.isInteger(value)) return typeBits.integer | typeBits.number;
    // JSON's `1e999` is read as Infinity, which no sender can have meant and JSON cannot say again.
    return Number.isFinite(value) ? typeBits.number : typeBits.other;
  }
  if (value === null) return typeBits.null;
  if (typeof value === 'object') return Array.isArray(value) ? typeBits.array : typeBits.object;
  return typeof value === 'boolean' ? typeBits.boolean : typeBits.other;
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
