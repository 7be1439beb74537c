/** Runs PyTorch's real torchrun on two sandboxed nodes in separate network namespaces. */
import assert from 'node:assert/strict';
import { realpath, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { showOwnInterfaces, sortedLines } from '../../e2e/support/multi-node.ts';
import type { MusterNode } from '../../e2e/support/muster-node.ts';
import { useTestBed } from '../../e2e/support/test-bed.ts';
import { condaPrefix } from '../../setup/system-packages.js';

const train = `
import torch, torch.distributed as dist
dist.init_process_group("gloo")
total = torch.tensor([dist.get_rank() + 1])
dist.all_reduce(total)
print(f"process {dist.get_rank()}: {total.item()}\\n", end="")
dist.destroy_process_group()`;

/** The script's `#!` line names the environment's path on the host, which the sandbox does not have. */
const torchrun = ['python', '/conda/bin/torchrun'];

/** Some versions of Gloo also print a line for each connection. */
const resultsOf = (output: string) => sortedLines(output).filter((it) => it.includes('process'));

describe('PyTorch', { skip: process.getuid?.() !== 0 && 'requires root' }, () => {
  let first: MusterNode;
  let job: readonly string[];

  useTestBed(async (bed) => {
    const nodes = await bed.cluster(['one', 'two'], {}, showOwnInterfaces);
    [first] = nodes;
    const prefix = await realpath(condaPrefix);
    for (const node of nodes) await node.expect('shares', 'create', prefix);
    const script = join(await bed.sharedDirectory('project'), 'train.py');
    await writeFile(script, train);
    job = [
      ...['run', '--nodes', '2', '--isolation', 'sandbox', '--input', `${script}:train.py`],
      ...['--mount', `${prefix}:/conda`, '--env', 'PATH=/conda/bin:/usr/bin:/bin'],
    ];
  });

  test('torchrun computes the sum without any flag', async () => {
    const output = await first.expect(...job, '--', ...torchrun, 'train.py');
    assert.deepEqual(resultsOf(output), ['[0] process 0: 3', '[1] process 1: 3']);
  });

  test('torchrun starts several processes on each node', async () => {
    const output = await first.expect(...job, '--processes-per-node', '2', ...torchrun, 'train.py');
    const expected = [0, 1, 2, 3].map((process) => `[${process >> 1}] process ${process}: 10`);
    assert.deepEqual(resultsOf(output), expected);
  });

  test('a script also works without a launcher', async () => {
    const output = await first.expect(...job, '--', 'python', 'train.py');
    assert.deepEqual(resultsOf(output), ['[0] process 0: 3', '[1] process 1: 3']);
  });
});
