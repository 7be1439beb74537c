/** Follows the tutorials that wait for restic and etcd, and are therefore too slow for `test:full`. */
import { describe, test } from 'node:test';
import { type TestBed, useTestBed } from '../../e2e/support/test-bed.ts';
import { followTutorial, resolveLocally } from '../../e2e/support/tutorial.ts';
import { missingPackages } from '../../setup/system-packages.js';

const skip =
  (process.getuid?.() !== 0 || missingPackages(['etcd-server', 'rclone', 'restic']).length > 0) &&
  'needs root, etcd and restic';

describe('the tutorials', { skip }, () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  test('a self-hosted application is restored from its backup', async () => {
    const [{ machine, home }] = await bed.cluster(['server', 'nas']);
    await resolveLocally(bed.lan, machine, 'notes.local');
    await followTutorial(machine, 'self-hosting', { home });
  });

  test('a cluster survives a controller failure', async () => {
    await followTutorial(await bed.machine('laptop'), 'controller-failure');
  });
});
