/** Tests parsing of DRM sysfs files and the PCI id list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gpuVendor, parseClockLevels, parseDrmGpu } from './drm-gpu.ts';
import { pciName } from './procfs.ts';

/** Sysfs files of a Radeon RX Vega 56 (amdgpu), as in the dump in prometheus/procfs (testdata). */
const vega = {
  vendor: '0x1002\n',
  device: '0x687f\n',
  uevent: 'DRIVER=amdgpu\nPCI_CLASS=30000\n',
  product_name: '\n',
  unique_id: '0123456789abcdef\n',
  mem_info_vram_total: '8573157376\n',
  mem_info_vram_used: '1490378752\n',
  gpu_busy_percent: '4\n',
  pp_dpm_sclk: '0: 852Mhz *\n1: 991Mhz \n2: 1084Mhz \n7: 1630Mhz \n',
  pp_dpm_mclk: '0: 167Mhz *\n1: 500Mhz \n',
  temp1_input: '52000\n',
  power1_average: '38000000\n',
  power1_cap: '165000000\n',
};

test('parses the metrics of an AMD GPU', () => {
  assert.deepEqual(parseDrmGpu(1, '0000:09:00.0', vega), {
    id: 1,
    model: 'AMD 1002:687f',
    uuid: 'GPU-0123456789abcdef',
    vendor: 'amd',
    bus: '0000:09:00.0',
    driver: 'amdgpu',
    state: 'ok',
    is_integrated: false,
    memory_total_bytes: 8_573_157_376,
    memory_used_bytes: 1_490_378_752,
    memory_free_bytes: 7_082_778_624,
    utilization: 4,
    temperature: 52,
    power_watts: 38,
    power_limit_watts: 165,
    clock_mhz: 852,
    clock_max_mhz: 1630,
    memory_clock_mhz: 167,
  });
});

test('a large APU reports system memory as unified GPU memory', () => {
  // Strix Halo, with a 512 MiB VRAM carve-out. amdgpu_pm.c gives an APU neither of a card's two files.
  const halo = {
    vendor: '0x1002\n',
    device: '0x1586\n',
    uevent: 'DRIVER=amdgpu\n',
    mem_info_vram_total: '536870912\n',
    mem_info_vram_used: '155189248\n',
    mem_info_gtt_total: '103079215104\n',
    mem_info_gtt_used: '18874368\n',
  };
  const gpu = parseDrmGpu(0, 'b', halo);
  assert.deepEqual([gpu?.is_memory_unified, gpu?.memory_total_bytes], [true, 96 * 2 ** 30]);
  assert.equal(gpu?.memory_free_bytes, 96 * 2 ** 30 - 18_874_368);
  const office = parseDrmGpu(0, 'b', { ...halo, mem_info_gtt_total: '8589934592\n' });
  assert.equal(office?.memory_total_bytes, 2 ** 29, 'a small APU reports only its VRAM');
  assert.deepEqual([gpu?.is_integrated, office?.is_integrated], [true, true]);
  const card = parseDrmGpu(0, 'b', { ...halo, mem_busy_percent: '0\n' });
  assert.equal(card?.memory_total_bytes, 2 ** 29);
  const old = parseDrmGpu(0, 'b', { ...vega, mem_info_gtt_total: '103079215104\n' });
  assert.equal(old?.memory_total_bytes, 8_573_157_376);
});

test('an Intel GPU has no memory size, and is a card unless it has the address of the processor’s', () => {
  // The files of xe_gt_freq.c, and of i915's intel_gt_sysfs_pm.c.
  for (const files of [
    { uevent: 'DRIVER=xe\n', act_freq: '400\n' },
    { uevent: 'DRIVER=i915\n', gt_act_freq_mhz: '400\n' },
  ]) {
    // A virtual machine can have a card on bus 0.
    const gpus = ['0000:03:00.0', '0000:00:10.0', '0000:00:02.0'].map((bus) =>
      parseDrmGpu(0, bus, { vendor: '0x8086\n', device: '0x56a0\n', ...files }),
    );
    assert.deepEqual(
      gpus.map((gpu) => gpu?.is_integrated),
      [false, false, true],
    );
    assert.deepEqual([gpus[0]?.memory_total_bytes, gpus[0]?.clock_mhz], [undefined, 400]);
  }
});

test('a GPU without a driver or bound to vfio-pci is reported as no_driver', () => {
  const bare = { vendor: '0x10de', device: '0x2204', uevent: 'PCI_CLASS=30000\n' };
  assert.deepEqual(parseDrmGpu(0, 'b', bare)?.problem, 'no driver is loaded');
  const lent = parseDrmGpu(0, 'b', { ...bare, uevent: 'DRIVER=vfio-pci\n' });
  assert.deepEqual(
    [lent?.state, lent?.problem],
    ['no_driver', 'the GPU is bound to the driver vfio-pci'],
  );
});

test('devices from other vendors are ignored', () => {
  assert.equal(gpuVendor('0x1234\n'), undefined);
  assert.equal(parseDrmGpu(0, 'b', { vendor: '0x1a03' }), undefined);
});

test('clock levels without an asterisk have no current value, and garbage is rejected', () => {
  assert.deepEqual(parseClockLevels('0: 300Mhz\n1: 800Mhz\n'), { current: undefined, max: 800 });
  assert.equal(parseClockLevels('garbage\n'), undefined);
});

test('looks up the marketing name in the PCI id list', () => {
  const list =
    '# comment\n1002  Advanced Micro Devices, Inc. [AMD/ATI]\n' +
    '\t687f  Vega 10 XL/XT [Radeon RX Vega 56/64]\n\t\t1002 0b36  RX Vega64\n' +
    '10de  NVIDIA Corporation\n\t687f  Other\n\t2204  GA102 [GeForce RTX 3090]\nC 03  Display\n';
  assert.equal(pciName(list, '1002', '687f'), 'Radeon RX Vega 56/64');
  assert.equal(pciName(list, '10de', '2204'), 'GeForce RTX 3090');
  assert.equal(pciName(list, '1002', '2204'), undefined);
  assert.equal(pciName(list, '.*', '687f'), undefined);
});
