/** Tests for building and caching executables on a controller. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, describe, test } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { version } from '../../lib/version.ts';
import { ExecutableBuildCache } from './executables.ts';
import { localBuildKeyPath, localBuildPublicKey, publicKeyOf } from './signing-keys.ts';
import { writeRelease } from './testing.ts';

const home = mkdtempSync(join(tmpdir(), 'muster-programs-'));
const clock = createSystemClock();
const defaults = { home, clock, env: {}, signer: null };

describe('executables built by a controller', () => {
  after(() => rmSync(home, { recursive: true, force: true }));

  test('are deleted on start and stop, including a build in progress', async () => {
    const directory = join(home, 'programs');
    mkdirSync(directory);
    writeFileSync(join(directory, 'muster-linux-x64'), 'left by a killed process');
    const files = new ExecutableBuildCache(defaults);
    await files.start();
    assert.ok(!existsSync(directory));
    const building = files.get('linux-x64');
    const rejected = assert.rejects(building);
    await files.stop();
    await rejected;
    assert.ok(!existsSync(directory));
  });

  test('report why a build failed, and are rebuilt on the next request', async () => {
    const nowhere = { https_proxy: 'http://127.0.0.1:9' };
    const files = new ExecutableBuildCache({ ...defaults, env: nowhere });
    for (const _ of ['once', 'again']) {
      await assert.rejects(files.get('linux-arm64'), {
        code: 'UNAVAILABLE',
        message: /linux-arm64/,
        details: /download/i,
        suggestion: /npm run build -- linux-arm64/,
      });
    }
    await files.stop();
  });

  test('are built one at a time to limit memory use', async () => {
    const directory = join(home, 'programs');
    const files = new ExecutableBuildCache({
      ...defaults,
      env: { https_proxy: 'http://127.0.0.1:9' },
    });
    const building = Promise.allSettled([files.get('linux-arm64'), files.get('android-arm64')]);
    const over = building.then(() => true);
    const tick = () => new Promise<false>((resolve) => setImmediate(resolve, false));
    const counts = new Set<number>();
    while (!(await Promise.race([over, tick()]))) {
      const names = existsSync(directory) ? readdirSync(directory) : [];
      counts.add(names.filter((name) => name.startsWith('.build-')).length);
    }
    assert.deepEqual([...counts].sort(), [0, 1]);
    await files.stop();
  });

  test('have a private local build key that exists before the first build and never changes', async () => {
    const fresh = { ...defaults, home: join(home, 'fresh') };
    await new ExecutableBuildCache(fresh).start();
    const key = await localBuildPublicKey(fresh.home);
    assert.match(key ?? '', /^ed25519:/);
    assert.equal(statSync(localBuildKeyPath(fresh.home)).mode & 0o777, 0o600);
    const files = new ExecutableBuildCache(fresh);
    await files.start();
    assert.equal(await localBuildPublicKey(fresh.home), key);
    writeFileSync(localBuildKeyPath(fresh.home), 'damaged');
    await assert.rejects(files.get('linux-x64'), { message: /cannot read the signing key/ });
    await files.stop();
  });

  test('are only mirrored, and only from the same release, if the controller runs a signed one', async () => {
    const key = generateKeyPairSync('ed25519').privateKey;
    const mirror = { ...defaults, home: join(home, 'mirror'), signer: publicKeyOf(key) };
    const files = new ExecutableBuildCache(mirror);
    await files.start();
    assert.equal(await localBuildPublicKey(mirror.home), null);
    const path = join(mirror.home, 'releases', 'muster-linux-arm64');
    const isRejected = (details: RegExp) =>
      assert.rejects(files.get('linux-arm64'), {
        code: 'UNAVAILABLE',
        details,
        suggestion: new RegExp(path),
      });
    await isRejected(/no such file/);
    mkdirSync(join(mirror.home, 'releases'));
    const release = { key, platform: 'linux-arm64', version } as const;
    await writeRelease(path, { ...release, key: generateKeyPairSync('ed25519').privateKey });
    await isRejected(/untrusted key/);
    await writeRelease(path, { ...release, platform: 'linux-x64' });
    await isRejected(/another platform/);
    await writeRelease(path, { ...release, version: '0.0.1' });
    await isRejected(/version 0\.0\.1/);
    await writeRelease(path, release);
    assert.equal(await text((await files.get('linux-arm64')).open()), readFileSync(path, 'utf8'));
    await files.stop();
  });

  test('are not built when disk space is low', async () => {
    const files = new ExecutableBuildCache({ ...defaults, freeBytesMin: Number.MAX_SAFE_INTEGER });
    await assert.rejects(files.get('linux-x64'), { code: 'UNAVAILABLE', details: /disk/ });
    await files.stop();
  });
});
