/**
 * Tests that the schema constructors match TypeBox, and how records and optional fields are
 * validated.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import TypeBox from 'typebox';
import { Type } from './schema.ts';
import { matches } from './validate.ts';

/** Builds a schema that uses every constructor, with and without options. */
function sample(make: typeof Type) {
  return make.Object(
    {
      array: make.Array(make.Integer({ minimum: 0 }), { maxItems: 3 }),
      boolean: make.Boolean({ default: false }),
      enum: make.Enum(['a', 'b'], { default: 'a' }),
      literals: make.Union([make.Literal('x'), make.Literal(1), make.Literal(true)]),
      nullable: make.Union([make.Number(), make.Null()], { description: 'or nothing' }),
      optional: make.Optional(make.String({ maxLength: 3 })),
      nested: make.Optional(make.Object({ only: make.Optional(make.Boolean()) })),
      record: make.Record(make.String(), make.Unknown(), { additionalProperties: false }),
      patterned: make.Record(make.String({ pattern: '^[a-z]$' }), make.Null(), {
        maxProperties: 2,
        additionalProperties: false,
      }),
      unsafe: make.Unsafe<number>({ $ref: 'Other#' }),
    },
    { additionalProperties: false },
  );
}

test('the constructors produce the same schemas as TypeBox', () => {
  assert.deepEqual(
    JSON.parse(JSON.stringify(sample(Type))),
    JSON.parse(JSON.stringify(sample(TypeBox))),
  );
});

test('every record value is validated, whatever its key', () => {
  const any = Type.Record(Type.String(), Type.Integer());
  const named = Type.Record(Type.String({ pattern: '^[a-z]+$' }), Type.Integer());
  for (const schema of [any, named]) {
    assert.equal(matches(schema, { a: 1 }), true);
    for (const name of ['a', 'a\n', 'a\nb', '\u2028']) {
      assert.equal(matches(schema, { [name]: 'text' }), false, JSON.stringify(name));
    }
  }
  assert.equal(matches(named, { A: 1 }), false);
});

test('Optional does not affect other uses of the same schema', () => {
  const name = Type.String();
  const schema = Type.Object({ first: name, second: Type.Optional(name) });
  assert.equal(matches(schema, { first: 'a' }), true);
  assert.equal(matches(schema, { second: 'a' }), false);
  assert.equal(matches(schema, { first: 'a', second: 1 }), false);
});
