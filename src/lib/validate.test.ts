import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Ajv } from 'ajv';
import * as fc from '../../tests/support/properties.ts';
import { apiResources } from '../api.ts';
import { closed, namedSchemas } from '../platform/http/api/endpoint.ts';
import { linkMessages } from '../platform/link/model/messages.ts';
import { type JsonSchema, type TSchema, Type, target } from './schema.ts';
import { findViolation } from './validate.ts';
import { describeViolation } from './validation-message.ts';

/** Everything that is checked when it comes over a link or to the API. */
const schemas: readonly (readonly [string, TSchema])[] = [
  ...Object.entries(linkMessages),
  ...Object.values(apiResources).flatMap((endpoints) =>
    Object.values(endpoints).map(
      ({ route, input }) => [route, Type.Object(input, closed)] as const,
    ),
  ),
];

const junk = fc.oneof(
  fc.constantFrom(null, true, 0, -1, 1.5, 1e18, '', '1', '𝄞𝄞', [], {}),
  fc.string({ unit: 'binary', maxLength: 300 }),
  fc.dictionary(fc.constantFrom('__proto__', 'constructor', 'name', 'x/~y'), fc.integer()),
);

/** Mostly what the schema describes. */
function valuesOf(schema: JsonSchema): fc.Arbitrary<unknown> {
  return fc.oneof({ weight: 30, arbitrary: goodValuesOf(schema) }, { weight: 1, arbitrary: junk });
}

function goodValuesOf(schema: JsonSchema): fc.Arbitrary<unknown> {
  // Who made the reference has put a schema there.
  if (target in schema) return goodValuesOf(schema[target] as JsonSchema);
  const { type, minimum = -5, maximum = 1e6, items = {}, properties = {} } = schema;
  if (schema.enum) return fc.constantFrom(...schema.enum);
  if (schema.const !== undefined) return fc.constant(schema.const);
  if (schema.anyOf) return fc.oneof(...schema.anyOf.map(valuesOf));
  const kinds = [type ?? 'null'].flat().map((kind) => {
    if (kind === 'string') return textsOf(schema);
    if (kind === 'integer') return fc.integer({ min: minimum, max: Math.min(maximum, 2 ** 31) });
    if (kind === 'number') return fc.double({ min: minimum, max: maximum, noNaN: true });
    if (kind === 'boolean') return fc.boolean();
    if (kind === 'array') return fc.array(valuesOf(items), { maxLength: 3 });
    if (kind === 'null') return fc.constant(null);
    const fields = Object.entries(properties).map(([name, property]) => [name, valuesOf(property)]);
    const [named] = Object.entries(schema.patternProperties ?? {});
    const others = named
      ? fc.dictionary(textsOf({ pattern: named[0] }), valuesOf(named[1]), { maxKeys: 3 })
      : fc.constant({});
    const own = fc.record<Record<string, unknown>>(Object.fromEntries(fields), {
      requiredKeys: [...(schema.required ?? [])],
    });
    return fc.tuple(own, others).map((parts) => Object.assign({}, ...parts));
  });
  return fc.oneof(...kinds);
}

function textsOf({ pattern, minLength = 0, maxLength = 20 }: JsonSchema): fc.Arbitrary<string> {
  const any = fc.string({ unit: 'binary', minLength, maxLength: Math.min(maxLength + 1, 70) });
  if (pattern === undefined) return any;
  try {
    return fc.stringMatching(new RegExp(pattern, 'u'));
  } catch {
    // It looks ahead.
    return any;
  }
}

test('the same values are accepted as by another implementation of JSON Schema', () => {
  const ajv = new Ajv({ strict: false, schemas: [...namedSchemas] });
  const seen = { accepted: 0, refused: 0 };
  // Others each time: to make code of all of them takes seconds.
  for (const [name, schema] of fc.sample(fc.constantFrom(...schemas), 15)) {
    const isValid = ajv.compile(schema);
    const agree = (value: unknown) => {
      const fault = findViolation(schema, value);
      seen[fault ? 'refused' : 'accepted'] += 1;
      const found = fault && `${fault.path} ${describeViolation(fault)}`;
      assert.equal(
        found === null,
        isValid(value),
        `${name}: ${found ?? ajv.errorsText(isValid.errors)}`,
      );
    };
    const both = fc.property(valuesOf(schema), junk, (value, other) => {
      agree(value);
      agree(other);
    });
    fc.assert(both, { numRuns: 40 });
  }
  const { accepted, refused } = seen;
  assert.ok(accepted > 50 && refused > 50, JSON.stringify(seen));
});

test('a number that JSON cannot say again is none', () => {
  for (const schema of [Type.Number(), Type.Integer(), Type.Union([Type.Integer(), Type.Null()])]) {
    assert.equal(findViolation(schema, 1), null);
    for (const text of ['1e999', '-1e999']) assert.ok(findViolation(schema, JSON.parse(text)));
  }
});

test('no schema has a word that nobody checks', () => {
  const about = ['$id', '$ref', 'description', 'default'];
  const checked = new Set([
    ...['type', 'const', 'enum', 'anyOf', 'maximum', 'minimum', 'exclusiveMinimum', 'maxLength'],
    ...['minLength', 'pattern', 'items', 'maxItems', 'minItems', 'uniqueItems', 'properties'],
    ...['patternProperties', 'additionalProperties', 'required', 'maxProperties', ...about],
  ]);
  const look = (schema: JsonSchema): void => {
    assert.deepEqual(
      Object.keys(schema).filter((word) => !checked.has(word)),
      [],
    );
    const { anyOf = [], items, properties = {}, patternProperties = {} } = schema;
    const parts = [...anyOf, ...Object.values(properties), ...Object.values(patternProperties)];
    [...parts, ...(items ? [items] : [])].forEach(look);
  };
  for (const [, schema] of schemas) look(schema);
});
