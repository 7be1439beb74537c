/** The exec driver as a subject of the driver conformance tests. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ExecDriver } from '../../src/drivers/process/exec-driver.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import type { DriverSubject } from './driver-world.ts';

const silent = () => undefined;

export const execDriver: DriverSubject = {
  name: 'exec',
  create: (attemptsDirectory) =>
    new ExecDriver({
      attemptsDirectory,
      clock: createSystemClock(),
      log: { debug: silent, info: silent, warn: console.warn, error: console.error },
    }),
  supervisorPid: async (directory) =>
    Number.parseInt(await readFile(join(directory, 'runner', 'claim'), 'utf8'), 10),
  daemonCommand: [process.execPath, join(import.meta.dirname, 'driver-daemon.ts')],
};
