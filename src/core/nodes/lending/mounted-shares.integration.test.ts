/** Tests that a share is unavailable while its file system is not mounted. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { withMountCheck } from './mounted-shares.ts';

test('an empty mount point is rejected, also after a restart, until it is shared again', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'mounted-shares-'));
  t.after(() => rm(home, { recursive: true }));
  const start = (mounted: readonly string[]) =>
    withMountCheck(
      {
        shareable: async (path) => path,
        inspect: () => assert.fail(),
        find: async ({ source }) => ({ path: source }),
      },
      home,
      async () => ['/', ...mounted],
    );
  const directories = ['/nfs/apps', '/media', '/old'];
  const find = (source: string, mounted: readonly string[]) =>
    start(mounted).find({ source, writable: true, create: true }, { directories }, false);
  const all = ['/nfs', '/media/usb', '/old'];
  await start(all).shareable('/nfs/apps', true);
  await start(all).shareable('/media', true);
  // A share from an earlier release gets its record when it is first used.
  await find('/old', all);
  for (const source of ['/nfs/apps', '/media/usb/backups', '/old']) {
    await assert.rejects(find(source, []), /is not mounted/);
    await find(source, all);
  }
  await find('/media/local', []);
  await start([]).shareable('/nfs/apps', true);
  await find('/nfs/apps', []);
});
