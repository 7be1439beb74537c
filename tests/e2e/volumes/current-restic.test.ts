/** Runs backups between two nodes with a current restic. All other tests use that of the distribution. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { currentRestic } from '../../setup/system-packages.js';
import { backupCluster, knownHistories, runHistory } from '../support/backup-histories.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const skip = !existsSync(currentRestic) && 'restic from conda-forge is not installed';

describe('a current restic', { skip }, () => {
  let bed: TestBed;
  let home: MusterNode;
  let nas: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    const program = join(bed.directory, 'restic');
    copyFileSync(currentRestic, program);
    [home, nas] = await backupCluster(bed, ['home', 'nas'], async ({ machine }) => {
      await machine.expect('mount', '--bind', program, '/usr/bin/restic');
    });
  });

  for (const [name, history] of Object.entries(knownHistories))
    test(name, () => runHistory(bed, home, history, nas));

  test('a restore from another node omits a device with a warning, and has no other', async () => {
    await home.expect('deploy', 'old', '--on', 'home', '--volume', 'old:/v', '--', 'sleep', '999');
    const files = join(home.home, 'attempts', 'volumes', 'old', 'files');
    execFileSync('sh', ['-ec', 'mknod null c 1 3; touch photo'], { cwd: files });
    await home.expect('backup', 'old', '--to', 'nas', '--live', 'old');
    const { exitCode, stderr } = await home.muster(['restore', 'old', '--yes']);
    assert.equal(exitCode, 0, stderr);
    assert.match(stderr, /null.*not permitted/);
    assert.doesNotMatch(stderr, /Summary/);
    assert.ok(existsSync(join(files, 'photo')));
  });
});
