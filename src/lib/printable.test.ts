/** Tests for escaping unprintable characters. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { printable } from './printable.ts';

test('escape sequences, line breaks and bidirectional controls are escaped', () => {
  const cases: readonly (readonly [string, string])[] = [
    ['plain ünïcode 漢字 🎉', 'plain ünïcode 漢字 🎉'],
    ['\x1b[31mred\x1b[0m', '\\x1b[31mred\\x1b[0m'],
    ['\x9b2J', '\\x9b2J'],
    ['a\nb\rc\td\0e\x7f', 'a\\nb\\rc\\td\\x00e\\x7f'],
    ['abc\u202efdp.exe', 'abc\\u{202e}fdp.exe'],
    ['zero\u200bwidth\u2028line\ufeff', 'zero\\u{200b}width\\u{2028}line\\u{feff}'],
    ['half \ud800 pair', 'half \\u{d800} pair'],
    ['tag \u{e0041}', 'tag \\u{e0041}'],
  ];
  for (const [text, escaped] of cases) assert.equal(printable(text), escaped);
});

test('the output is always printable, and escaping is idempotent', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) => {
      const escaped = printable(text);
      assert.doesNotMatch(escaped, /[\p{C}\p{Zl}\p{Zp}]/u);
      assert.equal(printable(escaped), escaped);
    }),
  );
});
