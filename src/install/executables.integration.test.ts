import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { createSystemClock } from '../lib/system/clock.ts';
import { BuiltProgramFiles } from './executables.ts';

const home = mkdtempSync(join(tmpdir(), 'muster-programs-'));
const clock = createSystemClock();

describe('the one files that a controller makes', () => {
  after(() => rmSync(home, { recursive: true, force: true }));

  test('go when it starts and stops, also the one that is being made', async () => {
    const directory = join(home, 'programs');
    mkdirSync(directory);
    writeFileSync(join(directory, 'muster-linux-x64'), 'of one that was killed');
    const files = new BuiltProgramFiles(directory, clock, {});
    await files.start();
    assert.ok(!existsSync(directory));
    const making = files.get('linux-x64');
    const refused = assert.rejects(making);
    await files.stop();
    await refused;
    assert.ok(!existsSync(directory));
  });

  test('say why one cannot be made, and try again when asked again', async () => {
    const nowhere = { https_proxy: 'http://127.0.0.1:9' };
    const files = new BuiltProgramFiles(join(home, 'unreachable'), clock, nowhere);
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

  test('are made one after the other: each takes hundreds of MB of memory', async () => {
    const directory = join(home, 'in-turn');
    const files = new BuiltProgramFiles(directory, clock, { https_proxy: 'http://127.0.0.1:9' });
    const making = Promise.allSettled([files.get('linux-arm64'), files.get('android-arm64')]);
    const over = making.then(() => true);
    const turn = () => new Promise<false>((resolve) => setImmediate(resolve, false));
    const counts = new Set<number>();
    while (!(await Promise.race([over, turn()]))) {
      const names = existsSync(directory) ? readdirSync(directory) : [];
      counts.add(names.filter((name) => name.startsWith('.build-')).length);
    }
    assert.deepEqual([...counts].sort(), [0, 1]);
    await files.stop();
  });

  test('are not made where they would fill the disk', async () => {
    const directory = join(home, 'small-disk');
    const files = new BuiltProgramFiles(directory, clock, {}, Number.MAX_SAFE_INTEGER);
    await assert.rejects(files.get('linux-x64'), { code: 'UNAVAILABLE', details: /disk/ });
    await files.stop();
  });
});
