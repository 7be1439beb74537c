/** Repeats the routine of a household under a backlog of short jobs, and checks the daemons for leaks. */
import { describe, test } from 'node:test';
import type { VolumeView } from '../../src/apps/volumes/api.ts';
import { useHousehold } from '../e2e/support/household.ts';
import { routine } from '../e2e/support/household-routine.ts';
import { assertNoLeaks } from './leaks.ts';

const minutes = Number(process.env['SOAK_MINUTES'] ?? 45);

describe(`${minutes} minutes in a household`, () => {
  const household = useHousehold();

  test('lose no write, and leak no memory, file descriptors or threads', async (t) => {
    const house = household();
    await house.queueBacklog(2);
    await house.setUpBackup();
    const week = async () => {
      for (const step of Object.values(routine)) await step(house);
      // The data that each restore sets aside would fill the disk.
      for (const volume of await house.main.json<VolumeView[]>('volumes', 'list'))
        if (volume.set_aside_from)
          await house.main.expect('volumes', 'remove', volume.name, '--yes');
    };
    await assertNoLeaks(t, { nodes: house.bed.nodes, minutes }, [week]);
  });
});
