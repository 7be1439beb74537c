/** Compares real backups and restores with a model of the guide. The soak runs more histories. */
import { describe, test } from 'node:test';
import {
  backupCluster,
  historyOf,
  knownHistories,
  runHistory,
} from '../support/backup-histories.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('histories of backups', () => {
  let bed: TestBed;
  let node: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [node] = await backupCluster(bed, ['home']);
  });

  for (const [name, history] of Object.entries(knownHistories))
    test(name, () => runHistory(bed, node, history));

  test('a generated history', async () => await runHistory(bed, node, await historyOf(1)));
});
