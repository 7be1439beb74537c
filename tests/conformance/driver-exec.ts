import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ExecDriver } from '../../src/drivers/process/exec-driver.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import type { DriverSubject } from './driver-world.ts';

const silent = () => undefined;

export const execDriver: DriverSubject = {
  name: 'exec',
  create: (attemptsFolder) =>
    new ExecDriver({
      attemptsFolder,
      clock: createSystemClock(),
      log: { debug: silent, info: silent, warn: console.warn, error: console.error },
    }),
  supervisorPid: async (folder) =>
    Number.parseInt(await readFile(join(folder, 'runner', 'claim'), 'utf8'), 10),
  daemonCommand: [process.execPath, join(import.meta.dirname, 'driver-daemon.ts')],
};
