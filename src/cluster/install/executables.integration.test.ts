/** Tests for building and caching executables on a controller. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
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
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, describe, test } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { releaseVersion, version } from '../../lib/version.ts';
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
    const mirror = {
      ...defaults,
      home: join(home, 'mirror'),
      signer: publicKeyOf(key),
      releaseUrl: null,
    };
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

  test('are downloaded from the address of a signed release, and verified', async (t) => {
    const key = generateKeyPairSync('ed25519').privateKey;
    const published = join(home, 'published');
    mkdirSync(published);
    const name = 'muster-linux-arm64';
    const archive = join(published, `muster-${releaseVersion}-linux-arm64.tar.gz`);
    const publish = async (signingKey: KeyObject) => {
      await writeRelease(join(published, name), {
        key: signingKey,
        platform: 'linux-arm64',
        version,
      });
      writeFileSync(join(published, 'LICENSE'), 'text');
      execFileSync('tar', ['-C', published, '-czf', archive, name, 'LICENSE']);
    };
    // GitHub redirects to another host.
    const server = createServer(({ url = '' }, response) => {
      const path = join(published, basename(url));
      if (url.startsWith('/v/')) response.writeHead(302, { location: `/${basename(url)}` }).end();
      else if (existsSync(path)) response.end(readFileSync(path));
      else response.writeHead(404).end();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    // A TCP server's address is an object.
    const releaseUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v`;
    const options = { home: join(home, 'downloading'), signer: publicKeyOf(key), releaseUrl };
    const files = new ExecutableBuildCache({ ...defaults, ...options });
    await assert.rejects(files.get('linux-arm64'), { details: /status 404/ });
    await publish(generateKeyPairSync('ed25519').privateKey);
    await assert.rejects(files.get('linux-arm64'), { details: /untrusted key/ });
    await publish(key);
    // The copy that an admin made for an earlier release must not get in the way.
    mkdirSync(join(options.home, 'releases'));
    const outdated = { key, platform: 'linux-arm64', version: '0.0.1' } as const;
    await writeRelease(join(options.home, 'releases', name), outdated);
    const served = await text((await files.get('linux-arm64')).open());
    assert.equal(served, readFileSync(join(published, name), 'utf8'));
    await files.stop();
  });

  test('are not built when disk space is low', async () => {
    const files = new ExecutableBuildCache({ ...defaults, freeBytesMin: Number.MAX_SAFE_INTEGER });
    await assert.rejects(files.get('linux-x64'), { code: 'UNAVAILABLE', details: /disk/ });
    await files.stop();
  });
});
