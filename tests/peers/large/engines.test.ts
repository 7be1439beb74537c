/** Runs the guide's commands for MPI, Dask, Ray and Spark on three unequal nodes, with real packages. */
import assert from 'node:assert/strict';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { shellWords } from '../../../src/lib/command-text.ts';
import { showOwnInterfaces, sortedLines } from '../../e2e/support/multi-node.ts';
import type { MusterNode } from '../../e2e/support/muster-node.ts';
import { untilOnline, useTestBed } from '../../e2e/support/test-bed.ts';
import { codeBlocks } from '../../e2e/support/tutorial.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { relayConda } from '../conda-relay.ts';

const cpusByNode = { one: 2, two: 1, three: 1 };
/** Three nodes install each environment on one machine. */
const slow = { timeout: 1_200_000 };

/** Each probe prints the node of every CPU that the engine uses, and whether an unknown peer was refused. */
const engines = {
  dask: {
    program: 'shuffle.py',
    probe: `
import os, subprocess, sys
from distributed import Client
import own_module
client = Client()
client.wait_for_workers(4)
print(*sorted(client.run(own_module.node).values()))
subprocess.run("openssl req -x509 -newkey ed25519 -nodes -subj /CN=dask -keyout - >/tmp/own.pem", shell=True, check=True)
def connects(certificate):
    env = {**os.environ, "DASK_DISTRIBUTED__COMM__TLS__CLIENT__CERT": certificate}
    return subprocess.run([sys.executable, "-c", "import distributed; distributed.Client(timeout=10)"], env=env).returncode == 0
print("refused", connects("/run/secrets/dask.pem") and not connects("/tmp/own.pem"))`,
  },
  ray: {
    program: 'actors.py',
    probe: `
import os, own_module, ray, subprocess, sys
ray.init()
assert all(ray.get([ray.remote(scheduling_strategy="SPREAD")(lambda: own_module.node()).remote() for _ in range(8)]))
print(*sorted(node["NodeManagerHostname"] for node in ray.nodes() for _ in range(int(node["Resources"]["CPU"]))))
unknown = subprocess.run([sys.executable, "-c", "import ray; ray.init()"], env={**os.environ, "RAY_AUTH_TOKEN": "wrong"}, capture_output=True)
print("refused", unknown.returncode != 0 and b"token" in unknown.stderr)`,
  },
  spark: {
    program: 'query.py',
    probe: `
import os, own_module, subprocess, time
from pyspark import SparkContext
context = SparkContext()
# The driver also has an entry.
while context._jsc.sc().getExecutorMemoryStatus().size() < 5: time.sleep(1)
print(*sorted(context.parallelize(range(4), 4).barrier().mapPartitions(lambda _: [own_module.node()]).collect()))
command = ["spark-class", "org.apache.spark.deploy.worker.Worker", "--work-dir", "/tmp/unknown", context.master]
unknown = subprocess.Popen(command, env={**os.environ, "SPARK_CONF_DIR": "/none"}, stderr=subprocess.PIPE, text=True)
verdict = next(line for line in unknown.stderr if "Successfully registered" in line or "Failed to connect to master" in line)
unknown.kill()
print("refused", "Failed" in verdict)`,
  },
};

/** A module of the user's project, which the engine's workers must be able to import. */
const ownModule = 'import os\ndef node(): return os.environ["MUSTER_NODE"]';

const solve = `
import os
from mpi4py import MPI
world = MPI.COMM_WORLD
os.write(1, f"{world.allreduce(sum(range(world.rank, 100, world.size)))} {MPI.get_vendor()[0]}\\n".encode())`;

describe('engines on several nodes', { skip: process.getuid?.() !== 0 && 'requires root' }, () => {
  let first: MusterNode;
  let examples: string;
  let stopRelay: (() => void) | undefined;
  after(() => stopRelay?.());

  useTestBed(async (bed) => {
    const mirror = await bed.machine('mirror');
    stopRelay = await relayConda(mirror);
    for (const [name, cpus] of Object.entries(cpusByNode)) {
      const node = await bed.node(name);
      await showOwnInterfaces(node);
      const env = {
        CONDA_CHANNEL_ALIAS: `http://${bed.lan.addressOf(mirror)}:8000`,
        MUSTER_WORKER_CPUS: String(cpus),
        MUSTER_WORKER_MEMORY: `${2 + 2 * cpus}g`,
      };
      first ??= node;
      if (node === first) await node.up({ env });
      else
        await node.up({
          env,
          join: (await (await first.client()).request('POST /join/codes')).code,
        });
    }
    await untilOnline(first, 3);
    examples = await bed.sharedDirectory('examples');
    await cp(join(import.meta.dirname, '../../../examples'), examples, { recursive: true });
  });

  async function commandsWith(text: string): Promise<string> {
    const blocks = await codeBlocks('docs/guides/distributed-computing.md');
    return blocks.find(({ code }) => code.includes(text))?.code ?? assert.fail(text);
  }
  /** Resolves with the output of the script, without the labels of the ranks. */
  async function shell(directory: string, script: string): Promise<string> {
    const args = ['-ec', `muster() { ${shellWords(musterCommand)} "$@"; }\n${script}`];
    const options = { cwd: join(examples, directory), env: first.env, isLongRunning: true };
    const { exitCode, stdout, stderr } = await first.machine.execute('sh', args, options);
    assert.equal(exitCode, 0, stderr);
    return stdout.replace(/^\[\d\] /gm, '');
  }

  for (const [name, vendor] of Object.entries({ openmpi: 'Open MPI', mpich: 'MPICH' }))
    test(`mpi4py computes one sum with ${vendor}`, slow, async () => {
      writeTree(examples, { 'mpi/solve.py': solve });
      const line = (await commandsWith('solve.py'))
        .replace('openmpi', name)
        .replace('node 4', 'node 2');
      assert.deepEqual(sortedLines(await shell('mpi', line)), Array(6).fill(`4950 ${vendor}`));
    });

  for (const [name, { program, probe }] of Object.entries(engines)) {
    const commands = async () => (await commandsWith(`with-${name}.sh`)).split(/^(?=muster run)/m);

    test(`${name} computes the same result as on one machine`, slow, async () => {
      const [createSecret = '', run = ''] = await commands();
      await shell(name, createSecret);
      const result = await shell(name, run);
      assert.match(result, /\d{5}/);
      const alone = `muster run --node one --host-network --sync --packages environment.yml -- python3 ${program}`;
      assert.equal(result, await shell(name, alone));
    });

    test(
      `${name} uses the CPUs of each node, and refuses a peer without the secret`,
      slow,
      async () => {
        writeTree(join(examples, name), { 'probe.py': probe, 'own_module.py': ownModule });
        const [, run = ''] = await commands();
        assert.equal(
          await shell(name, run.replace(program, 'probe.py')),
          'one one three two\nrefused True\n',
        );
      },
    );
  }
});
