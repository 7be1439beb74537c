/** Runs the Ray recipe of the multi-node guide on two sandboxed nodes in separate network namespaces. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readFile, realpath } from 'node:fs/promises';
import { describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { showOwnInterfaces } from '../../e2e/support/multi-node.ts';
import type { MusterNode } from '../../e2e/support/muster-node.ts';
import { useTestBed } from '../../e2e/support/test-bed.ts';
import { condaPrefix } from '../../setup/system-packages.js';

/** Ray needs an older Python than the other peers have. */
const environment = `${condaPrefix}-ray`;

const train = `
import os, ray, subprocess
ray.init()
@ray.remote(num_cpus=1)
class Worker:
    def rank(self): return os.environ["MUSTER_RANK"]
workers = [Worker.remote(), Worker.remote()]
print("ranks", sorted(ray.get([worker.rank.remote() for worker in workers])))
refused = subprocess.run(["ray", "health-check"], env={**os.environ, "RAY_AUTH_TOKEN": "wrong"})
print("tokens", subprocess.run(["ray", "health-check"]).returncode == 0, refused.returncode == 0)`;

describe('Ray', { skip: process.getuid?.() !== 0 && 'requires root' }, () => {
  let nodes: readonly [MusterNode, MusterNode];
  let project: string;

  useTestBed(async (bed) => {
    const packages = ['python=3.11', 'ray-core>=2.52', 'grpcio'];
    if (!existsSync(`${environment}/bin/ray`))
      execFileSync('micromamba', [
        'create',
        '-qy',
        '-c',
        'conda-forge',
        '-p',
        environment,
        ...packages,
      ]);
    nodes = await bed.cluster(['one', 'two'], {}, showOwnInterfaces);
    project = await bed.sharedDirectory('project');
  });

  test('actors run on both nodes, a wrong token is refused, and the job ends', {
    timeout: 400_000,
  }, async () => {
    const guide = await readFile(
      new URL('../../../docs/guides/multi-node.md', import.meta.url),
      'utf8',
    );
    writeTree(project, {
      'with-ray.sh':
        /^#!\/bin\/sh\n[^`]+/m.exec(guide)?.[0] ?? assert.fail('the guide has no script'),
      'train.py': train,
      // The real script's `#!` line names a path of the host.
      ray: '#!/bin/sh\nexec python3 /conda/bin/ray "$@"',
    });
    const prefix = await realpath(environment);
    for (const node of nodes) await node.expect('shares', 'create', prefix);
    const [first] = nodes;
    await first.muster(['secrets', 'set', 'RAY_AUTH_TOKEN'], { stdin: `${'5'.repeat(64)}\n` });
    const { exitCode, stdout, stderr } = await first.muster(
      [
        ...['run', '--nodes', '2', '--sync', '--secret', 'RAY_AUTH_TOKEN', '--timeout', '5m'],
        ...['--mount', `${prefix}:/conda`, '--env', 'PATH=/work:/conda/bin:/usr/bin:/bin'],
        ...['--', 'sh', 'with-ray.sh', 'python3', 'train.py'],
      ],
      { cwd: project, isLongRunning: true },
    );
    assert.equal(exitCode, 0, stderr);
    assert.match(stdout, /ranks \['0', '1'\]/);
    assert.match(stdout, /tokens True False/);
  });
});
