/**
 * A household with two machines and one controller: its routine under a backlog, and then the recovery drill.
 */
import { describe, test } from 'node:test';
import { useHousehold } from '../support/household.ts';
import { routine } from '../support/household-routine.ts';
import { useRecoveryDrill } from '../support/recovery-drill.ts';

describe('a household', () => {
  const household = useHousehold();

  test('has a backup, and a colleague whose jobs take every free CPU for hours', async () => {
    await household().queueBacklog(36_000);
    await household().setUpBackup();
  });

  for (const time of ['first', 'second'])
    for (const [name, step] of Object.entries(routine))
      test(`${name} ends with the application answering, the ${time} time`, async () => {
        await step(household());
        await household().untilBusy();
      });

  const restoreOnNewCluster = useRecoveryDrill(household);
  test(
    'a new cluster restores the project after the same approval as a deployment',
    restoreOnNewCluster,
  );
});
