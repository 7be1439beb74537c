/** Tests which installations get the logins in a node's settings. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { installerHost } from './installer-host.ts';

test('only an admin’s installation on a managed machine gets the login of the node’s mirror', async (t) => {
  const home = mkdtempSync(join(tmpdir(), 'installer-host-'));
  t.after(() => rmSync(home, { recursive: true }));
  writeFileSync(join(home, '.condarc'), 'channel_alias: https://node:password@mirror.example');
  const aliasFor = async (isForAdmin: boolean, isLent: boolean) => {
    const host = installerHost({
      cache: { stat: () => assert.fail(), put: () => assert.fail() },
      env: { HOME: home },
      taskPath: '',
      releasesUrl: '',
      etcEntries: [],
      isLent: () => isLent,
    });
    return (await host.settings(isForAdmin)).channelAlias;
  };
  assert.equal(await aliasFor(true, false), 'https://node:password@mirror.example');
  assert.equal(await aliasFor(false, false), 'https://mirror.example');
  assert.equal(await aliasFor(true, true), 'https://mirror.example');
});
