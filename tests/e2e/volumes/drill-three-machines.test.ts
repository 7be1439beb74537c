/** The recovery drill on three machines that are all controllers. */

import { describe, test } from 'node:test';
import { useHousehold } from '../support/household.ts';
import { useRecoveryDrill } from '../support/recovery-drill.ts';

describe('the recovery drill on 3 machines', () => {
  const household = useHousehold(['third']);
  test('the project is backed up', () => household().setUpBackup());
  const restoreOnNewCluster = useRecoveryDrill(household);
  test(
    'a new cluster restores the project after the same approval as a deployment',
    restoreOnNewCluster,
  );
});
