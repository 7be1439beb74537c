/** Tests for editing a job array in the submission form. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Elements, elementFieldsOf, elementsOf } from './array-form.ts';
import { emptyForm, specOf, type TaskForm } from './task-form.ts';

const edited = (original: Elements, change: Partial<TaskForm> = {}) =>
  elementsOf({ ...emptyForm, command: 'x {}', ...elementFieldsOf(original), ...change }, original);

test('a job array that is opened and submitted again has the same elements', () => {
  const inputs = [{ path: 'a', sha256: '0'.repeat(64), size_bytes: 1 }];
  const originals: readonly Elements[] = [
    { array: { first: 5, last: 25, step: 5 }, max_running: 2 },
    { array: { first: 7, last: 7 } },
    { each_node: true, fail_fast: true },
    { shell: true, items: [{ values: ['a'], inputs }, { values: [' b\nc'] }, { values: [''] }] },
  ];
  for (const value of originals) assert.deepEqual(edited(value), { ok: true, value });
});

test('a new line has as many values as the others', () => {
  const result = edited({ items: [{ values: ['a', 'b c'] }] }, { values: "a 'b c'\nd e" });
  assert.deepEqual(result.ok && result.value?.items, [
    { values: ['a', 'b c'] },
    { values: ['d', 'e'] },
  ]);
});

test('{} without values, and a file among the packages, are errors at their fields', () => {
  const form = { ...emptyForm, command: 'echo {}', times: '3', packages: 'requirements.txt' };
  const fields = [elementsOf(form), specOf(form)].map((result) => !result.ok && result.field);
  assert.deepEqual(fields, ['items', 'packages']);
});

test('a single task cannot have {}, unless it is quoted or its program replaces it', () => {
  const isValid = (command: string) => elementsOf({ ...emptyForm, command }).ok;
  assert.deepEqual(['echo value={}', "echo '{}'", 'find . -exec wc {} +'].map(isValid), [
    false,
    true,
    true,
  ]);
});
