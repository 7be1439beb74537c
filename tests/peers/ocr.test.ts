/** Runs the README's OCR example with the real tesseract, which the node installs from conda-forge. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { syncNode } from '../../src/core/tasks/testing.ts';
import { splitWords } from '../../src/lib/command-text.ts';
import { codeBlocks } from '../e2e/support/tutorial.ts';

const node = syncNode(129);
before(() => node.start());
after(() => node.stop());

const letters = `
#...#.#####.#.....#......###.
#...#.#.....#.....#.....#...#
#...#.#.....#.....#.....#...#
#####.####..#.....#.....#...#
#...#.#.....#.....#.....#...#
#...#.#.....#.....#.....#...#
#...#.#####.#####.#####..###.`;

/** Returns the word in large letters with a margin. tesseract recognises a PBM file whatever its name. */
function scannedPage(): string {
  const margin = Array.from({ length: 5 }, () => '.'.repeat(29));
  const rows = [...margin, ...letters.trim().split('\n'), ...margin].map(
    (row) => `.....${row}.....`,
  );
  const lines = rows.map(
    (row) => `${row.replace(/./g, (dot) => (dot === '#' ? '1 ' : '0 ').repeat(4))}\n`,
  );
  return `P1\n156 68\n${lines.map((line) => line.repeat(4)).join('')}`;
}

test('the README’s batch reads the text of a page', { timeout: 600_000 }, async () => {
  const { code = '' } =
    (await codeBlocks('README.md')).find((it) => it.code.includes('tesseract')) ?? {};
  const line = /^\$ muster (.*)/.exec(code)?.[1]?.replace('*.png', 'page.png') ?? assert.fail(code);
  const root = node.project({ 'page.png': scannedPage() });
  await node.succeed(root, ...(splitWords(line) ?? []));
  assert.match(readFileSync(join(root, 'page.txt'), 'utf8'), /hell/i);
});
