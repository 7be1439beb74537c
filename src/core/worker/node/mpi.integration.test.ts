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

function runSecondRank(script: string) {
  for (const name of ['mpiexec.hydra', 'hydra_pmi_proxy'])
    writeFileSync(join(directory, name), script, { mode: 0o755 });
  const [program = '', ...args] = rankCommand({ command: [], mpi: true }, ['true']);
  const env = {
    PATH: `${directory}:/usr/bin:/bin`,
    MUSTER_RANK: '1',
    MUSTER_WORLD_SIZE: '2',
    MUSTER_MPI: 'mpich',
  };
  const { status, stderr } = spawnSync(program, args, { cwd: directory, env, encoding: 'utf8' });
  return [status, stderr];
}

test('a rank waits until rank 0 listens, and reports any other failure of its proxy', () => {
  assert.deepEqual(runSecondRank(proxy), [3, 'another failure\n']);
});

test('a rank leaves the status of the job to rank 0 if mpiexec closes the connection', () => {
  const message =
    'HYD_pmcd_pmip_control_cmd_cb (pm/pmiserv/pmip_cb.c:899): assert (!closed) failed';
  assert.deepEqual(runSecondRank(`#!/bin/sh\necho '${message}' >&2; exit 7`), [0, '']);
});
