/** Tests the final report of a test run. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { report } from './report.js';

const lenient = { strict: false, flakyFiles: {} };

function outcome(name: string, more: { failed?: number; skips?: string[]; seconds?: number } = {}) {
  const { failed = 0, skips = [], seconds = 1 } = more;
  const failure = failed > 0 ? 'a: the reason' : '';
  return { stage: 'x', name, files: [name], passed: 2, failed, skips, failure, seconds };
}

test('the last line counts passed, failed and skipped tests', () => {
  const { text, isGreen } = report([outcome('a'), outcome('b')], [], lenient);
  assert.ok(isGreen);
  assert.equal(text.split('\n').at(-1), '4 passed, 0 failed, 0 skipped');
});

test('a failure is listed with its reason and fails the run', () => {
  const { text, isGreen } = report([outcome('a', { failed: 1 })], [], lenient);
  assert.ok(!isGreen);
  assert.match(text, /failed:\n {2}a: a: the reason\n\n2 passed, 1 failed/);
});

test('a flaky file fails the run unless it is listed with its reason', () => {
  const run = (flakyFiles: Record<string, string>) =>
    report([outcome('one')], [outcome('one', { failed: 1 })], { ...lenient, flakyFiles });
  const listed = run({ one: 'a bug in the emulator' });
  assert.ok(listed.isGreen);
  assert.match(listed.text, /flaky .*\n {2}one: a: the reason \(a bug in the emulator\)/);
  const unlisted = run({ other: 'a bug in the emulator' });
  assert.ok(!unlisted.isGreen);
  assert.match(unlisted.text, /flaky .*\n {2}one: a: the reason\n\n2 passed, 1 failed, 0 skipped$/);
});

test('skipped tests are listed, and count as failures in strict mode', () => {
  const skipped = [outcome('a', { skips: ['b: no bubblewrap'] })];
  const { text, isGreen } = report(skipped, [], lenient);
  assert.ok(isGreen);
  assert.match(text, /skipped:\n {2}a: b: no bubblewrap\n\n2 passed, 0 failed, 1 skipped$/);
  const strict = report(skipped, [], { ...lenient, strict: true });
  assert.ok(!strict.isGreen);
  assert.match(strict.text, /2 passed, 1 failed, 0 skipped$/);
});

test('files that did not run are named with the reason, and fail the run', () => {
  const { text, isGreen } = report([{ ...outcome('a'), notRun: 'needs root' }], [], lenient);
  assert.ok(!isGreen);
  assert.match(text, /did not run:\n {2}a: needs root\n\n.*; files that did not run: 1$/);
});

test('the ten slowest files are listed, slowest first', () => {
  const all = Array.from({ length: 12 }, (_, index) => outcome(`f${index}`, { seconds: index }));
  const { text } = report(all, [], lenient);
  const named = [...text.matchAll(/(\d+)\.0 s {2}f/g)].map(([, seconds]) => Number(seconds));
  assert.deepEqual(named, [11, 10, 9, 8, 7, 6, 5, 4, 3, 2]);
});
