/** Tests for building and caching executables on a controller. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { createSystemClock } from '../lib/system/clock.ts';
import { ExecutableBuildCache } from './executables.ts';

const home = mkdtempSync(join(tmpdir(), 'muster-programs-'));
const clock = createSystemClock();

describe('executables built by a controller', () => {
  after(() => rmSync(home, { recursive: true, force: true }));

  test('are deleted on start and stop, including a build in progress', async () => {
    const directory = join(home, 'programs');
    mkdirSync(directory);
    writeFileSync(join(directory, 'muster-linux-x64'), 'left by a killed process');
    const files = new ExecutableBuildCache(directory, clock, {});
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
    const files = new ExecutableBuildCache(join(home, 'unreachable'), clock, nowhere);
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
    const directory = join(home, 'in-turn');
    const files = new ExecutableBuildCache(directory, clock, { https_proxy: 'http://127.0.0.1:9' });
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

  test('are not built when disk space is low', async () => {
    const directory = join(home, 'small-disk');
    const files = new ExecutableBuildCache(directory, clock, {}, Number.MAX_SAFE_INTEGER);
    await assert.rejects(files.get('linux-x64'), { code: 'UNAVAILABLE', details: /disk/ });
    await files.stop();
  });
});
