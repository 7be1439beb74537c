/**
 * Tests the device files and environment variables that give a process access to its reserved GPUs.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Gpu } from '../../../../domain/nodes/inventory.ts';
import { gpuAccess } from './machine-gpus.ts';

const nvidia = (id: number): Gpu => ({
  id,
  model: 'x',
  vendor: 'nvidia',
  uuid: `GPU-${id}`,
  bus: `bus${id}`,
});
const amd = (id: number, uuid: string): Gpu => ({ ...nvidia(id), vendor: 'amd', uuid });
const files = (bus: string) => ({
  nvidiaMinor: Number(bus.slice(3)),
  renderNode: `renderD${bus.slice(3)}`,
});

test('a process gets access only to its reserved GPU', () => {
  assert.deepEqual(gpuAccess([nvidia(0), nvidia(1)], ['GPU-1'], files), {
    devices: [
      '/dev/nvidia1',
      '/dev/nvidiactl',
      '/dev/nvidia-uvm',
      '/dev/nvidia-uvm-tools',
      '/dev/dxg',
      '/dev/dri/renderD1',
    ],
    env: {
      CUDA_DEVICE_ORDER: 'PCI_BUS_ID',
      CUDA_VISIBLE_DEVICES: '1',
      NVIDIA_VISIBLE_DEVICES: 'GPU-1',
    },
  });
});

test('all GPUs are hidden from a process without a reservation', () => {
  const { devices, env } = gpuAccess([nvidia(0), amd(1, 'GPU-9')], [], files);
  assert.deepEqual(devices, []);
  const none = {
    CUDA_DEVICE_ORDER: 'PCI_BUS_ID',
    CUDA_VISIBLE_DEVICES: '',
    NVIDIA_VISIBLE_DEVICES: 'void',
  };
  assert.deepEqual(env, { ...none, ROCR_VISIBLE_DEVICES: '' });
});

test('CUDA gets indices in bus order, or relative to the visible GPUs in a sandbox', () => {
  const all = [{ ...nvidia(0), bus: 'bus9' }, amd(1, 'GPU-9'), nvidia(2), nvidia(3)];
  const visibleDevices = (uuids: readonly string[], seesAll: boolean) =>
    gpuAccess(all, uuids, files, seesAll).env['CUDA_VISIBLE_DEVICES'];
  assert.equal(visibleDevices(['GPU-0', 'GPU-3'], true), '2,1');
  assert.equal(visibleDevices(['GPU-0', 'GPU-3'], false), '0,1');
  assert.equal(visibleDevices([], true), '');
  // CUDA may or may not count a lost GPU, so the UUID is used instead.
  all.push({ ...nvidia(4), state: 'lost' });
  assert.equal(visibleDevices(['GPU-3'], true), 'GPU-3');
});

test('access fails if a reserved GPU is lost or missing', () => {
  const lost = { ...nvidia(0), state: 'lost', problem: 'GPU is lost' } as const;
  const unavailable = { code: 'UNAVAILABLE', details: 'GPU is lost' };
  assert.throws(() => gpuAccess([lost], ['GPU-0'], files), unavailable);
  assert.throws(() => gpuAccess([nvidia(1)], ['GPU-0'], files), { code: 'UNAVAILABLE' });
});

test('no variables are set on a machine without GPUs', () => {
  assert.deepEqual(gpuAccess([], [], files), { devices: [], env: {} });
});

test('an AMD GPU is selected by its UUID or its index', () => {
  const all = [amd(0, 'GPU-abc'), amd(1, 'PCI-0000:09:00.0')];
  const { devices, env } = gpuAccess(all, ['GPU-abc', 'PCI-0000:09:00.0'], files);
  assert.equal(env['ROCR_VISIBLE_DEVICES'], 'GPU-abc,1');
  const sandboxed = gpuAccess(all, ['PCI-0000:09:00.0'], files, false);
  assert.equal(sandboxed.env['ROCR_VISIBLE_DEVICES'], '0');
  assert.deepEqual(devices, ['/dev/kfd', '/dev/dri/renderD0', '/dev/dri/renderD1']);
});
