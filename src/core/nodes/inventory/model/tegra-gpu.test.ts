/** Tests parsing of the sysfs files of Jetson GPUs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseTegraGpu, tegraDevice } from './sensors.ts';

/** As in arch/arm64/boot/dts/nvidia of the kernel. */
const orin = 'nvidia,p3768-0000+p3767-0005\0nvidia,p3767-0005\0nvidia,tegra234\0';
const memory = {
  totalBytes: 8 * 2 ** 30,
  availableBytes: 6 * 2 ** 30,
  swapTotalBytes: 0,
  swapUsedBytes: 0,
};

test('a Jetson GPU shares system memory', () => {
  const files = { load: '253\n', cur_freq: '306000000\n', max_freq: '1020000000', temp: '48562' };
  assert.deepEqual(parseTegraGpu(orin, 'NVIDIA Jetson Orin Nano', memory, files), {
    id: 0,
    model: 'NVIDIA Jetson Orin Nano GPU',
    uuid: 'TEGRA-0',
    vendor: 'nvidia',
    state: 'ok',
    is_memory_unified: true,
    memory_total_bytes: 8 * 2 ** 30,
    memory_used_bytes: 2 * 2 ** 30,
    memory_free_bytes: 6 * 2 ** 30,
    utilization: 25.3,
    clock_mhz: 306,
    clock_max_mhz: 1020,
    temperature: 48.6,
    compute_capability: '8.7',
  });
});

test('omits values whose files are missing', () => {
  const gpu = parseTegraGpu('nvidia,tegra210\0', 'Jetson Nano', undefined, {});
  assert.deepEqual([gpu.memory_total_bytes, gpu.utilization], [undefined, undefined]);
});

test('distinguishes the GPU from other devfreq devices', () => {
  const names = ['17000000.ga10b', '57000000.gpu', '17000000.gv11b', 'gpu'];
  assert.ok(names.every((name) => tegraDevice.test(name)));
  assert.ok(!['ufshc', '15340000.vic', 'nvdec', 'mygpux'].some((name) => tegraDevice.test(name)));
});
