/** Tests table, CSV, TSV and JSON rendering. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { shellWords } from '../../lib/command-text.ts';
import { painter } from '../output.ts';
import type { Column } from './column.ts';
import { renderCsv, renderTsv } from './csv.ts';
import { renderJson } from './json.ts';
import { renderFields, renderTable } from './table.ts';
import { textWidth } from './text-width.ts';

interface Row {
  readonly name: string;
  readonly size: number | null;
}

const columns: readonly Column<Row>[] = [
  { key: 'name', value: ({ name }) => name, mayShrink: true },
  { key: 'size_bytes', title: 'size', value: ({ size }) => size, align: 'right' },
];
const paint = painter({ color: false });
const lines = (...text: readonly string[]): string => `${text.join('\n')}\n`;

test('a table aligns its columns, including wide characters, and shows - for missing values', () => {
  const rows = [
    { name: 'abc', size: 5 },
    { name: '漢字', size: 12_345 },
    { name: '', size: null },
  ];
  assert.equal(
    renderTable(columns, rows, { paint, width: undefined }),
    lines('NAME   SIZE', 'abc       5', '漢字  12345', '-         -'),
  );
});

test('long cells are truncated on a narrow terminal', () => {
  const rows = [{ name: 'a-very-long-name-indeed', size: 1 }];
  assert.equal(
    renderTable(columns, rows, { paint, width: 20 }),
    lines('NAME            SIZE', 'a-very-long-n…     1'),
  );
});

test('rows become key-value blocks when the table cannot fit', () => {
  const rows = [
    { name: 'a-very-long-name-indeed', size: 1 },
    { name: 'b', size: 2 },
  ];
  const many: readonly Column<Row>[] = [...columns, { key: 'more', value: () => 'fixed and long' }];
  assert.equal(
    renderTable(many, rows, { paint, width: 26 }),
    lines(
      'NAME  a-very-long-name-ind',
      '      eed',
      'SIZE  1',
      'MORE  fixed and long',
      '',
      'NAME  b',
      'SIZE  2',
      'MORE  fixed and long',
    ),
  );
});

test('extra columns are dropped, last first, before falling back to blocks', () => {
  const more: readonly Column<Row>[] = [
    { key: 'one', value: () => 'first extra', isDroppable: true },
    ...columns,
    { key: 'two', value: () => 'second extra', isDroppable: true },
  ];
  const rows = [{ name: 'a-long-name', size: 1 }];
  const at = (width: number) => renderTable(more, rows, { paint, width }).split('\n')[0];
  assert.equal(at(50), 'ONE          NAME         SIZE  TWO');
  assert.equal(at(32), 'ONE          NAME         SIZE');
  assert.equal(at(20), 'NAME         SIZE');
});

test('long field values wrap with a hanging indent', () => {
  const row = { name: 'x'.repeat(25), size: 3 };
  assert.equal(
    renderFields(columns, row, { paint, width: 16 }),
    lines('NAME  xxxxxxxxxx', '      xxxxxxxxxx', '      xxxxx', 'SIZE  3'),
  );
});

test('colours do not affect alignment', () => {
  const toned: readonly Column<Row>[] = [
    { key: 'name', value: ({ name }) => name, tone: () => 'ok' },
    { key: 'size', value: ({ size }) => size },
  ];
  const text = renderTable(toned, [{ name: 'a', size: 1 }], {
    paint: painter({ color: true }),
    width: undefined,
  });
  const [header, line] = text.split('\n');
  assert.equal(header, '\x1b[1mNAME\x1b[22m  \x1b[1mSIZE\x1b[22m');
  assert.equal(line, '\x1b[32ma   \x1b[39m  1');
});

test('a table has one line per row and fits the terminal for any cell content', async () => {
  const name = fc.string({ unit: 'binary' });
  const row = fc.record({ name, size: fc.oneof(fc.nat(), fc.constant(null)) });
  await fc.assert(
    fc.property(fc.array(row), fc.integer({ min: 24, max: 80 }), (rows, width) => {
      const text = renderTable(columns, rows, { paint, width });
      const shown = text.trimEnd().split('\n');
      assert.equal(shown.length, rows.length + 1);
      for (const line of shown) assert.ok(textWidth(line) <= width, JSON.stringify(line));
      assert.doesNotMatch(text.replaceAll('\n', ''), /\p{C}/u);
    }),
  );
});

test('CSV quotes special characters and escapes formulas', () => {
  const rows = [
    { name: 'a,"b"', size: -1 },
    { name: '=1+1', size: null },
    { name: '@x', size: 0 },
    { name: '-2', size: 0 },
    { name: 'two\nlines', size: 0 },
  ];
  assert.equal(
    renderCsv(columns, rows),
    lines('name,size_bytes', '"a,""b""",-1', "'=1+1,", "'@x,0", "'-2,0", 'two\\nlines,0'),
  );
});

test('TSV has the same number of tabs on every line for any values', async () => {
  const row = fc.record({ name: fc.string({ unit: 'binary' }), size: fc.constant(1) });
  await fc.assert(
    fc.property(fc.array(row), (rows) => {
      const shown = renderTsv(columns, rows).split('\n');
      assert.equal(shown.length, rows.length + 2);
      for (const line of shown.slice(0, -1)) assert.equal(line.split('\t').length, 2);
    }),
  );
});

test('JSON round-trips and contains no control characters', async () => {
  await fc.assert(
    fc.property(fc.json(), fc.string({ unit: 'binary' }), (json, text) => {
      const data: unknown = [JSON.parse(json), { [text]: text }];
      const shown = renderJson(data);
      // Compare serialised forms, in which JSON.stringify escapes lone surrogates.
      assert.equal(JSON.stringify(JSON.parse(shown)), JSON.stringify(data));
      assert.doesNotMatch(shown.replaceAll('\n', ''), /[\p{C}\p{Zl}\p{Zp}]/u);
    }),
  );
});

test('a command is shown with shell quoting', () => {
  const words = ['sh', '-c', 'echo "$HOME"; ls *', "it's", '', 'A=1', '--x=/a,b:c'];
  assert.equal(shellWords(words), `sh -c 'echo "$HOME"; ls *' 'it'\\''s' '' A=1 --x=/a,b:c`);
});
