/** Tests the script that starts a rank of an MPICH program. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { rankCommand } from './mpi.ts';

const directory = mkdtempSync(join(tmpdir(), 'muster-mpi-'));
after(() => rmSync(directory, { recursive: true }));

/** The first message and status are those of MPICH 4.0. */
const proxy = `#!/bin/sh
[ "$1" != --version ] || exit 0
[ ! -e refused ] || { echo 'another failure' >&2; exit 3; }
: >refused
echo 'unable to connect from "two" to "one" (Connection refused)' >&2
exit 5`;

test('a rank waits until rank 0 listens, and reports any other failure of its proxy', () => {
  for (const name of ['mpiexec.hydra', 'hydra_pmi_proxy'])
    writeFileSync(join(directory, name), proxy, { mode: 0o755 });
  const [program = '', ...args] = rankCommand({ command: [], mpi: true }, ['true']);
  const env = {
    PATH: `${directory}:/usr/bin:/bin`,
    MUSTER_RANK: '1',
    MUSTER_WORLD_SIZE: '2',
    MUSTER_MPI: 'mpich',
  };
  const { status, stderr } = spawnSync(program, args, { cwd: directory, env, encoding: 'utf8' });
  assert.deepEqual([status, stderr], [3, 'another failure\n']);
});
