/** The exec driver as a subject of the driver conformance tests. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ExecDriver } from '../../src/execution/exec-driver/exec-driver.ts';
import {
  type LaunchRecord,
  launchRecordFile,
} from '../../src/execution/exec-driver/launch/launch-record.ts';
import { journalOf } from '../../src/execution/exec-driver/runner/runner-homes.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import type { DriverSubject } from './driver-world.ts';

const silent = () => undefined;

export async function recordOf(directory: string): Promise<LaunchRecord> {
  // The driver wrote this file.
  return JSON.parse(await readFile(join(directory, launchRecordFile), 'utf8')) as LaunchRecord;
}

/** The path of the journal in which the attempt's runner records it. */
export async function journalPathOf(directory: string): Promise<string> {
  return join(directory, '..', '..', journalOf((await recordOf(directory)).runner));
}

/** The attempt's lines in the journal. Empty if it has not been launched. */
export async function journalLinesOf(directory: string): Promise<string> {
  const record = await recordOf(directory).catch(() => undefined);
  if (!record) return '';
  return (await readFile(await journalPathOf(directory), 'latin1')).slice(
    record.journalOffsetBytes,
  );
}

const subjectWith = (usesOciRuntime: boolean): DriverSubject => ({
  name: 'exec',
  create: (attemptsDirectory) =>
    new ExecDriver({
      attemptsDirectory,
      usesOciRuntime,
      clock: createSystemClock(),
      log: { debug: silent, info: silent, warn: console.warn, error: console.error },
    }),
  runnerPid: async (directory) => (await recordOf(directory)).runner.pid,
  daemonCommand: [process.execPath, join(import.meta.dirname, 'driver-daemon.ts')],
});

export const execDriver = subjectWith(true);
/** Runs images in bubblewrap, as on a node that has no OCI runtime. */
export const execDriverWithoutOci = subjectWith(false);
