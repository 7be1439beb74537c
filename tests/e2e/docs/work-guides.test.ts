/** Runs the guides to tasks and debugging. tests/peers/guides.test.ts runs those that install packages. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';
import { followGuide } from '../support/transcript.ts';

const train = `
open("loss.csv", "w").write("1,0.9")
print("loading the data set")
data = b"x" * 300_000_000`;

describe('the guides to running work', () => {
  let bed: TestBed;
  let desktop: MusterNode;

  useTestBed(async (created) => {
    bed = created;
    [desktop] = await bed.cluster(['desktop', 'laptop', 'nas']);
  });

  test('tasks', async () => {
    const cwd = await bed.sharedDirectory('tasks');
    writeTree(cwd, { 'names.txt': 'Grace\nAda\nLinus\n' });
    await followGuide(desktop.machine, 'tasks', { home: desktop.home, cwd });
  });

  test('debugging', async () => {
    const cwd = await bed.sharedDirectory('debugging');
    writeTree(cwd, { 'train.py': train, 'server.py': 'exit("DATABASE_URL is not set")' });
    for (const line of [
      'run --name train --memory 128m -- python3 train.py',
      'deploy web -- python3 server.py',
    ])
      assert.notEqual((await desktop.muster(line.split(' '), { cwd })).exitCode, 0, line);
    await followGuide(desktop.machine, 'debugging', { home: desktop.home, cwd });
  });
});
