/** Tests text measurement, truncation and padding. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { printable } from '../../lib/printable.ts';
import { padText, textWidth, truncateText } from './text-width.ts';

test('East Asian characters and emoji take two columns, combining marks none', () => {
  const cases: readonly (readonly [string, number])[] = [
    ['', 0],
    ['abc', 3],
    ['naïve', 5],
    ['nai\u0308ve', 5],
    ['漢字', 4],
    ['한국', 4],
    ['ｆｕｌｌ', 8],
    ['🎉', 2],
    ['❤️', 2],
    ['éa', 2],
  ];
  for (const [text, width] of cases) assert.equal(textWidth(text), width, text);
});

test('truncated text ends with an ellipsis', () => {
  assert.equal(truncateText('abcdef', 6), 'abcdef');
  assert.equal(truncateText('abcdef', 4), 'abc…');
  assert.equal(truncateText('漢字漢字', 4), '漢…');
  assert.equal(truncateText('漢字', 1), '…');
});

test('truncated text never exceeds the width, and padded text fills it', async () => {
  const text = fc.string({ unit: 'grapheme' }).map(printable);
  await fc.assert(
    fc.property(text, fc.integer({ min: 1, max: 40 }), (original, width) => {
      const cut = truncateText(original, width);
      assert.ok(textWidth(cut) <= width);
      assert.equal(textWidth(padText(cut, width)), width);
      assert.equal(textWidth(padText(cut, width, 'right')), width);
    }),
  );
});
