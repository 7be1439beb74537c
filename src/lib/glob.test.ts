/** Tests for shell-style file patterns. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { followPatterns, matchesPatterns, startPatterns } from './glob.ts';

test('patterns match as in a shell, and a directory includes its contents', () => {
  const cases: Record<string, readonly [yes: string, no: string]> = {
    'out/*': ['out/a out/b/c out/b/.d', 'out out/.a x/out/a'],
    out: ['out out/.a out/b/c', 'output x/out'],
    'out/**': ['out/a out/.b/c', 'x'],
    './out//a/': ['out/a', 'out'],
    '**': ['a .b c/d', ''],
    '.': ['a .b c/d', ''],
    '**/*.txt': ['a.txt x/y/a.txt', 'a.png .x/a.txt .txt'],
    'a/**/b': ['a/b a/x/y/b', 'b a/x'],
    '.*': ['.a .b/c', 'a'],
    '?[!a-c]]': ['xd] äé]', 'xa] x]'],
    '[]a-]x': ['ax -x ]x', 'bx'],
    'a[b': ['a[b', 'ab'],
    'a{b,c}': ['a{b,c}', 'ab'],
    '????': ['1234 😀😀😀😀', '😀😀'],
    '../a': ['', 'a ../a'],
    '/a': ['', 'a'],
  };
  for (const [pattern, [yes, no]] of Object.entries(cases)) {
    const matching = (paths: string) =>
      paths.split(' ').filter((path) => path !== '' && matchesPatterns([pattern], path));
    assert.deepEqual(matching(yes).join(' '), yes, pattern);
    assert.deepEqual(matching(no), [], pattern);
  }
});

test('matching agrees with an equivalent regular expression', async () => {
  const word = (letters: string) =>
    fc
      .array(fc.constantFrom(...Array.from(letters)), { minLength: 1, maxLength: 8 })
      .map((it) => it.join(''));
  await fc.assert(
    fc.property(word('ab*?'), word('ab'), (pattern, name) => {
      if (pattern === '**') return;
      const expression = pattern.replaceAll('?', '.').replaceAll(/[*]+/g, '.*');
      const expected = new RegExp(`^${expression}$`).test(name);
      assert.equal(matchesPatterns([pattern], name), expected);
    }),
  );
});

test('matching work is bounded by the lengths of the pattern and path', () => {
  const effort = { steps: 0 };
  followPatterns(startPatterns([`${'*a'.repeat(30)}b`]), 'a'.repeat(255), effort);
  assert.ok(effort.steps < 61 * 255, `${effort.steps} steps`);
  effort.steps = 0;
  let states = startPatterns([`${'**/a/'.repeat(200)}b`]);
  for (let depth = 0; depth < 500; depth++) states = followPatterns(states, 'a', effort);
  assert.ok(effort.steps < 401 * 500, `${effort.steps} steps`);
});
