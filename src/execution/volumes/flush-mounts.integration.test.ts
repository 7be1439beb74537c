/** Tests which successful exits count after a restart of the machine. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { readBootId } from '../../lib/system/process-table.ts';
import type { DriverEvents, DriverExit } from '../ports.ts';
import { flushStep, withWrites } from './flush-mounts.ts';
import { VolumeDirectories } from './volumes.ts';

const success: DriverExit = {
  exitCode: 0,
  interrupted: false,
  startedAt: 0,
  endedAt: 0,
  usage: {},
  isolationLevel: 'container',
};

test('a success of an earlier boot counts only if its writes were flushed', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flush-'));
  t.after(() => rmSync(directory, { recursive: true }));
  async function reportOf(bootId: string): Promise<DriverExit> {
    const reported = Promise.withResolvers<DriverExit>();
    const driver = async (events: DriverEvents) => {
      events.exited(
        { taskId: 't', attempt: 1 },
        withWrites(success, directory, { writable: [directory] }, bootId),
      );
      return {
        driver: 'container',
        isolationLevels: [],
        ownUid: true,
        limits: 'rlimit',
        limitations: [],
      } as const;
    };
    await flushStep(new VolumeDirectories(directory)).start?.(driver, {
      started() {},
      exited: (_, exit) => reported.resolve(exit),
    });
    return await reported.promise;
  }
  assert.partialDeepStrictEqual(await reportOf('earlier'), { exitCode: null, interrupted: true });
  assert.deepEqual(await reportOf(await readBootId()), success);
  assert.deepEqual(await reportOf('earlier'), success);
});
