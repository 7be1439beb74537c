/** The exec driver as a subject of the driver conformance tests. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ExecDriver } from '../../src/drivers/process/exec-driver.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import type { DriverSubject } from './driver-world.ts';

const silent = () => undefined;

const subjectWith = (usesOciRuntime: boolean): DriverSubject => ({
  name: 'exec',
  create: (attemptsDirectory) =>
    new ExecDriver({
      attemptsDirectory,
      usesOciRuntime,
      clock: createSystemClock(),
      log: { debug: silent, info: silent, warn: console.warn, error: console.error },
    }),
  supervisorPid: async (directory) =>
    Number.parseInt(await readFile(join(directory, 'runner', 'claim'), 'utf8'), 10),
  daemonCommand: [process.execPath, join(import.meta.dirname, 'driver-daemon.ts')],
});

export const execDriver = subjectWith(true);
/** Runs images in bubblewrap, as on a node that has no OCI runtime. */
export const execDriverWithoutOci = subjectWith(false);
