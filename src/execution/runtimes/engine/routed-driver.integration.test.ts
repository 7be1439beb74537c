/** Tests that an attempt directory is used by only one launch. */

import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { levelOfNumber } from '../../../domain/runtimes/isolation.ts';
import { launchRecordFile } from '../../exec-driver/launch/launch-record.ts';
import type { Launch } from '../../ports.ts';
import type { ContainerDriver } from './container-driver.ts';
import { routedDriver } from './routed-driver.ts';

test('an attempt cannot be launched in both drivers, or twice in an engine', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'muster-routed-'));
  t.after(() => rm(root, { recursive: true }));
  // Only `launch` is called. It leaves the same entries as the real drivers.
  const leaving = (...names: readonly string[]) =>
    ({
      async launch({ directory }: Launch) {
        for (const name of names) await writeFile(join(directory, name), '');
      },
    }) as ContainerDriver;
  const driver = routedDriver(leaving(launchRecordFile), leaving('environment', 'container.json'));
  for (const levels of ['23', '32', '33']) {
    const directory = join(root, levels);
    await mkdir(directory);
    // The routing reads no other field.
    const launch = (level = '') =>
      driver.launch({ directory, isolationLevel: levelOfNumber(Number(level)) } as Launch);
    const first = launch(levels[0]);
    await assert.rejects(launch(levels[1]), /already been started/);
    await first;
    await assert.rejects(launch(levels[1]), /already been started/);
  }
});
