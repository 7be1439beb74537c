/** Compares real backups and restores with a model of the guide, in histories from new seeds. */
import { describe, test } from 'node:test';
import { backupCluster, historyOf, runHistory } from '../e2e/support/backup-histories.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { seed } from '../support/soak.ts';

const minutes = Number(process.env['SOAK_MINUTES'] ?? 30);

describe(`${minutes} minutes of backups`, () => {
  let bed: TestBed;
  let node: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [node] = await backupCluster(bed, ['home']);
  });

  test('save and restore what the guide says', async () => {
    const endMs = performance.now() + minutes * 60_000;
    for (let next = seed; performance.now() < endMs; next++) {
      console.log(`history of MUSTER_TEST_SEED=${next}`);
      await runHistory(bed, node, await historyOf(next));
    }
  });
});
