/** The fixture for tests of attempt directories. */
import { mkdtempSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach } from 'node:test';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { FileAttemptDirectories, type FileAttemptDirectoriesDeps } from '../attempt-directories.ts';
import type { TreeUser, WorkKey } from '../ports/work-files.ts';
import { ProcessWorkFiles } from '../work-files.ts';

export const keepsOutput = { output: true, work: false };

export const assignment = (taskId: string, attempt = 1) => ({
  taskId,
  attempt,
  spec: { command: ['true'] },
  leaseMs: 30_000,
});

/** An attempt that has already ended, so that it does not protect its trees from eviction. */
export const endedUser = (work: WorkKey): TreeUser => ({
  assignment: work,
  ended: Promise.resolve(),
});

/** Gives each test of a file an empty `root`, and stops the instances that the test has started. */
export function useAttemptDirectories() {
  const root = mkdtempSync(join(tmpdir(), 'muster-attempts-'));
  const clock = createSystemClock();
  const running: { stop(): void }[] = [];
  beforeEach(() => mkdir(root, { recursive: true, mode: 0o700 }));
  afterEach(async () => {
    for (const instance of running.splice(0).reverse()) instance.stop();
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

  function filesOf(directories: FileAttemptDirectories): ProcessWorkFiles {
    const files = new ProcessWorkFiles({ directories, clock });
    running.push(files);
    return files;
  }

  return { root, clock, started, filesOf };
}
