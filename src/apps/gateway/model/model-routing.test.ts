/** Tests of the search for the model in a request body, with `JSON.parse` as the oracle. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { modelOfJson } from './model-routing.ts';

const modelOf = (text: string) => modelOfJson(new TextEncoder().encode(text));

test('only the top-level model field is used, at any position in the body', () => {
  for (const text of [
    '{"model":"a/b:1"}',
    ' {\n "model" \t:\n "a\\/b\\u003a1" }',
    '{"messages":[{"model":"x","content":"\\"model\\":\\"y\\" }] \\\\"}],"model":"a/b:1"}',
    '{"user":"model","metadata":{"model":"x"},"ä":"{","model":"a/b:1"}',
    '{"messages":[]}',
  ])
    assert.equal(modelOf(text), JSON.parse(text).model, text);
});

test('a body whose model field is not a string selects no model', () => {
  for (const text of [
    '',
    '[',
    '{"model":1}',
    '{"model":"a',
    '{"model":"\\x"}',
    '["model","a"]',
    '{"model"',
  ])
    assert.equal(modelOf(text), undefined, text);
});
