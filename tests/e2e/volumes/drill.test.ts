/** The recovery drill on two machines with one controller. */
import { describe, test } from 'node:test';
import { useRecoveryDrill } from '../support/recovery-drill.ts';

describe('the recovery drill on 2 machines', () => {
  const restoreOnNewCluster = useRecoveryDrill([]);
  test(
    'a new cluster restores the project after the same approval as a deployment',
    restoreOnNewCluster,
  );
});
