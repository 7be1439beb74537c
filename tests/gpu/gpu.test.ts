/** Tests Muster on a real NVIDIA GPU, which must be idle. Its nodes run one at a time. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { after, afterEach, describe, test } from 'node:test';
import type { ServiceView } from '../../src/client/client.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { makeImage } from '../support/images.ts';
import { musterCommand } from '../support/muster-program.ts';
import { until } from '../support/until.ts';
import { nodeKinds, python, query, startRig } from './rig.ts';

const input = ['--input', 'programs.py'];
const totalGib = Number(query('memory.total')) / 1024;
/** A part of the GPU, as a flag and as an argument of `hold`. */
const reserve = (part: number) => ['--gpu-memory', `${Math.round(1024 * part * totalGib)}m`];
const hold = (part: number, ...times: readonly string[]) => [
  ...python,
  'hold',
  String(part * totalGib),
  ...times,
];

/** Creates a context through the driver's library, so that it needs no CUDA toolkit. */
const contextProgram = `#include <dlfcn.h>
int main() {
  void *cuda = dlopen("libcuda.so.1", RTLD_NOW), *context;
  if (!cuda || ((int (*)(int))dlsym(cuda, "cuInit"))(0)) return 1;
  return ((int (*)(void **, int, int))dlsym(cuda, "cuCtxCreate_v2"))(&context, 0, 0) != 0;
}`;

describe(`a real GPU: ${query('name,driver_version')}`, () => {
  let bed: TestBed;
  const cleanups: (() => Promise<void>)[] = [];
  useTestBed(async (created) => void (bed = created));
  afterEach(() => bed.nodes.at(-1)?.powerOff());
  after(() => Promise.all(cleanups.map((clean) => clean())));
  const rootRig = () => startRig(bed, nodeKinds['as root']);

  for (const [name, kind] of Object.entries(nodeKinds)) {
    test(`${name}: a task computes on its GPU, or fails with the remedy`, async () => {
      const { muster, expect } = await startRig(bed, kind);
      const { stdout, stderr } = await muster(
        'run',
        '--gpus',
        '1',
        ...input,
        '--',
        ...python,
        'device',
      );
      if (!kind.hasSandbox && stderr.includes('self-test'))
        return assert.match(stderr, /sudo muster setup/);
      assert.equal(stdout, 'cuda 42.0\n', stderr);
      assert.match((await muster('run', ...input, '--', ...hold(0.01))).stderr, /add --gpus 1/);
      if (kind.hasSandbox)
        assert.equal(
          await expect('run', '--gpus', '1', ...input, '--', ...python, 'loader'),
          '512',
        );
    });
  }

  test('an image gets the driver, and NCCL starts', async () => {
    const { expect, directory } = await rootRig();
    const tree = await bed.sharedDirectory('image');
    execFileSync('gcc', ['-xc', '-o', join(tree, 'cuda'), '-', '-ldl'], { input: contextProgram });
    const glibc = ['libm.so.6', 'libdl.so.2', 'librt.so.1', 'libpthread.so.0'].map((library) =>
      execFileSync('gcc', [`-print-file-name=${library}`], {
        cwd: directory,
        encoding: 'utf8',
      }).trim(),
    );
    const image = await makeImage(
      { after: (clean) => void cleanups.push(clean) },
      { tree, hostPrograms: glibc },
    );
    await expect('run', '--gpus', '1', '--image', image, '--', '/tree/cuda');
    const ranks = ['--nodes', '1', '--gpus', '1', ...input];
    assert.match(
      await expect('run', ...ranks, '--', 'torchrun', 'programs.py', 'nccl'),
      /ranks: 1/,
    );
  });

  test('a reservation holds against a neighbour that ignores its own', async () => {
    const { node, muster, expect } = await rootRig();
    const tooLarge = await muster('run', ...reserve(0.2), ...input, '--', ...hold(0.3));
    assert.match(tooLarge.stderr, /out of memory.*raise --gpu-memory/s);
    const good = await expect(
      'run',
      '--detach',
      '--quiet',
      ...reserve(0.6),
      ...input,
      '--',
      ...hold(0.5, '3', '15'),
    );
    const unlimited = ['--env', 'PYTORCH_ALLOC_CONF='];
    const greedy = await muster(
      'run',
      ...reserve(0.1),
      ...unlimited,
      ...input,
      '--',
      ...hold(0.7, '60'),
    );
    assert.match(greedy.stderr, /stopped: it used .* raise --gpu-memory/);
    await expect('wait', good);
    const peakGib = ((await node.task(good)).usage?.gpu_memory_peak_bytes ?? 0) / 2 ** 30;
    assert.ok(peakGib >= 0.5 * totalGib && peakGib <= 0.6 * totalGib, `${peakGib} GiB`);
  });

  test('items share the GPU by their measured use, and a large one runs again with more room', async () => {
    const { node, expect } = await rootRig();
    const sizes = [0.02, 0.02, 0.02, 0.6, 0.6, 0.02].map((part) => String(part * totalGib));
    await expect(
      'map',
      '--gpu-memory',
      'auto',
      ...input,
      ...python,
      'hold',
      '{}',
      '8',
      ':::',
      ...sizes,
    );
    const tasks = await (await node.client()).all('GET /tasks', {});
    const overlap = tasks.filter((a) =>
      tasks.some(
        (b) =>
          a !== b && `${a.started_at}` < `${b.ended_at}` && `${b.started_at}` < `${a.ended_at}`,
      ),
    );
    assert.ok(overlap.length >= 2);
  });

  test('a region in GPU memory returns its bytes, and leaves the GPU free', async () => {
    const { node, expect, directory } = await rootRig();
    const handle = await expect('mem', 'alloc', '64m', '--gpu', '--quiet');
    const script =
      'head -c 64M /dev/urandom >data; "$@" mem write $0 <data; "$@" mem read $0 | cmp - data';
    const options = { cwd: directory, env: { MUSTER_HOME: node.home } };
    const copied = await node.machine.execute(
      'sh',
      ['-ec', script, handle, ...musterCommand],
      options,
    );
    assert.equal(copied.exitCode, 0, copied.stderr);
    await expect('mem', 'free', handle);
    assert.equal(
      await expect('run', '--gpus', '1', ...input, '--', ...python, 'device'),
      'cuda 42.0',
    );
  });

  test('a training gives way to a model, and resumes', async () => {
    const { node, expect } = await rootRig();
    await expect(
      'deploy',
      'llm',
      '--port',
      'http',
      '--gpus',
      '1',
      '--idle',
      '5s',
      ...input,
      '--',
      ...python,
      'serve',
    );
    await until(
      'the model sleeps',
      async () => (await node.json<ServiceView>('services', 'show', 'llm')).state === 'sleeping',
    );
    const flags = ['--detach', '--quiet', '--gpus', '1', '--preemptible', '--checkpoint', 'state'];
    const training = await expect('run', ...flags, ...input, '--', ...python, 'resume');
    await until('the training runs', async () =>
      (await expect('logs', training)).includes('starting'),
    );
    const request = `import ssl, urllib.request as r
print(r.urlopen(r.Request("https://127.0.0.1", headers={"Host": "llm.local"}), context=ssl._create_unverified_context()).read())`;
    assert.match(await node.machine.expect('python3', '-c', request), /b'42'/);
    await expect('wait', training);
    assert.match(await expect('logs', training), /starting at step [1-9]/);
  });
});
