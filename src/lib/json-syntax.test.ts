/** Tests of locating syntax errors in JSON. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { jsonErrorLine } from './json-syntax.ts';

test('the line of the first unexpected token is returned', () => {
  const cases = [
    ['{\n"a": 1\n"b": 2\n}', 3],
    ['{\r\n"a": [1,\r\n2,]\r\n}', 3],
    ['{\n// comment\n}', 2],
    ['{\n"a": "open,\n"b": 1}', 2],
    ['{\n"a": [\n\n', 2],
    ['{}\n\n{}', 3],
    ['', 1],
    ['{\n"é😀\\u00e9": [-1.5e3, true, null, {}, []]\n}\n', null],
  ] as const;
  for (const [source, line] of cases) assert.equal(jsonErrorLine(source), line, source);
});

test('a text has an error if and only if JSON.parse rejects it', async () => {
  const parts = ['{', '}', '[', ']', ',', ':', '"a"', '"a":', '"', '\\', '0', '1', '-', '.', '\n'];
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...parts), { maxLength: 6 }), (chosen) => {
      const text = chosen.join('');
      for (const source of [text, `[${text}]`, `{"a":${text}}`]) {
        if (jsonErrorLine(source) === null) JSON.parse(source);
        else assert.throws(() => JSON.parse(source), SyntaxError, source);
      }
    }),
  );
});
