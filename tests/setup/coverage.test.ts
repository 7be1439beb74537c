/** Tests the merging and the summary of coverage reports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addReport, summariseCoverage, toLcov } from './coverage.js';

const lcov = (file: string, ...entries: readonly string[]) =>
  `SF:${file}\n${entries.map((entry) => `DA:${entry}\n`).join('')}end_of_record\n`;

test('reports are added up, without test code and the comments of functions that never ran', () => {
  const coverage = new Map();
  addReport(
    coverage,
    lcov('src/a/b.ts', '1,1', '2,0', '3,0', '4,0') + lcov('src/a/testing/c.ts', '1,1'),
  );
  addReport(coverage, lcov('src/a/b.ts', '1,1', '3,5', '4,0') + lcov('src/a/b.test.ts', '1,1'));
  assert.equal(
    toLcov(coverage),
    'SF:src/a/b.ts\nDA:1,2\nDA:3,5\nDA:4,0\nLF:3\nLH:2\nend_of_record\n',
  );
  const summary = summariseCoverage(coverage, [
    'src/a/b.ts',
    'src/a/unloaded.ts',
    'src/a/README.md',
  ]);
  assert.match(summary, /src\/a +66\.7% of +3 lines in 1 of 2 files/);
});
