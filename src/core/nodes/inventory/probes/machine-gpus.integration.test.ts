/** Tests `MachineGpus` against a fake sysfs tree and a scripted `nvidia-smi`. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { chmod, mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { until } from '../../../../../tests/support/until.ts';
import type { Gpu } from '../../../../domain/nodes/inventory.ts';
import { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { createSystemClock } from '../../../../lib/system/clock.ts';
import type { GpuProbe } from '../ports.ts';
import { testTree } from '../testing/file-tree.ts';
import { MachineGpus } from './machine-gpus.ts';

/**
 * The PCI bus of a machine with an RTX 2080 SUPER in a four-lane slot, and an AMD GPU. The file
 * formats are those of the dump in prometheus/procfs (testdata); the combination is invented.
 */
const root = 'sys/devices/pci0000:00/0000:00:01.1';
const link = (at: string, speed: string, width: string) => ({
  [`${at}/max_link_speed`]: `${speed} GT/s PCIe\n`,
  [`${at}/max_link_width`]: `${width}\n`,
  [`${at}/current_link_speed`]: '2.5 GT/s PCIe\n',
  [`${at}/current_link_width`]: `${width}\n`,
});
const bus = {
  ...link(root, '8.0', '4'),
  ...link(`${root}/0000:0c:00.0`, '8.0', '16'),
  [`${root}/class`]: '0x060400\n',
  [`${root}/vendor`]: '0x1022\n',
  [`${root}/0000:0c:00.0/class`]: '0x030000\n',
  [`${root}/0000:0c:00.0/vendor`]: '0x10de\n',
  [`${root}/0000:0c:00.0/device`]: '0x1e81\n',
  [`${root}/0000:0c:00.0/uevent`]: 'DRIVER=nvidia\n',
  'sys/devices/pci0000:00/0000:09:00.0/class': '0x030000\n',
  'sys/devices/pci0000:00/0000:09:00.0/vendor': '0x1002\n',
  'sys/devices/pci0000:00/0000:09:00.0/device': '0x687f\n',
  'sys/devices/pci0000:00/0000:09:00.0/uevent': 'DRIVER=amdgpu\n',
  'sys/devices/pci0000:00/0000:09:00.0/mem_info_vram_total': '8573157376\n',
  'sys/devices/pci0000:00/0000:09:00.0/mem_info_vram_used': '1490378752\n',
  'sys/devices/pci0000:00/0000:09:00.0/hwmon/hwmon3/temp1_input': '52000\n',
  'sys/devices/pci0000:00/0000:09:00.0/drm/card1/dev': '226:1\n',
  'sys/devices/pci0000:00/0000:09:00.0/drm/renderD129/dev': '226:129\n',
  'sys/bus/pci/devices/0000:00:01.1': '->../../../devices/pci0000:00/0000:00:01.1',
  'sys/bus/pci/devices/0000:0c:00.0': '->../../../devices/pci0000:00/0000:00:01.1/0000:0c:00.0',
  'sys/bus/pci/devices/0000:09:00.0': '->../../../devices/pci0000:00/0000:09:00.0',
  'proc/driver/nvidia/gpus/0000:0c:00.0/information':
    'Model: \t\t NVIDIA GeForce RTX 2080 SUPER\nDevice Minor: \t 0\n',
  'proc/28512/comm': 'ffmpeg\n',
  // As in the kernel's kfd_topology.c and kfd_process.c.
  'sys/class/kfd/kfd/topology/nodes/1/gpu_id': '43125\n',
  'sys/class/kfd/kfd/topology/nodes/1/properties': 'simd_count 224\nlocation_id 2304\n',
  'sys/class/kfd/kfd/proc/77/vram_43125': '1073741824\n',
  'sys/class/kfd/kfd/proc/78/vram_43125': '0\n',
  'proc/77/comm': 'python3\n',
};
const uuid = 'GPU-00000000-0000-0000-0000-000000000000';
const line =
  `0, ${uuid}, NVIDIA GeForce RTX 2080 SUPER, 00000000:0C:00.0, 610.57.04, 8192, 815, 6978, 8, 38, ` +
  '98.14, 250.00, 2070, 2145, 7500, 7.5, [N/A], Default';

const clock = createSystemClock();
const probes: GpuProbe[] = [];
const directories: string[] = [];
after(async () => {
  await Promise.all(probes.map((probe) => probe.stop()));
  await Promise.all(directories.map((directory) => rm(directory, { recursive: true })));
});

/** Starts a probe that runs this shell script as `nvidia-smi`. */
async function machine(
  script: string,
  files: Readonly<Record<string, string>> = bus,
  now = () => clock.now(),
) {
  const directory = await testTree(files);
  directories.push(directory);
  const nvidiaSmi = join(directory, 'nvidia-smi');
  await writeFile(nvidiaSmi, `#!/bin/sh\n${script}\n`);
  await chmod(nvidiaSmi, 0o755);
  const gpus = new MachineGpus({
    files: new KernelFiles(directory),
    clock: { ...clock, now },
    intervalMs: 100,
    nvidiaSmi,
  });
  probes.push(gpus);
  await gpus.start();
  return gpus;
}

/** Polls until a GPU matches the predicate. */
async function waitForGpu(probe: GpuProbe, predicate: (gpu: Gpu) => boolean): Promise<Gpu> {
  for (let tries = 0; tries < 400; tries++) {
    const found = (await probe.gpus()).find(predicate);
    if (found) return found;
    await new Promise<void>((resolve) => clock.after(25, resolve));
  }
  throw new Error(`no such GPU: ${JSON.stringify(await probe.gpus())}`);
}

const both = `case "$1" in
--query-gpu=*) while :; do echo '${line}'; sleep 0.1; done ;;
*) while :; do echo '${uuid}, 28512, 370'; sleep 0.1; done ;;
esac`;

test('finds NVIDIA and AMD GPUs with their processes and PCIe bottleneck', async () => {
  const probe = await machine(both);
  const nvidia = await waitForGpu(
    probe,
    ({ vendor, processes = [] }) => vendor === 'nvidia' && processes.length > 0,
  );
  assert.deepEqual(nvidia.processes, [{ pid: 28_512, name: 'ffmpeg', memory_bytes: 370 << 20 }]);
  assert.deepEqual(nvidia.pcie, {
    max: '3.0 x 16',
    current: '1.0 x 16',
    bottleneck: '3.0 x 4',
    limited_by: '0000:00:01.1',
  });
  const [, amd] = await probe.gpus();
  assert.deepEqual(
    [amd?.id, amd?.vendor, amd?.temperature, amd?.memory_free_bytes],
    [1, 'amd', 52, 7_082_778_624],
  );
  assert.deepEqual(amd?.processes, [{ pid: 77, name: 'python3', memory_bytes: 2 ** 30 }]);
  const { devices } = probe.access([uuid, amd?.uuid ?? ''], true);
  assert.ok(devices.includes('/dev/nvidia0') && devices.includes('/dev/dri/renderD129'));
});

test('retries without a field that an old driver does not support', async () => {
  const errorLine = 'Field "compute_cap" is not a valid field to query.';
  const probe = await machine(`case "$1" in
*compute_cap*) echo '${errorLine}'; exit 2 ;;
--query-gpu=*) while :; do echo '${line.replace(' 7.5,', '')}'; sleep 0.1; done ;;
*) exec sleep 60 ;;
esac`);
  const gpu = await waitForGpu(probe, ({ driver }) => driver === '610.57.04');
  assert.equal('compute_capability' in gpu, false);
});

test('a GPU whose driver fails is listed with the driver error', async () => {
  const failure = "NVIDIA-SMI has failed because it couldn't communicate with the NVIDIA driver.";
  const probe = await machine(`echo "${failure}"; exit 9`);
  // Until nvidia-smi prints its error, the GPU has only the information from the bus.
  const gpu = await waitForGpu(probe, ({ problem }) => problem === failure);
  assert.deepEqual([gpu.vendor, gpu.state], ['nvidia', 'no_driver']);
});

test('without nvidia-smi, a GPU is listed with the information from the bus', async () => {
  const directory = await testTree(bus);
  directories.push(directory);
  const nvidiaSmi = join(directory, 'none');
  const deps = { files: new KernelFiles(directory), clock, intervalMs: 100, nvidiaSmi };
  const probe = new MachineGpus(deps);
  probes.push(probe);
  await probe.start();
  const gpu = await waitForGpu(probe, ({ vendor }) => vendor === 'nvidia');
  assert.equal(gpu.state, 'no_driver');
  assert.equal(gpu.pcie?.bottleneck, '3.0 x 4');
});

test('a GPU that falls off the bus is marked lost with the last error', async () => {
  const probe = await machine(`case "$1" in
--query-gpu=*) if [ -e "$0.seen" ]; then echo 'GPU is lost'; exit 15; fi
  echo '${line}'; : >"$0.seen" ;;
*) exec sleep 60 ;;
esac`);
  const gpu = await waitForGpu(probe, ({ state }) => state === 'lost');
  assert.deepEqual([gpu.uuid, gpu.problem], [uuid, 'GPU is lost']);
  assert.equal('utilization' in gpu, false);
});

test('a lost GPU does not affect the other GPUs', async () => {
  // As users report: a query for all GPUs exits at the broken one, but queries by id still work.
  const errorLine = 'Unable to determine the device handle for GPU0000:02:00.0: Unknown Error';
  const second = line.replace('0, GPU-0', '1, GPU-1').replace('0C:00.0', '02:00.0');
  const probe = await machine(
    `case "$*" in
--query-gpu=*--id=GPU-0*) while :; do echo '${line}'; sleep 0.1; done ;;
--query-gpu=*--id=*) echo '${errorLine}'; exit 255 ;;
--query-gpu=*) while [ ! -e "$0.broken" ]; do echo '${line}'; echo '${second}'; sleep 0.1; done
  echo '${errorLine}'; exit 255 ;;
*) exec sleep 60 ;;
esac`,
    { 'dev/nvidiactl': '' },
  );
  await waitForGpu(probe, ({ id, state }) => id === 1 && state === 'ok');
  await writeFile(join(directories.at(-1) ?? '', 'nvidia-smi.broken'), '');
  const lost = await waitForGpu(probe, ({ state }) => state === 'lost');
  assert.deepEqual([lost.id, lost.problem], [1, errorLine]);
  // Wait longer than the timeout after which an unreported GPU is marked lost.
  await new Promise<void>((resolve) => clock.after(3500, resolve));
  assert.deepEqual(
    (await probe.gpus()).map(({ state }) => state),
    ['ok', 'lost'],
  );
});

test('a driver error is reported even when no GPU is visible on the bus', async () => {
  const failure = 'Failed to initialize NVML: Driver/library version mismatch';
  const version = 'NVML library version: 550.163';
  const script = `echo '${failure}'; echo '${version}'; echo; exit 18`;
  const probe = await machine(script, { 'dev/nvidiactl': '' });
  const problem = `${failure}; ${version}`;
  const gpu = await waitForGpu(probe, (each) => each.problem === problem);
  assert.deepEqual([gpu.vendor, gpu.state], ['nvidia', 'no_driver']);
});

test('a process that floods its output with garbage is killed', async () => {
  const probe = await machine('head -c 100000 /dev/zero | tr "\\0" x; exec sleep 60');
  const gpu = await waitForGpu(probe, ({ vendor }) => vendor === 'nvidia');
  assert.equal(gpu.state, 'no_driver');
});

test('finds a Jetson GPU through sysfs without using nvidia-smi', async () => {
  const probe = await machine(': >"$0.started"; exec sleep 60', {
    'proc/device-tree/model': 'NVIDIA Jetson Orin Nano Developer Kit\0',
    'proc/meminfo': 'MemTotal: 7802036 kB\nMemAvailable: 5000000 kB\n',
    'sys/class/devfreq/17000000.ga10b/device/load': '120\n',
    'sys/class/devfreq/17000000.ga10b/cur_freq': '306000000\n',
    'sys/class/thermal/thermal_zone1/type': 'GPU-therm\n',
    'sys/class/thermal/thermal_zone1/temp': '48562\n',
  });
  const [gpu] = await probe.gpus();
  assert.deepEqual(
    [gpu?.uuid, gpu?.utilization, gpu?.temperature, gpu?.is_memory_unified],
    ['TEGRA-0', 12, 48.6, true],
  );
  const { env, devices } = probe.access(['TEGRA-0'], true);
  assert.equal(env['CUDA_VISIBLE_DEVICES'], '0');
  assert.ok(devices.includes('/dev/nvhost-gpu'));
});

test('finds a Jetson GPU whose driver loads late, and its capability', async () => {
  // JetPack 6 names the device like this; see jetson_stats, pull requests 867 and 889.
  const directory = await testTree({
    'proc/device-tree/model': 'NVIDIA Jetson Orin Nano Developer Kit\0',
    'proc/device-tree/compatible': 'nvidia,p3767-0005\0nvidia,tegra234\0',
  });
  directories.push(directory);
  const soon = { ...clock, after: (_: number, run: () => void) => clock.after(10, run) };
  const probe = new MachineGpus({
    files: new KernelFiles(directory),
    clock: soon,
    intervalMs: 100,
  });
  probes.push(probe);
  await probe.start();
  assert.deepEqual(await probe.gpus(), []);
  await mkdir(join(directory, 'sys/class/devfreq/17000000.gpu'), { recursive: true });
  assert.equal((await waitForGpu(probe, () => true)).compute_capability, '8.7');
});

/** The files of a device, and its entry on the bus. `path` has the addresses from the root port on. */
function device(path: string, files: Readonly<Record<string, string>>) {
  const directory = `devices/pci0000:00/${path}`;
  return Object.fromEntries([
    [`sys/bus/pci/devices/${path.slice(-12)}`, `->../../../${directory}`],
    ...Object.entries(files).map(([name, text]) => [`sys/${directory}/${name}`, `${text}\n`]),
  ]);
}

test('a suspended Radeon, whose sensors are unreadable, stays a card of the same size', async () => {
  // See amdgpu_pm_get_access_if_active in the kernel's amdgpu_pm.c. An RX 6700 XT has no unique id.
  const probe = await machine(
    '',
    device('0000:03:00.0', {
      class: '0x030000',
      vendor: '0x1002',
      device: '0x73df',
      uevent: 'DRIVER=amdgpu',
      mem_info_vram_total: '12868124672',
      mem_info_gtt_total: '33500000000',
      mem_busy_percent: '0',
    }),
  );
  const awake = await probe.gpus();
  assert.deepEqual(
    [awake[0]?.is_integrated, awake[0]?.memory_total_bytes],
    [false, 12_868_124_672],
  );
  for (const name of ['mem_busy_percent', 'mem_info_vram_total']) {
    const path = join(directories.at(-1) ?? '', 'sys/bus/pci/devices/0000:03:00.0', name);
    await rm(path);
    await mkdir(path);
  }
  assert.deepEqual(await probe.gpus(), awake);
});

test('an Intel Arc card has the link of its outer bridge, and an NPU is no GPU', async () => {
  // The links are as in nvtop's pull request 344. The NPU's driver is the kernel's drivers/accel/ivpu.
  const hop = (speed: string, width: string) => ({
    max_link_speed: `${speed} GT/s PCIe`,
    max_link_width: width,
  });
  const outer = '0000:00:01.0/0000:01:00.0';
  const intel = { vendor: '0x8086', device: '0xe20b' };
  const probe = await machine('', {
    ...device('0000:00:01.0', hop('16.0', '16')),
    ...device(outer, hop('16.0', '8')),
    ...device(`${outer}/0000:02:01.0`, hop('2.5', '1')),
    ...device(`${outer}/0000:02:01.0/0000:03:00.0`, {
      ...hop('2.5', '1'),
      ...intel,
      class: '0x030000',
      uevent: 'DRIVER=xe',
      'tile0/gt0/freq0/act_freq': '400',
    }),
    ...device('0000:00:0b.0', { ...intel, class: '0x120000', uevent: 'DRIVER=intel_vpu' }),
  });
  assert.deepEqual(
    (await probe.gpus()).map((gpu) => [gpu.is_integrated, gpu.pcie?.bottleneck, gpu.clock_mhz]),
    [[false, '4.0 x 8', 400]],
  );
});

test('a unified-memory GPU reports the available system memory', async () => {
  const spark =
    '0, GPU-2dee1e25-b3b5, NVIDIA GB10, 0000000F:01:00.0, 580.126.09, [N/A], [N/A], [N/A], 0, 36, 3.12, ' +
    '[N/A], 208, 3003, [N/A], 12.1, [N/A], Default';
  const probe = await machine(
    `case "$1" in --query-gpu=*) while :; do echo '${spark}'; sleep 0.1; done ;; *) exec sleep 60 ;; esac`,
    {
      'dev/nvidiactl': '',
      'proc/meminfo': 'MemTotal: 125513900 kB\nMemAvailable: 100000000 kB\n',
    },
  );
  const gpu = await waitForGpu(probe, ({ state }) => state === 'ok');
  assert.equal(gpu.memory_total_bytes, 125_513_900 * 1024);
  assert.equal(gpu.memory_free_bytes, 100_000_000 * 1024);
  // It uses the normal NVIDIA device files, unlike a Jetson.
  assert.ok(probe.access([gpu.uuid ?? ''], true).devices.includes('/dev/nvidia0'));
});

test('nvidia-smi is not started on a machine without NVIDIA GPUs', async () => {
  const probe = await machine(': >"$0.started"; exec sleep 60', {});
  assert.deepEqual(await probe.gpus(), []);
  assert.deepEqual(probe.access([], true), { devices: [], env: {} });
});

test('an unused GPU that can suspend stays usable, and is not queried until it wakes', async () => {
  const power = `${root}/0000:0c:00.0/power`;
  const laptop = {
    ...bus,
    [`${power}/control`]: 'auto\n',
    [`${power}/runtime_status`]: 'suspended\n',
    'proc/driver/nvidia/gpus/0000:0c:00.0/power':
      'Runtime D3 status:          Enabled (fine-grained)\n',
  };
  const idle = `case "$1" in --query-gpu=*) echo $$ >"$0.pid" ;; *) exec sleep 600 ;; esac
    while :; do echo '${line.replace(', 8, ', ', 0, ')}'; sleep 0.01; done`;
  let nowMs = 0;
  const probe = await machine(idle, laptop, () => nowMs);
  const directory = directories.at(-1) ?? '';
  const isQueried = async (passedMs: number) => {
    nowMs += passedMs;
    await probe.gpus();
    return existsSync(`/proc/${Number(readFileSync(join(directory, 'nvidia-smi.pid'), 'utf8'))}`);
  };
  await until('the queries pause', async () => !(await isQueried(2000)));
  assert.equal(await isQueried(3_600_000), false);
  assert.equal((await probe.gpus())[0]?.state ?? 'ok', 'ok');
  await writeFile(join(directory, power, 'runtime_status'), 'active\n');
  await until('the queries resume', () => isQueried(0));
});
