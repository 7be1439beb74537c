/** Tests which remote upgrades a lent machine accepts. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { lentUpgradeObstacle, pinKey } from './pinned-key.ts';
import { hashOf, signLocalBuild } from './signed-file.ts';
import { publicKeyOf } from './signing-keys.ts';
import { writeRelease } from './testing.ts';

test('a lent machine accepts no remote upgrade unless the pinned key is that of the installed release', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-consent-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, 'muster');
  const localKey = generateKeyPairSync('ed25519').privateKey;
  const key = generateKeyPairSync('ed25519').privateKey;
  const release = { key, platform: 'linux-x64', version: '1.0.0' } as const;
  await writeRelease(path, release);
  assert.equal(await lentUpgradeObstacle(path), null);

  await pinKey(path, publicKeyOf(localKey));
  assert.match((await lentUpgradeObstacle(path)) ?? '', /only signed releases/);
  await signLocalBuild(path, release, localKey);
  assert.match((await lentUpgradeObstacle(path)) ?? '', /only signed releases/);

  const before = await hashOf(path);
  await signLocalBuild(path, release, localKey);
  assert.equal(await hashOf(path), before, 'an upgraded node would never be up to date');
});
