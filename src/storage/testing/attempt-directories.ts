/** The fixture for tests of attempt directories. */
import { mkdtempSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { FileAttemptDirectories, type FileAttemptDirectoriesDeps } from '../attempt-directories.ts';

export const keepsOutput = { output: true, work: false };

export const assignment = (taskId: string, attempt = 1) => ({
  taskId,
  attempt,
  spec: { command: ['true'] },
  leaseMs: 30_000,
});

/** Gives each test of a file an empty `root`, and stops the instances that the test has started. */
export function useAttemptDirectories() {
  const root = mkdtempSync(join(tmpdir(), 'muster-attempts-'));
  const clock = createSystemClock();
  const running: FileAttemptDirectories[] = [];
  beforeEach(() => mkdir(root, { recursive: true, mode: 0o700 }));
  afterEach(async () => {
    for (const directories of running.splice(0)) directories.stop();
    await rm(root, { recursive: true, force: true });
  });
  async function started(
    bounds: Partial<FileAttemptDirectoriesDeps> = {},
  ): Promise<FileAttemptDirectories> {
    const directories = new FileAttemptDirectories({ root, clock, ...bounds });
    await directories.start();
    running.push(directories);
    return directories;
  }

  return { root, clock, started };
}
