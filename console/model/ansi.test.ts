/** Tests for the ANSI escape sequence parser. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { parseLine, plain } from './ansi.ts';

const esc = '\u001b';

test('colours and styles persist across lines until they are changed', () => {
  const { segments, style } = parseLine(`a${esc}[1;31mb${esc}[22;39mc${esc}[44m`, plain);
  assert.deepEqual(
    segments.map(({ text, style: one }) => [text, one.color, one.isBold ?? false]),
    [
      ['a', undefined, false],
      ['b', 1, true],
      ['c', undefined, false],
    ],
  );
  assert.equal(parseLine('d', style).segments[0]?.style.background, 4);
  assert.deepEqual(parseLine(`${esc}[0md`, style).segments[0]?.style, plain);
});

test('parses bright, 256-colour and true-colour codes', () => {
  const colorOf = (code: string) => parseLine(`${esc}[${code}mx`, plain).segments[0]?.style.color;
  assert.equal(colorOf('97'), 15);
  assert.equal(colorOf('38;5;9'), 9);
  assert.equal(colorOf('38;5;196'), '#ff0000');
  assert.equal(colorOf('38;5;255'), '#eeeeee');
  assert.equal(colorOf('38;2;1;2;300'), '#0102ff');
});

test('a progress bar shows only its last frame', () => {
  assert.equal(parseLine('10 %\r50 %\r100 %\r', plain).segments[0]?.text, '100 %');
});

test('strips all other control sequences', () => {
  const line = `a${esc}[2J${esc}]0;title\u0007b${esc}]8;;http://x${esc}\\c${esc}(Bd\u0007\b${esc}`;
  assert.equal(
    parseLine(line, plain)
      .segments.map(({ text }) => text)
      .join(''),
    'abcd',
  );
});

test('the output never contains control characters', async () => {
  const unit = fc.constantFrom(...'\u001b[]0;9mKx\u0007\r\u0000\u202e'.split(''));
  const nasty = fc.string({ unit, maxLength: 40 });
  await fc.assert(
    fc.property(nasty, (line) => {
      const text = parseLine(line, plain)
        .segments.map((segment) => segment.text)
        .join('');
      assert.doesNotMatch(text, /[\p{Cc}\u202e]/u);
    }),
  );
});
