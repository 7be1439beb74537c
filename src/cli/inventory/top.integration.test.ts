/** Tests the frame layout and key bindings of `muster top`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import * as fc from '../../../tests/support/properties.ts';
import { testTopData } from '../../core/nodes/inventory/testing/top-data.ts';
import { painter } from '../output.ts';
import { textWidth } from '../render/text-width.ts';
import { topFrame } from './top-frame.ts';
import {
  applyTopKey,
  initialTopView,
  splitKeys,
  type TopView,
  topSections,
  topSorts,
} from './top-view.ts';

const plain = painter({ color: false });
const colored = painter({ color: true });

function after(...keys: readonly string[]): TopView | null {
  return keys.reduce<TopView | null>(
    (view, key) => (view === null ? null : applyTopKey(view, key)),
    initialTopView,
  );
}

test('a frame fits any terminal size and view, and escapes control characters in names', async () => {
  const view = fc.record({
    only: fc.constantFrom(null, ...topSections),
    sort: fc.constantFrom(...topSorts),
    isReversed: fc.boolean(),
    filter: fc.constantFrom('', 'n1', 'nothing'),
    isTyping: fc.boolean(),
    offset: fc.nat(50),
  });
  const size = fc.record({
    columns: fc.integer({ min: 10, max: 160 }),
    lines: fc.integer({ min: 1, max: 60 }),
  });
  await fc.assert(
    fc.property(view, size, fc.nat(30), fc.nat(30), (chosen, terminal, nodes, tasks) => {
      const frame = topFrame(testTopData(nodes, tasks), chosen, terminal, colored);
      assert.ok(frame.length <= terminal.lines);
      for (const line of frame) {
        const shown = stripVTControlCharacters(line);
        assert.ok(
          textWidth(shown) <= terminal.columns,
          `${shown.length} of ${terminal.columns}: ${shown}`,
        );
        assert.doesNotMatch(shown, /[\p{Cc}\u202e]/u);
      }
    }),
    { numRuns: 300 },
  );
});

test('a frame has a summary line, then nodes, GPUs, tasks and key hints', () => {
  const frame = topFrame(testTopData(2, 2), initialTopView, { columns: 120, lines: 20 }, plain);
  assert.equal(frame.length, 20);
  assert.match(frame[0] ?? '', /^home.* · 3 of 3 nodes online · 3 GPUs · 5 tasks .* · ▲ 2 alerts/);
  assert.match(frame[2] ?? '', /^NAME +STATE +CPU +MEMORY +TASKS/);
  assert.match(frame[4] ?? '', /^n1 +online +\[\|\|\|\|      \] +37 %/);
  assert.match(frame[6] ?? '', /^GPU +MODEL +UTIL/);
  assert.match(frame[10] ?? '', /^TASK +STATE +NODE/);
  assert.match(frame[19] ?? '', /^q quit/);
});

test('a narrow terminal shows only the main columns, without bars', () => {
  const frame = topFrame(testTopData(2, 0), initialTopView, { columns: 44, lines: 12 }, plain);
  assert.match(frame[2] ?? '', /^NAME +STATE +CPU +MEMORY +TASKS$/);
  assert.match(frame[4] ?? '', /^n1 +online +37 % +63 % +2$/);
});

test('hidden rows are counted, and a single section can be scrolled', () => {
  const data = testTopData(30, 30);
  const all = topFrame(data, initialTopView, { columns: 100, lines: 24 }, plain);
  assert.equal(all.filter((line) => /^… \d+ more (nodes|gpus|tasks)$/.test(line)).length, 3);
  const view = after('1', ' ', 'j') ?? initialTopView;
  const nodes = topFrame(data, view, { columns: 100, lines: 14 }, plain);
  const names = nodes.flatMap((line) => /^(n\d+) /.exec(line)?.[1] ?? []);
  assert.equal(names[0], 'n11');
  assert.equal(names.length, 9);
  assert.match(nodes.at(-2) ?? '', /^… \d+ more nodes$/);
  const end = topFrame(data, { ...view, offset: 1000 }, { columns: 100, lines: 14 }, plain);
  assert.match(end.at(-2) ?? '', /^n29 /);
});

test('rows follow the selected sort order and filter', () => {
  const data = testTopData(4, 0);
  const names = (view: TopView | null) =>
    topFrame(
      data,
      { ...(view ?? initialTopView), only: 'nodes' },
      { columns: 100, lines: 20 },
      plain,
    ).flatMap((line) => /^(n\d) /.exec(line)?.[1] ?? []);
  assert.deepEqual(names(after()), ['n0', 'n1', 'n2', 'n3']);
  assert.deepEqual(names(after('s')), ['n2', 'n1', 'n3', 'n0']);
  assert.deepEqual(names(after('s', 'r')), ['n0', 'n3', 'n1', 'n2']);
  assert.deepEqual(names(after('/', 'n', '3', '\r')), ['n3']);
  assert.deepEqual(names(after('/', 'n', '3', '\u007f', '\u001b')), ['n0', 'n1', 'n2', 'n3']);
});

test('input is split into keys; q quits except in the filter, and Ctrl-C always quits', () => {
  assert.deepEqual(splitKeys('ab\u001b[A\u001b[6~q\u001b'), [
    'a',
    'b',
    '\u001b[A',
    '\u001b[6~',
    'q',
    '\u001b',
  ]);
  assert.equal(after('q'), null);
  assert.equal(after('/', 'q')?.filter, 'q');
  assert.equal(after('/', 'q', '\u0003'), null);
  assert.equal(after('2')?.only, 'gpus');
  assert.equal(after('2', '0')?.only, null);
  assert.equal(after('j', 'j', '\u001b[A')?.offset, 1);
});

test('a lost connection is reported and the last data stays visible', () => {
  const data = { ...testTopData(1, 0), problem: 'nothing\u001b answers' };
  const frame = topFrame(data, initialTopView, { columns: 100, lines: 10 }, plain);
  assert.match(frame[0] ?? '', /^▲ nothing\\x1b answers; showing data from \d\d:\d\d:\d\d$/);
  assert.match(frame[3] ?? '', /^n0 /);
});
