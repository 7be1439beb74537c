/** The recovery drill on three machines that are all controllers. */
import { describe, test } from 'node:test';
import { useRecoveryDrill } from '../support/recovery-drill.ts';

describe('the recovery drill on 3 machines', () => {
  const restoreOnNewCluster = useRecoveryDrill(['third']);
  test(
    'a new cluster restores the project after the same approval as a deployment',
    restoreOnNewCluster,
  );
});
