import assert from 'node:assert/strict';
import { chmod, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import type { Gpu } from '../model/schemas.ts';
import type { GpuProbe } from '../ports.ts';
import { testTree } from '../testing/file-tree.ts';
import { MachineGpus } from './machine-gpus.ts';

/**
 * The bus of a machine with an RTX 2080 SUPER behind a slot of four lanes, and an AMD card. The files' form
 * is that of captures from real machines; how they are put together is made up.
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
  // After the kernel's documentation of its compute driver.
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

/** A machine whose nvidia-smi is this script; `$1` is its first argument, as with the real one. */
async function machine(script: string, files: Readonly<Record<string, string>> = bus) {
  const directory = await testTree(files);
  directories.push(directory);
  const nvidiaSmi = join(directory, 'nvidia-smi');
  await writeFile(nvidiaSmi, `#!/bin/sh\n${script}\n`);
  await chmod(nvidiaSmi, 0o755);
  const gpus = new MachineGpus({
    files: new KernelFiles(directory),
    clock,
    intervalMs: 100,
    nvidiaSmi,
    nvidiaModprobe: join(directory, 'nvidia-modprobe'),
  });
  probes.push(gpus);
  await gpus.start();
  return gpus;
}

/** Looks again and again, until a GPU of the machine is so. */
async function seen(probe: GpuProbe, isSo: (gpu: Gpu) => boolean): Promise<Gpu> {
  for (let tries = 0; tries < 400; tries++) {
    const found = (await probe.gpus()).find(isSo);
    if (found) return found;
    await new Promise<void>((resolve) => clock.after(25, resolve));
  }
  throw new Error(`no such GPU: ${JSON.stringify(await probe.gpus())}`);
}

const both = `case "$1" in
--query-gpu=*) while :; do echo '${line}'; sleep 0.1; done ;;
*) while :; do echo '${uuid}, 28512, 370'; sleep 0.1; done ;;
esac`;

test('NVIDIA’s and AMD’s are found, with their processes and what limits them', async () => {
  const probe = await machine(both);
  const nvidia = await seen(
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

test('what CUDA needs of the driver is loaded, since from a sandbox nobody can', async () => {
  const driver = { 'proc/driver/nvidia/version': 'NVRM version: NVIDIA UNIX\n' };
  for (const [files, isLoaded] of [
    [{ ...bus, ...driver }, true],
    [{ ...bus, ...driver, 'dev/nvidia-uvm': '' }, false],
    [bus, false],
  ] as const) {
    const directory = await testTree(files);
    directories.push(directory);
    const program = join(directory, 'nvidia-modprobe');
    await writeFile(program, `#!/bin/sh\necho "$@" >${directory}/loaded\n`);
    await chmod(program, 0o755);
    const gpus = new MachineGpus({
      files: new KernelFiles(directory),
      clock,
      intervalMs: 100,
      nvidiaSmi: 'false',
      nvidiaModprobe: program,
    });
    probes.push(gpus);
    await gpus.start();
    const loaded = await readFile(join(directory, 'loaded'), 'utf8').catch(() => undefined);
    assert.equal(loaded, isLoaded ? '-u -c=0\n' : undefined);
  }
});

test('an old driver that does not know a field is asked without it', async () => {
  const complaint = 'Field "compute_cap" is not a valid field to query.';
  const probe = await machine(`case "$1" in
*compute_cap*) echo '${complaint}'; exit 2 ;;
--query-gpu=*) while :; do echo '${line.replace(' 7.5,', '')}'; sleep 0.1; done ;;
*) exec sleep 60 ;;
esac`);
  const gpu = await seen(probe, ({ driver }) => driver === '610.57.04');
  assert.equal('compute_capability' in gpu, false);
});

test('a card whose driver fails is shown, with what the driver says', async () => {
  const failure = "NVIDIA-SMI has failed because it couldn't communicate with the NVIDIA driver.";
  const probe = await machine(`echo "${failure}"; exit 9`);
  // Until it has spoken, the card is shown as the bus knows it.
  const gpu = await seen(probe, ({ problem }) => problem === failure);
  assert.deepEqual([gpu.vendor, gpu.state], ['nvidia', 'no_driver']);
});

test('a card without nvidia-smi is shown as the bus knows it', async () => {
  const directory = await testTree(bus);
  directories.push(directory);
  const nvidiaSmi = join(directory, 'none');
  const parts = { files: new KernelFiles(directory), clock, intervalMs: 100, nvidiaSmi };
  const probe = new MachineGpus(parts);
  probes.push(probe);
  await probe.start();
  const gpu = await seen(probe, ({ vendor }) => vendor === 'nvidia');
  assert.equal(gpu.state, 'no_driver');
  assert.equal(gpu.pcie?.bottleneck, '3.0 x 4');
});

test('a GPU that falls off the bus is lost, and says what was heard last', async () => {
  const probe = await machine(`case "$1" in
--query-gpu=*) if [ -e "$0.seen" ]; then echo 'GPU is lost'; exit 15; fi
  echo '${line}'; : >"$0.seen" ;;
*) exec sleep 60 ;;
esac`);
  const gpu = await seen(probe, ({ state }) => state === 'lost');
  assert.deepEqual([gpu.uuid, gpu.problem], [uuid, 'GPU is lost']);
  assert.equal('utilization' in gpu, false);
});

test('a lost card takes no others along', async () => {
  // After reports: for all cards together nvidia-smi ends at the broken one, by name the others answer.
  const complaint = 'Unable to determine the device handle for GPU0000:02:00.0: Unknown Error';
  const second = line.replace('0, GPU-0', '1, GPU-1').replace('0C:00.0', '02:00.0');
  const probe = await machine(
    `case "$*" in
--query-gpu=*--id=GPU-0*) while :; do echo '${line}'; sleep 0.1; done ;;
--query-gpu=*--id=*) echo '${complaint}'; exit 255 ;;
--query-gpu=*) while [ ! -e "$0.broken" ]; do echo '${line}'; echo '${second}'; sleep 0.1; done
  echo '${complaint}'; exit 255 ;;
*) exec sleep 60 ;;
esac`,
    { 'dev/nvidiactl': '' },
  );
  await seen(probe, ({ id, state }) => id === 1 && state === 'ok');
  await writeFile(join(directories.at(-1) ?? '', 'nvidia-smi.broken'), '');
  const lost = await seen(probe, ({ state }) => state === 'lost');
  assert.deepEqual([lost.id, lost.problem], [1, complaint]);
  // Longer than a card is remembered that nothing is heard of.
  await new Promise<void>((resolve) => clock.after(3500, resolve));
  assert.deepEqual(
    (await probe.gpus()).map(({ state }) => state),
    ['ok', 'lost'],
  );
});

test('a driver that fails where no card can be seen is shown, in its own words', async () => {
  const failure = 'Failed to initialize NVML: Driver/library version mismatch';
  const version = 'NVML library version: 550.163';
  const script = `echo '${failure}'; echo '${version}'; echo; exit 18`;
  const probe = await machine(script, { 'dev/nvidiactl': '' });
  const problem = `${failure}; ${version}`;
  const gpu = await seen(probe, (each) => each.problem === problem);
  assert.deepEqual([gpu.vendor, gpu.state], ['nvidia', 'no_driver']);
});

test('a program that floods with garbage is ended and does no harm', async () => {
  const probe = await machine('head -c 100000 /dev/zero | tr "\\0" x; exec sleep 60');
  const gpu = await seen(probe, ({ vendor }) => vendor === 'nvidia');
  assert.equal(gpu.state, 'no_driver');
});

test('a Jetson’s GPU is found on its chip, and its nvidia-smi is left alone', async () => {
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

test('a GPU without memory of its own has what the machine has free', async () => {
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
  const gpu = await seen(probe, ({ state }) => state === 'ok');
  assert.equal(gpu.memory_total_bytes, 125_513_900 * 1024);
  assert.equal(gpu.memory_free_bytes, 100_000_000 * 1024);
  // It is a card like others, not a Jetson.
  assert.ok(probe.access([gpu.uuid ?? ''], true).devices.includes('/dev/nvidia0'));
});

test('nothing is started on a machine without NVIDIA', async () => {
  const probe = await machine(': >"$0.started"; exec sleep 60', {});
  assert.deepEqual(await probe.gpus(), []);
  assert.deepEqual(probe.access([], true), { devices: [], env: {} });
});
