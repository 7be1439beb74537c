/** Tests RE2 tag filter matching, with JavaScript's RegExp as the oracle for the shared syntax. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../../tests/support/properties.ts';
import { matchesExpression } from './expression.ts';

/** Expressions that have the same meaning in RE2 and JavaScript. */
const { expression } = fc.letrec<{ expression: string; part: string }>((tie) => ({
  part: fc.oneof(
    { depthSize: 'small' },
    fc.constantFrom('a', 'b', 'c', '.', '[ab]', '[^a]', '[a-c]', '\\w', '\\d', '\\s', '\\.', '1'),
    fc
      .tuple(tie('part'), fc.constantFrom('*', '+', '?', '{2}', '{1,2}', '{0,}'))
      .map(([part, repeat]) => `(${part})${repeat}`),
    fc.tuple(tie('part'), tie('part')).map(([a, b]) => `(?:${a}|${b})`),
    fc.tuple(tie('part'), tie('part')).map(([a, b]) => a + b),
  ),
  expression: fc
    .tuple(fc.constantFrom('', '^', '\\b'), tie('part'), fc.constantFrom('', '$', '\\B'))
    .map((parts) => parts.join('')),
}));

test("agrees with JavaScript's RegExp on the shared syntax", async () => {
  const text = fc.string({
    unit: fc.constantFrom('a', 'b', 'c', '1', ' ', '.', '\n'),
    maxLength: 12,
  });
  await fc.assert(
    fc.property(expression, text, (expr, subject) => {
      assert.equal(matchesExpression(expr, subject), new RegExp(expr, 'u').test(subject));
    }),
    { numRuns: 2000 },
  );
});

test('supports RE2 flags and escapes', () => {
  assert.ok(matchesExpression('(?i)^WEB-\\d+$', 'web-12'));
  assert.ok(!matchesExpression('^WEB', 'web'));
  assert.ok(matchesExpression('(?s)a.b', 'a\nb'));
  assert.ok(!matchesExpression('a.b', 'a\nb'));
  assert.ok(matchesExpression('\\Aeu(?P<zone>-west)?\\z', 'eu-west'));
  assert.ok(matchesExpression('\\x41\\x{1F600}', 'A😀'));
  assert.ok(matchesExpression('', 'anything'));
});

test('a malformed, oversized or JavaScript-only expression matches nothing', () => {
  for (const expr of [
    '(',
    ')',
    '[',
    'a**',
    '*a',
    '(?=a)',
    'a|b{1000}c{1000}d{1000}',
    '(a)\\1',
    '(?<!b)a',
    'a{3,1}',
    '[z-a]',
  ]) {
    assert.equal(matchesExpression(expr, 'aaaa'), false, expr);
  }
});
