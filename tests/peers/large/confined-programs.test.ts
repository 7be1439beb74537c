/** Runs common programs on nodes without a sandbox, with the Landlock of older distributions. */
import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import type { MusterNode } from '../../e2e/support/muster-node.ts';
import { useTestBed } from '../../e2e/support/test-bed.ts';
import { condaPrefix, missingPackages } from '../../setup/system-packages.js';

const needs = ['default-jdk-headless', 'python3-joblib', 'pytorch-cpu', 'r-base-core'] as const;
const skip =
  (process.getuid?.() !== 0 || missingPackages(needs).length > 0) &&
  `needs root, ${needs.join(', ')}`;

/** Each program prints 28, the sum of the numbers below 8. */
const programs = {
  'pool.py': [
    '/opt/conda/bin/python',
    `import multiprocessing as mp
if __name__ == '__main__':
    with mp.Pool(2) as pool: print(sum(pool.map(abs, range(8))))`,
  ],
  'loader.py': [
    '/opt/conda/bin/python',
    `import torch
loader = torch.utils.data.DataLoader(range(8), num_workers=1, multiprocessing_context='fork')
print(sum(int(batch.sum()) for batch in loader))`,
  ],
  'jobs.py': [
    '/usr/bin/python3',
    `from joblib import Parallel, delayed
print(sum(Parallel(2)(delayed(abs)(number) for number in range(8))))`,
  ],
  'cluster.R': [
    'Rscript',
    `library(parallel)
forked <- mclapply(0:3, abs, mc.cores = 2)
cluster <- makeCluster(2)
cat(sum(unlist(c(forked, parLapply(cluster, 4:7, abs)))))
stopCluster(cluster)`,
  ],
  'Main.java': [
    '/usr/bin/java',
    `import java.net.*; import java.nio.file.*;
class Main { public static void main(String[] args) throws Exception {
  Files.createTempFile("own", null);
  var server = new ServerSocket(0);
  new Socket("localhost", server.getLocalPort()).getOutputStream().write(28);
  System.out.println(server.accept().getInputStream().read());
} }`,
  ],
  'server.mjs': [
    '/opt/node/bin/node',
    `import { fork } from 'node:child_process'; import net from 'node:net'; import os from 'node:os';
const path = os.tmpdir() + '/own.sock';
os.networkInterfaces();
if (process.send) net.connect(path).pipe(process.stdout);
else { const server = net.createServer((it) => it.end('28') && server.close()).listen(path); fork(import.meta.filename); }`,
  ],
} as const;

/** Arguments: the conda environment, a scratch directory, the data directory and the emulator's source. */
const prepare = `
mkdir -p "$2/conda" "$2/node/bin"; mount --bind "$1" "$2/conda"; cp -L "$(command -v node)" "$2/node/bin"
gcc -o "$2/landlock-version" "$4"; chmod a+rx "$2"; chmod -R a+rx "$2/node" "$2/landlock-version"
mount --rbind "$2" /opt; install -d -o nobody "$3"
for path in /usr/bin/bwrap /usr/local/bin/bwrap; do [ ! -e $path ] || mount --bind /dev/null $path; done`;

for (const [distribution, version] of [
  ['Debian 12', 2],
  ['Ubuntu 24.04', 4],
] as const) {
  describe(`with the Landlock of ${distribution}`, { skip }, () => {
    let node: MusterNode;
    let project = '';

    useTestBed(async (bed) => {
      node = await bed.node('laptop');
      project = await bed.sharedDirectory('project');
      const sources = Object.entries(programs).map(([file, [, source]]) => [file, source]);
      writeTree(project, Object.fromEntries(sources));
      const emulator = join(import.meta.dirname, '../../support/landlock-version.c');
      const paths = [
        realpathSync(condaPrefix),
        join(node.machine.directory, 'opt'),
        node.home,
        emulator,
      ];
      await node.machine.expect('sh', '-ec', prepare, 'sh', ...paths);
      await node.up({
        uid: 65_534,
        env: { MUSTER_WORKER_OPT_DIRECTORIES: 'node' },
        wrapper: ['/opt/landlock-version', String(version)],
      });
    });

    for (const [file, [program]] of Object.entries(programs))
      test(`${file} runs without a flag`, async () => {
        const input = `${join(project, file)}:${file}`;
        const output = await node.expect('run', '--no-sync', '--input', input, '--', program, file);
        assert.equal(output.trim(), '28');
      });
  });
}
