/** Tests that programs can use a GPU in every runtime, with PoCL, lavapipe and a stand-in for CUDA. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { machine as architecture } from 'node:os';
import { basename, join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { NodeMetricsView } from '../../../src/core/nodes/api/nodes.ts';
import { missingPackages } from '../../setup/system-packages.js';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { FakeGpus, plugInDrmGpus } from '../support/fake-gpus.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const missing = missingPackages([
  'busybox',
  'clinfo',
  'g++',
  'mesa-vulkan-drivers',
  'pocl-opencl-icd',
  'vulkan-tools',
]);
const libraries = `/usr/lib/${architecture()}-linux-gnu`;
const loaders = 'clinfo --list; vulkaninfo --summary';
const softwareDevices = /Portable Computing Language[^]*Device #0[^]*llvmpipe/;
const cudaProgram = `#include <dlfcn.h>
int main() {
  void *cuda = dlopen("libcuda.so.1", RTLD_NOW);
  return cuda ? ((int (*)(int))dlsym(cuda, "cuInit"))(0) : 42;
}`;

/** Declares the software drivers as part of the GPU's driver. */
function cdiSpec(): string {
  const openCl = '/etc/OpenCL/vendors/pocl.icd';
  const icds = '/usr/share/vulkan/icd.d';
  const vulkan = readdirSync(icds)
    .filter((name) => name.startsWith('lvp_'))
    .map((name) => join(icds, name));
  const drivers = [basename(readFileSync(openCl, 'utf8').trim()), 'libvulkan_lvp.so'].map((name) =>
    join(libraries, name),
  );
  const linked = execFileSync('ldd', drivers, { encoding: 'utf8' }).match(/(?<==> )\S+/g) ?? [];
  const mounts = [openCl, ...vulkan, ...drivers, ...linked].map((path) => ({
    hostPath: path,
    containerPath: path,
  }));
  // PoCL loads its devices from a directory next to its library.
  mounts.push({ hostPath: `${libraries}/pocl`, containerPath: '/run/muster-gpu/lib/pocl' });
  return JSON.stringify({ kind: 'nvidia.com/gpu', containerEdits: { mounts } });
}

async function untilTested(node: MusterNode) {
  return await until('every GPU has been tested', async () => {
    const { gpus } = await node.json<NodeMetricsView>('metrics', node.machine.name);
    const tests = gpus.flatMap((gpu) => gpu.self_tests ?? []);
    return tests.length > 0 && tests.every(({ state }) => state !== 'pending') && tests;
  });
}

describe('GPUs in the runtimes', {
  skip: missing.length > 0 && `not installed: ${missing.join(' ')}`,
}, () => {
  let bed: TestBed;
  let image: string;
  let cuda: string;
  const cleanups: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleanups.map((clean) => clean())));

  useTestBed(async (created) => {
    bed = created;
    const tree = await bed.sharedDirectory('programs');
    cuda = join(tree, 'cuda');
    execFileSync('gcc', ['-xc', '-o', cuda, '-', '-ldl'], { input: cudaProgram });
    execFileSync('chmod', ['755', cuda]);
    image = await makeImage(
      { after: (clean) => void cleanups.push(clean) },
      {
        tree,
        hostPrograms: ['/usr/bin/clinfo', '/usr/bin/vulkaninfo', `${libraries}/libvulkan.so.1`],
        config: {
          User: 'web',
          Env: ['PATH=/bin:/usr/bin', 'LD_LIBRARY_PATH=/own', 'POCL_CACHE_DIR=/work'],
        },
      },
    );
  });

  for (const runtime of ['bwrap', 'runc', 'dockerd', 'podman']) {
    test(`${runtime}: an image gets the driver only with a GPU`, {
      skip: runtimeSkipReason(runtime),
    }, async () => {
      const node = await bed.node(runtime);
      const { machine } = node;
      const gpus = await FakeGpus.plugIn(machine);
      await gpus.setGpus(['1070']);
      await machine.expect('sh', '-ec', 'chgrp 44 /dev/nvidia1; chmod 660 /dev/nvidia1');
      if (runtime === 'bwrap')
        await machine.expect(
          'sh',
          '-c',
          '! runc=$(command -v runc) || mount --bind /dev/null "$runc"',
        );
      await node.up({ env: { ...(await runtimes[runtime]?.(machine)), PATH: gpus.path } });
      // Outside a sandbox, a task is not in the group of the device.
      const failed = (await untilTested(node)).filter(
        (it) => it.state === 'failed' && it.runtime !== 'host',
      );
      assert.deepEqual(failed, []);
      const run = (script: string) =>
        node.expect('run', '--gpus', '1', '--image', image, '--', 'sh', '-ec', script);
      assert.match(
        await run(
          '/tree/cuda; which nvidia-smi; ls /dev/nvidia? /sys/devices/system/cpu/online; echo $LD_LIBRARY_PATH',
        ),
        /nvidia-smi\n\/dev\/nvidia1\n.*online\n\/own:/,
      );
      assert.ok(Number(await run(`df -m /dev/shm | awk 'END { print $2 }'`)) > 64);
      assert.equal((await node.muster(['run', '--image', image, '--', '/tree/cuda'])).exitCode, 42);
      const addSpec =
        'mkdir -p /run/cdi; mount -t tmpfs cdi /run/cdi; echo "$0" >/run/cdi/gpu.json';
      await machine.expect('sh', '-ec', addSpec, cdiSpec());
      assert.match(await run(loaders), softwareDevices);
      if (runtime === 'bwrap')
        assert.match(
          await node.expect('run', '--gpus', '1', '--', 'sh', '-ec', loaders),
          softwareDevices,
        );
    });
  }

  for (const runtime of ['runc', 'dockerd']) {
    test(`${runtime}: AMD and Intel GPUs pass their tests, and an image's user can open them`, {
      skip: runtimeSkipReason(runtime),
    }, async () => {
      const node = await bed.node(`drm-${runtime}`);
      await plugInDrmGpus(node.machine);
      await node.up({ env: { ...(await runtimes[runtime]?.(node.machine)) } });
      const tests = (await untilTested(node)).filter((it) => it.runtime !== 'host');
      assert.deepEqual(
        tests.filter(({ state }) => state !== 'passed'),
        [],
      );
      const open = 'for it in /dev/kfd /dev/dri/*; do : <>$it; echo $it; done';
      assert.match(
        await node.expect('run', '--gpus', '2', '--image', image, '--', 'sh', '-ec', open),
        /kfd\n.*renderD128\n.*renderD129/,
      );
    });
  }

  test('AMD and Intel GPUs are not offered if a device is missing or has no driver', async () => {
    const node = await bed.node('drm-broken');
    await plugInDrmGpus(node.machine);
    // Major number 60 is reserved for experiments, so opening the device fails as without a driver.
    const damage = 'cd /dev; rm kfd dri/renderD129; mknod -m 666 dri/renderD129 c 60 0';
    await node.machine.expect('sh', '-ec', damage);
    await node.up();
    assert.deepEqual(
      (await untilTested(node)).filter(({ state }) => state !== 'failed'),
      [],
    );
    assert.match((await node.muster(['doctor'])).stdout, /kfd is missing.*ENXIO.*renderD129/s);
    assert.match((await node.muster(['run', '--gpus', '1', '--', 'true'])).stderr, /self-test/);
  });

  test('a GPU is not offered in a runtime in which its driver fails, until it is repaired', async () => {
    const node = await bed.node('broken');
    const gpus = await FakeGpus.plugIn(node.machine);
    await gpus.setGpus(['3090']);
    await node.machine.expect('chmod', '600', '/dev/nvidiactl');
    await node.up({ env: { PATH: gpus.path } });
    await untilTested(node);
    const onHost = () => node.muster(['run', '--gpus', '1', '--isolation', 'none', '--', cuda]);
    const failure = /fails its self-test without a sandbox: cuInit returned CUDA error 100/;
    assert.match((await onHost()).stderr, new RegExp(`gpu-kind.*${failure.source}`));
    assert.match((await node.muster(['doctor'])).stdout, failure);
    await node.expect('run', '--gpus', '1', '--', 'true');
    await node.machine.expect('chmod', '666', '/dev/nvidiactl');
    await until('the test is repeated', async () =>
      (await untilTested(node)).every(({ state }) => state === 'passed'),
    );
    assert.equal((await onHost()).exitCode, 0);
  });
});
