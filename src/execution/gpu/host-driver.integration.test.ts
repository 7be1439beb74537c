/** Tests the description of GPU drivers on the file layouts of several kinds of machine. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { machine, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { describeDriver } from './host-driver.ts';

/** @param entries Each is `PATH`, `PATH=CONTENT` or `PATH>LINK_TARGET`. */
function describeHost(requested: readonly string[], entries: readonly string[]) {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'muster-gpu-')));
  try {
    for (const entry of entries) {
      const [path = '', kind, value = ''] = entry.split(/([=>])/);
      mkdirSync(dirname(root + path), { recursive: true });
      if (kind === '>') symlinkSync(value, root + path);
      else writeFileSync(root + path, value);
    }
    const { devices, files } = describeDriver(requested, root);
    return [...devices, ...new Set(files.map(({ target }) => target))].sort();
  } finally {
    rmSync(root, { recursive: true });
  }
}

const spec = (vendor: string) => `/etc/cdi/gpu.yaml=---
kind: ${vendor}.com/gpu
devices:
  - {name: all, containerEdits: {deviceNodes: [{path: /dev/other-gpu}]}}
containerEdits:
  deviceNodes: [{path: /dev/control}]
  mounts: [{hostPath: /driver/libgpu.so.5.1, containerPath: /lib/libgpu.so.5.1}]`;

test('CDI adds shared devices and libraries with their links, but no other GPU', () => {
  const files = [
    '/driver/libgpu.so.5.1',
    '/driver/libgpu.so.1>libgpu.so.5.1',
    '/dev/control',
    '/dev/other-gpu',
  ];
  for (const [vendor, device] of Object.entries({
    nvidia: '/dev/nvidia0',
    amd: '/dev/kfd',
    intel: '/dev/dri/renderD128',
  })) {
    const found = describeHost([device], [...files, device, spec(vendor), '/etc/cdi/bad.json={']);
    assert.deepEqual(found, ['/dev/control', device, '/lib/libgpu.so.1', '/lib/libgpu.so.5.1']);
  }
});

test('an outdated CDI file does not hide the driver, and the CUDA toolkit stays on the host', () => {
  const driver = ['/usr/bin/nvidia-smi', '/usr/lib64/libcuda.so.1', '/usr/lib64/libnvidia-ml.so.1'];
  const host = [...driver, spec('nvidia'), '/usr/lib64/libcudart.so.12', '/usr/lib64/libc.so.6'];
  assert.deepEqual(describeHost(['/dev/nvidia0'], host), driver);
  assert.deepEqual(describeHost(['/dev/kfd'], host), []);
});

test('a Jetson supplies its device directory and all Tegra libraries', () => {
  const tegra = `/usr/lib/${machine().replace('arm64', 'aarch64')}-linux-gnu/tegra`;
  const host = [
    '/dev/nvgpu/igpu0/ctrl',
    '/dev/nvmap',
    `${tegra}/libcuda.so.1`,
    `${tegra}/libnvrm_gpu.so`,
  ];
  assert.deepEqual(describeHost(['/dev/nvmap', '/dev/nvgpu/igpu0', '/dev/nvhost-gpu'], host), host);
});

test('WSL supplies its libraries and the Windows driver store', () => {
  const files = ['libcuda.so.1', 'libdxcore.so', 'nvidia-smi'].map(
    (name) => `/usr/lib/wsl/lib/${name}`,
  );
  const found = describeHost(
    ['/dev/nvidia0', '/dev/dxg'],
    [...files, '/dev/dxg', '/usr/lib/wsl/drivers/nv/file'],
  );
  assert.deepEqual(found, ['/dev/dxg', '/usr/lib/wsl/drivers', ...files]);
});
