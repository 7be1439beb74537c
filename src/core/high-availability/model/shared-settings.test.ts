/** Tests how the configurations of the controllers become the cluster's settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mergeSettings, type SharedSettings } from './shared-settings.ts';

/** Merges steps of the form `NODE` or `NODE=VALUE`, and returns the cluster's value. */
function valueAfter(...steps: readonly string[]): string | undefined {
  let settings: SharedSettings = { values: {}, seen: {} };
  for (const [id = '', text] of steps.map((step) => step.split('=')))
    settings = mergeSettings(settings, id, text ? { 'files.s3': { text } } : {}, ['a', 'b']);
  return settings.values['files.s3']?.text;
}

test('a new controller neither unsets nor replaces a setting', () => {
  assert.equal(valueAfter('a=1', 'b', 'b'), '1');
  assert.equal(valueAfter('a=1', 'b=2', 'b=2'), '1');
  assert.equal(valueAfter('b', 'a=1'), '1');
});

test('the latest edit wins, also when an unchanged controller leads again', () => {
  assert.equal(valueAfter('a=1', 'b', 'b=2', 'a=1'), '2');
  assert.equal(valueAfter('a=1', 'b', 'b=2', 'a'), '2');
});

test('a setting is unset when the last controller that had it drops it', () => {
  assert.equal(valueAfter('a=1', 'b=1', 'b'), '1');
  assert.equal(valueAfter('a=1', 'b=1', 'b', 'a'), undefined);
});
