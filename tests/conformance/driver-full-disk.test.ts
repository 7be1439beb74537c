/** Tests the exec driver on a disk that runs out of space or inodes. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { type TestContext, test } from 'node:test';
import { ExecDriver } from '../../src/execution/exec-driver/exec-driver.ts';
import { toMusterError } from '../../src/lib/errors.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSmallDisk, smallDiskSkipReason } from '../support/small-disk.ts';
import { assertOutlastsFullDisk } from './driver-lost-output.ts';
import { DriverWorld } from './driver-world.ts';

const silent = () => undefined;

const driverIn = (attemptsDirectory: string) =>
  new ExecDriver({
    attemptsDirectory,
    clock: createSystemClock(),
    log: { debug: silent, info: silent, warn: silent, error: silent },
  });

/** Creates a driver whose attempts directory is on the given disk. */
function worldOn(t: TestContext, disk: ReturnType<typeof createSmallDisk>): DriverWorld {
  const world = new DriverWorld(disk.directory, driverIn(disk.directory));
  t.after(async () => {
    await world.end();
    disk.remove();
  });
  return world;
}

test('a nearly full disk never marks a command as failed before it runs', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(16);
  const world = worldOn(t, disk);
  const isolationLevel = (await world.start()).isolationLevels.at(-1) ?? 'none';
  for (let kibibytes = 0; kibibytes <= 24; kibibytes += 4) {
    const { key, directory } = await world.makeDirectory();
    disk.fill(kibibytes << 10);
    const outcome = await world.launchIn(key, directory, ['true'], { isolationLevel }).then(
      async ({ exited }) => {
        const { interrupted, exitCode, reason } = await exited;
        return interrupted ? 'lost' : `exit ${exitCode} ${reason ?? ''}`;
      },
      (error: unknown) => toMusterError(error).code,
    );
    disk.clear();
    assert.match(outcome, /^(STORAGE_FULL|lost|exit 0 )$/, `with ${kibibytes} KiB`);
  }
  // A command that fills the disk itself counts as failed, not interrupted, so it is not rerun.
  const { key, directory } = await world.makeDirectory();
  const filler = ['sh', '-c', 'cat /dev/zero >x; seq 5000; exit 1'];
  const { exited } = await world.launchIn(key, directory, filler, { isolationLevel });
  const { interrupted, reason = '' } = await exited;
  assert.equal(interrupted, false);
  assert.match(reason, /some output could not be written/);
});

test('a command with short output succeeds although the disk fills up', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(16);
  const world = worldOn(t, disk);
  const isolationLevel = (await world.start()).isolationLevels.at(-1) ?? 'none';
  const { key, directory } = await world.makeDirectory();
  const command = ['sh', '-c', 'cat /dev/zero >x; echo done'];
  const { exited } = await world.launchIn(key, directory, command, { isolationLevel });
  const { exitCode, reason } = await exited;
  assert.deepEqual([exitCode, reason], [0, undefined]);
  assert.equal(await readFile(`${directory}/stdout`, 'utf8'), 'done\n');
});

test("an attempt that exhausts the disk's inodes is killed", {
  skip: smallDiskSkipReason,
}, async (t) => {
  // The driver's copy of /etc takes a few thousand of the inodes.
  const disk = createSmallDisk(64, 20_000);
  const world = worldOn(t, disk);
  const isolationLevel = (await world.start()).isolationLevels.at(-1) ?? 'none';
  const { key, directory } = await world.makeDirectory();
  const greedy = ['sh', '-c', 'i=0; while true >$i; do i=$((i + 1)); done; exec sleep 600'];
  const { exited } = await world.launchIn(key, directory, greedy, { isolationLevel });
  const { interrupted, reason = '' } = await exited;
  assert.equal(interrupted, false);
  assert.match(
    reason,
    /^too many files: the attempt created 1\d{4}, and the disk has \d+ inodes free$/,
  );
});

test(
  'a service outlasts a full disk, and its log marks the gap',
  { skip: smallDiskSkipReason },
  (t) => assertOutlastsFullDisk(t, driverIn, { isolationLevel: 'sandbox' }),
);
