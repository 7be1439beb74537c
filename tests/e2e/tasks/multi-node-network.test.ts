/**
 * Tests how the processes of `run --nodes` and `sbatch --nodes` find each other, on three machines as Debian
 * installs them. Each resolves only its own name, to 127.0.1.1, and has a docker0 with the same address.
 * Their LAN interfaces have different names.
 */
import assert from 'node:assert/strict';
import { chmod, chown, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { missingPackages } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';
import { showOwnInterfaces, sortedLines } from '../support/multi-node.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

const names = ['one', 'two', 'three'] as const;
const skip =
  missingPackages(['libmpich-dev', 'mpich', 'openmpi-bin', 'python3-mpi4py']).length > 0 &&
  'needs MPICH, Open MPI and mpi4py';

/** Arguments: the machine's name and directory. */
const prepareMachine = `
printf '127.0.0.1 localhost\\n127.0.1.1 %s\\n' $1 >$2/hosts; chmod 644 $2/hosts; mount --bind $2/hosts /etc/hosts
ip link set eth0 down; ip link set eth0 name lan-$1 up
ip link add docker0 up type veth peer name container; ip link set container up
ip address add 172.17.0.1/16 dev docker0`;

const files = {
  'names.sh': `echo $(hostname) $(getent ahostsv4 $(hostname) | awk 'NR == 1 { print $1 }') \\
    $(getent hosts ${names.join(' ')} | awk '{ print $1 }')`,
  'interfaces.sh': 'echo $(hostname) $GLOO_SOCKET_IFNAME $NCCL_SOCKET_IFNAME $UCX_NET_DEVICES',
  'sum.py': `import os, socket
from mpi4py import MPI
world = MPI.COMM_WORLD
os.write(1, f"{socket.gethostname()} {world.allreduce(world.rank + 1)}\\n".encode())`,
  'sum.sh': 'exec /usr/bin/python3 sum.py',
  'size.c': `#include <mpi.h>
int main(void) { int size; MPI_Init(0, 0); MPI_Comm_size(MPI_COMM_WORLD, &size); MPI_Finalize(); return 0; }`,
  'size.sh': 'exec ./size',
  'crash.c': `#include <mpi.h>
#include <unistd.h>
int main(void) { int rank; MPI_Init(0, 0); MPI_Comm_rank(MPI_COMM_WORLD, &rank); if (rank == 1) _exit(42); pause(); }`,
};
const sum = '/usr/bin/python3 sum.py';

describe('the network of multi-node jobs', { skip }, () => {
  let one: MusterNode;
  let three: MusterNode;
  let project: string;
  let bin: string;
  let addresses: readonly string[];

  useTestBed(async (bed) => {
    const nodes = await bed.cluster(names, { env: { MUSTER_WORKER_CPUS: '2' } }, async (node) => {
      await node.machine.expect(
        'sh',
        '-ec',
        prepareMachine,
        'sh',
        node.name,
        node.machine.directory,
      );
      await showOwnInterfaces(node);
    });
    [one, , three] = nodes;
    addresses = nodes.map(({ machine }) => bed.lan.addressOf(machine));
    project = await bed.sharedDirectory('project');
    writeTree(project, files);
    for (const path of ['size', 'crash'].map((name) => join(project, name)))
      await one.machine.expect('mpicc.mpich', '-o', path, `${path}.c`);
    await chown(project, 4800, 4800);
    for (const node of nodes)
      await node.expect('shares', 'create', project, '--as', 'project', '--write', '--no-locks');
    bin = join(bed.directory, 'bin');
    await one.expect('slurm', 'install', bin);
    await until('every node has the share', async () => (await sbatch('true')) === '');
  });

  const run = (line: string) =>
    one.muster(['run', '--nodes', '3', '--sync', ...line.split(' ')], { cwd: project });
  async function outputOf(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await run(line);
    assert.equal(exitCode, 0, stderr);
    return stdout.replace(/^\[\d\] /gm, '');
  }
  async function sbatch(line: string): Promise<string> {
    const env = { PATH: `${bin}:/usr/bin:/bin`, HOME: project, USER: 'ann', ...one.env };
    const args = ['--wait', '--nodes=3', '--ntasks=3', '--output=.out', '--wrap', line];
    const { exitCode, stderr } = await one.machine.execute('sbatch', args, { cwd: project, env });
    const output = await readFile(join(project, '.out'), 'utf8').catch(() => '');
    assert.equal(exitCode, 0, stderr + output);
    return output;
  }

  /** How each kind of job starts a command on every node, and how it starts an MPI program. */
  const launchers = {
    run: {
      each: (command: string) => outputOf(`-- ${command}`),
      mpi: (command: string) => outputOf(`--mpi -- ${command}`),
    },
    sbatch: {
      each: (command: string) => sbatch(`srun ${command}`),
      mpi: (command: string) => sbatch(`mpirun.openmpi ${command}`),
    },
  };
  /** `expected` returns what a node prints after its name. */
  const checks = [
    {
      name: 'each node resolves its own name and the others to their LAN addresses',
      launch: 'each',
      command: 'sh names.sh',
      expected: (_: string, at: number) => `${addresses[at]} ${addresses.join(' ')}`,
    },
    {
      name: 'libraries get the LAN interface of their own node',
      launch: 'each',
      command: 'sh interfaces.sh',
      expected: (node: string) => `lan-${node} =lan-${node} lan-${node}`,
    },
    { name: 'Open MPI forms one world', launch: 'mpi', command: sum, expected: () => '6' },
  ] as const;
  for (const [kind, launcher] of Object.entries(launchers))
    for (const { name, launch, command, expected } of checks)
      test(`${kind}: ${name}`, async () => {
        const lines = names.map((node, at) => `${node} ${expected(node, at)}`);
        assert.deepEqual(sortedLines(await launcher[launch](command)), lines.toSorted());
      });

  test('the processes of Open MPI write to the log of their own rank, also without a sandbox', async () => {
    for (const isolation of ['sandbox', 'none']) {
      const flags = `--isolation ${isolation} --mpi --processes-per-node 2`;
      const { stdout, stderr } = await run(`${flags} -- ${sum}`);
      const lines = sortedLines(stdout).map((line) => line.replace(/ \w+ /, ' '));
      assert.deepEqual(
        lines,
        [0, 0, 1, 1, 2, 2].map((rank) => `[${rank}] 21`),
        stderr,
      );
    }
  });

  test('the exit status of an Open MPI process becomes that of the job', async () => {
    writeTree(project, {
      'fail.py': 'from mpi4py import MPI\nexit(42 * (MPI.COMM_WORLD.rank == 2))',
    });
    const { exitCode, stderr } = await run('--mpi -- /usr/bin/python3 fail.py');
    assert.equal(exitCode, 42, stderr);
  });

  test('an MPICH process that exits with an error ends the processes that wait for it', async () => {
    const { exitCode, stderr } = await run('--mpi --timeout 60s -- ./crash');
    assert.equal(exitCode, 42, stderr);
    assert.match(stderr, /MPI process 1 on \w+ exited with status 42/);
  });

  test('the processes of Open MPI get one SIGTERM, and the grace period to save and finalise', async () => {
    writeTree(project, {
      'save.py': `import os, signal, time
from mpi4py import MPI
signals = []
signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
os.write(1, b"ready\\n")
while not signals: time.sleep(0.1)
is_first = MPI.COMM_WORLD.rank == 0
time.sleep(3)
MPI.Finalize()
if not is_first: time.sleep(2)
os.write(1, b"saved after %d\\n" % len(signals))`,
    });
    const job = (await outputOf('--detach --mpi --grace 60s -- /usr/bin/python3 save.py')).trim();
    const count = async (line: RegExp) => (await one.expect('logs', job)).match(line)?.length;
    await until('all processes are ready', async () => (await count(/ready/g)) === 3);
    await one.expect('tasks', 'cancel', job);
    await one.muster(['tasks', 'wait', job]);
    const output = await one.expect('logs', job);
    assert.equal(output.match(/saved after 1/g)?.length, 3, output);
  });

  test('a program under the wrong launcher fails with the remedy, instead of running as several programs', async () => {
    for (const [wrong, script, right] of [
      ['mpich', 'sum.sh', 'openmpi'],
      ['openmpi', 'size.sh', 'mpich'],
    ]) {
      const { exitCode, stdout, stderr } = await run(
        `--mpi --env MUSTER_MPI=${wrong} -- sh ${script}`,
      );
      assert.deepEqual([exitCode === 0, stdout], [false, '']);
      assert.match(stderr, new RegExp(`add --env MUSTER_MPI=${right}`));
    }
    assert.match(await outputOf('--mpi --env MUSTER_MPI=openmpi -- sh sum.sh'), /^one 6$/m);
  });

  test('nodes that choose different implementations are named', async () => {
    // The sandbox takes the programs from the project, so the defaults of the test machine stay as they are.
    const mpiexec = `#!/bin/sh\n[ $MUSTER_NODE = ${three.name} ] && exec mpiexec.hydra "$@"; exec mpiexec.openmpi "$@"`;
    writeTree(project, { mpiexec });
    await chmod(join(project, 'mpiexec'), 0o755);
    const { exitCode, stderr } = await run('--mpi --env PATH=/work:/usr/bin:/bin -- sh sum.sh');
    assert.equal(exitCode, 1, stderr);
    assert.match(stderr, /different MPI versions: .*three has MPICH \d/);
    assert.match(stderr, /different MPI versions: .*(one|two) has Open MPI \d/);
  });
});
