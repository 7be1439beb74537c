/** Tests Slurm's commands as subcommands of `muster`. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { runCli } from '../testing.ts';

const directory = mkdtempSync(join(tmpdir(), 'muster-job-'));
after(() => rmSync(directory, { recursive: true }));

test('muster srun in a job starts a step', async () => {
  writeFileSync(join(directory, 'srun'), '#!/bin/sh\necho "step $* $A"; exit 3', { mode: 0o755 });
  const env = { MUSTER_SLURM_BIN: directory, A: 'a' };
  const { code, stdout } = await runCli(['srun', '-n2', 'hostname'], { env });
  assert.deepEqual([code, stdout], [3, 'step -n2 hostname a\n']);
});
