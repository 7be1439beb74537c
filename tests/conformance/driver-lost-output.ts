/** Checks, for any driver, that a service outlasts a disk that is full for a while. */
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { Launch } from '../../src/execution/ports.ts';
import { createSmallDisk } from '../support/small-disk.ts';
import { until } from '../support/until.ts';
import { DriverWorld } from './driver-world.ts';

/** Exits after a failed write. It prints nothing while the file `quiet` exists. */
const printer = 'while sleep 0.1; do [ -e quiet ] || seq 500 || exit 9; done';
const gap = /^muster: output is missing here, because the disk of the node was full$/gm;

/**
 * Fills and clears the disk twice. The second time, the daemon has been restarted, and the service is quiet
 * when the disk is cleared.
 */
export async function assertOutlastsFullDisk(
  t: TestContext,
  create: (directory: string) => DriverWorld['driver'],
  base: Partial<Launch>,
  disk = createSmallDisk(32),
): Promise<void> {
  const newWorld = () => new DriverWorld(disk.directory, create(disk.directory));
  let world = newWorld();
  t.after(async () => {
    await world.end();
    disk.remove();
  });
  await world.start();
  const service = await world.launch(['sh', '-c', printer], { ...base, isService: true });
  const { key, directory } = service;
  const untilRecovered = () =>
    until('the loss ends', async () => !(await world.driver.load(key)).outputLoss);
  const untilOutput = async () => {
    const { length } = await service.stdout();
    await until('the log grows', async () => (await service.stdout()).length > length);
  };
  const fill = () =>
    until('the driver reports a full disk', async () => {
      assert.throws(() => appendFileSync(join(disk.directory, 'ballast'), Buffer.alloc(32 << 20)));
      return (await world.driver.load(key)).outputLoss === 'disk_full';
    });
  const countGaps = async () =>
    `${await service.stdout()}\n${await service.stderr()}`.match(gap)?.length;

  await untilOutput();
  await fill();
  disk.clear();
  await untilRecovered();
  await untilOutput();
  assert.equal(await countGaps(), 1);

  await world.driver.stop();
  world = newWorld();
  await world.start();
  const adopted = world.attempt(key, directory);
  await world.driver.adopt(key, directory);
  await fill();
  appendFileSync(join(directory, 'work', 'quiet'), '');
  disk.clear();
  await untilRecovered();
  assert.equal(await countGaps(), 2);
  assert.equal(world.exitsOf(key), 0);
  await world.driver.signal(key, 'SIGKILL');
  await adopted.exited;
}
