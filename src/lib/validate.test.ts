/** Tests how Ajv is configured and how its errors become violations. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { apiResources } from '../client/api.ts';
import { linkProtocol } from '../daemon/link-messages.ts';
import { closed, refTo } from '../platform/http/api/endpoint.ts';
import { Type } from './schema.ts';
import { findViolation } from './validate.ts';

test('every control link message and endpoint input has a schema that compiles', () => {
  const inputs = Object.values(apiResources).flatMap((endpoints) =>
    Object.values(endpoints).map(({ input }) => Type.Object(input, closed)),
  );
  for (const schema of [...Object.values(linkProtocol.schemas), ...inputs]) {
    assert.notEqual(findViolation(schema, 'not an object'), null);
  }
});

test('a schema with an unknown keyword is rejected', () => {
  assert.throws(() => findViolation(Type.String({ maxLenght: 1 }), ''), /unknown keyword/);
});

test('a violation behind a reference has the path, the subschema and the value', () => {
  const Sizes = { ...Type.Record(Type.String(), Type.Integer({ minimum: 0 })), $id: 'Sizes' };
  const schema = Type.Object({ inline: Type.Optional(Sizes), list: Type.Array(refTo(Sizes)) });
  assert.deepEqual(findViolation(schema, { list: [{}, { 'a/b': -1 }] }), {
    keyword: 'minimum',
    path: '/list/1/a~1b',
    schema: { type: 'integer', minimum: 0 },
    value: -1,
  });
});

test('a violation names the missing or unknown field', () => {
  const schema = Type.Object({ name: Type.String() }, closed);
  assert.equal(findViolation(schema, {})?.name, 'name');
  assert.equal(findViolation(schema, { name: '', other: 1 })?.name, 'other');
});

test('numbers that overflow to infinity are rejected', () => {
  for (const schema of [Type.Number(), Type.Integer(), Type.Union([Type.Integer(), Type.Null()])]) {
    assert.equal(findViolation(schema, 1), null);
    for (const text of ['1e999', '-1e999']) assert.ok(findViolation(schema, JSON.parse(text)));
  }
});

test('validation stops at the first violation', () => {
  const unread = { enumerable: true, get: () => assert.fail('validation continued') };
  const list = Object.defineProperty(['text'], 1, unread);
  const record = Object.defineProperty({ first: 'text' }, 'second', unread);
  const Integers = Type.Array(Type.Integer());
  assert.equal(findViolation(Integers, list)?.path, '/0');
  assert.equal(findViolation(Type.Union([Integers, Type.Null()]), list)?.path, '/0');
  assert.equal(findViolation(Type.Record(Type.String(), Type.Integer()), record)?.path, '/first');
  const oversized = Object.defineProperty([0, 0], 0, unread);
  const Short = Type.Array(Type.Integer(), { maxItems: 1, uniqueItems: true });
  assert.equal(findViolation(Short, oversized)?.keyword, 'maxItems');
});
