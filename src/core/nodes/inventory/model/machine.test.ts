/** Tests the procfs parsers, platform detection and the derivation of node tags. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import type { MachineProfile } from '../../../../domain/nodes/inventory.ts';
import { nodeTags, type TagFacts } from '../../../worker/registration/node.ts';
import { boardOf, isTermux, virtualizationOf } from './platform-detection.ts';
import {
  parseCpuInfo,
  parseCpuTimes,
  parseDiskStats,
  parseLoadAverage,
  parseMeminfo,
  parseNetDev,
  parseOsRelease,
  parsePressure,
  parseProcessIo,
  ratePerSecond,
  trafficPerSecond,
} from './procfs.ts';

/** Shortened, in the formats of the dumps in prometheus/procfs (cpuinfo_test.go and testdata). */
const x86 = (processor: number, socket: number, core: number) =>
  `processor\t: ${processor}\nvendor_id\t: AuthenticAMD\nmodel name\t: AMD EPYC\n` +
  `physical id\t: ${socket}\ncore id\t\t: ${core}\nflags\t\t: fpu vme hypervisor lahf_lm\n\n`;
const raspberry =
  'processor\t: 0\nBogoMIPS\t: 108.00\nCPU implementer\t: 0x41\nCPU part\t: 0xd08\n\n' +
  'processor\t: 1\nCPU implementer\t: 0x41\nCPU part\t: 0xd08\n\n' +
  'Hardware\t: BCM2835\nRevision\t: c03111\nModel\t\t: Raspberry Pi 4 Model B Rev 1.1\n';

test('counts sockets, cores and threads from x86 topology fields', () => {
  const text = x86(0, 0, 0) + x86(1, 0, 0) + x86(2, 1, 0) + x86(3, 1, 0);
  assert.deepEqual(parseCpuInfo(text), { model: 'AMD EPYC', sockets: 2, cores: 2, threads: 4 });
});

test('names ARM CPUs by part id, and falls back to the SoC name', () => {
  assert.deepEqual(parseCpuInfo(raspberry), {
    model: 'ARM Cortex-A72',
    sockets: 1,
    cores: 2,
    threads: 2,
  });
  const partless = raspberry.replaceAll(/^CPU part.*\n/gm, '');
  assert.equal(parseCpuInfo(partless).model, 'BCM2835', 'not the board model');
});

test('CPU model names match lscpu', () => {
  const arm = (implementer: string, ...parts: string[]) =>
    parts
      .map(
        (part, index) =>
          `processor\t: ${index}\nCPU implementer\t: ${implementer}\nCPU part\t: ${part}\n`,
      )
      .join('\n');
  const cases: [string, string][] = [
    [arm('0x41', '0xd4f'), 'ARM Neoverse-V2'],
    [arm('0x41', '0xd85', '0xd85', '0xd87'), 'ARM Cortex-X925 + ARM Cortex-A725'],
    [arm('0x61', '0x022', '0x023'), 'Apple M1 Icestorm + Apple M1 Firestorm'],
    [arm('0xc0', '0xac3'), 'Ampere Ampere-1'],
    [arm('0x48', '0xfff'), 'HiSilicon part 0xfff'],
    [`model name\t: ARMv7 Processor rev 4 (v7l)\n${arm('0x41', '0xc07')}`, 'ARM Cortex-A7'],
    ['processor\t: 0\ncpu\t\t: POWER9, altivec supported\n', 'POWER9, altivec supported'],
    ['processor\t: 0\nModel Name\t: Loongson-3A5000\n', 'Loongson-3A5000'],
  ];
  for (const [text, model] of cases) assert.equal(parseCpuInfo(text).model, model);
});

test('CPU time does not count guest time twice', () => {
  const times = parseCpuTimes('cpu  100 1 50 800 40 2 3 4 90 1\ncpu0 1 2 3\n');
  assert.deepEqual(times, { busy: 160, total: 1000 });
  assert.equal(parseCpuTimes('cpu x y\n'), undefined);
});

test('uses MemAvailable, or free plus cached memory on old kernels', () => {
  const text = 'MemTotal: 8000 kB\nMemFree: 1000 kB\nBuffers: 10 kB\nCached: 2000 kB\n';
  assert.equal(parseMeminfo(text)?.availableBytes, 3010 * 1024);
  const swap = 'MemAvailable: 4000 kB\nSwapTotal: 100 kB\nSwapFree: 40 kB\n';
  assert.deepEqual(parseMeminfo(text + swap), {
    totalBytes: 8000 * 1024,
    availableBytes: 4000 * 1024,
    swapTotalBytes: 100 * 1024,
    swapUsedBytes: 60 * 1024,
  });
  assert.equal(parseMeminfo('garbage'), undefined);
});

test('parses quoted os-release values', () => {
  const text = `PRETTY_NAME="Debian \\"12\\""\nNAME="Debian"\nVERSION_ID='12'\nID=debian\n`;
  assert.deepEqual(parseOsRelease(text), { id: 'debian', name: 'Debian "12"', version: '12' });
  assert.deepEqual(parseOsRelease(''), { id: 'linux', name: 'Linux' });
});

test('counts only external interfaces and whole disks', () => {
  const net =
    '    lo: 100 1 0 0 0 0 0 0 100 1 0 0 0 0 0 0\n  eth0: 7 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n' +
    'veth12: 5 1 0 0 0 0 0 0 5 1 0 0 0 0 0 0\n wlan0:1 1 0 0 0 0 0 0 2 1 0 0 0 0 0 0\n';
  const traffic = parseNetDev(`Inter-|\n face |bytes\n${net}`);
  assert.deepEqual(Object.fromEntries(traffic), {
    eth0: { inBytes: 7, outBytes: 9 },
    wlan0: { inBytes: 1, outBytes: 2 },
  });
  assert.deepEqual([...parseNetDev(net, new Set(['wlan0'])).keys()], ['wlan0']);
  const disks =
    ' 254 0 vda 10 0 4 1 20 0 6 1 0 1 1\n 254 1 vda1 9 0 4 1 20 0 6 1 0 1 1\n' +
    ' 259 0 nvme0n1 1 0 1 1 1 0 1 1 0 1 1\n 259 1 nvme0n1p1 1 0 1 1 1 0 1 1 0 1 1\n' +
    ' 253 0 zram0 1 0 9 1 1 0 9 1 0 1 1\n';
  assert.deepEqual(Object.fromEntries(parseDiskStats(disks)), {
    vda: { inBytes: 4 * 512, outBytes: 6 * 512 },
    nvme0n1: { inBytes: 512, outBytes: 512 },
  });
});

test('added, removed or reset devices do not distort the traffic rate', () => {
  const counters = (amounts: Record<string, number>) =>
    new Map(Object.entries(amounts).map(([name, inBytes]) => [name, { inBytes, outBytes: 0 }]));
  const before = counters({ eth0: 1000, eth1: 9000, gone: 5 });
  const now = counters({ eth0: 3000, eth1: 10, usb0: 1_000_000 });
  assert.equal(trafficPerSecond(before, now, 'inBytes', 1000), 2000);
  assert.equal(trafficPerSecond(counters({}), now, 'inBytes', 1000), undefined);
});

test('parses the disk I/O of a process', () => {
  const io = 'rchar: 1000\nwchar: 500\nsyscr: 1\nread_bytes: 400\nwrite_bytes: 600\n';
  const expected = { diskReadBytes: 400, diskWrittenBytes: 600 };
  assert.deepEqual(parseProcessIo(io), expected);
  assert.equal(parseProcessIo('rchar: 1\n'), undefined);
});

test('a reset counter gives no rate', () => {
  assert.equal(ratePerSecond(100, 300, 2000), 100);
  assert.deepEqual(
    [ratePerSecond(300, 100, 1000), ratePerSecond(undefined, 1, 1000), ratePerSecond(1, 2, 0)],
    [undefined, undefined, undefined],
  );
});

test('parses pressure and load average, and returns undefined for invalid input', () => {
  const text = 'some avg10=1.25 avg60=0.10 avg300=1.89 total=37\nfull avg10=0.50 avg60=0\n';
  assert.equal(parsePressure(text), 1.25);
  assert.equal(parsePressure(''), undefined);
  assert.deepEqual(parseLoadAverage('0.14 0.36 2.84 1/200 99\n'), [0.14, 0.36, 2.84]);
  assert.equal(parseLoadAverage('x y z'), undefined);
});

test('distinguishes virtual machines, containers and WSL from bare metal', () => {
  assert.equal(virtualizationOf({ vendor: 'Dell Inc.', product: 'PowerEdge R6515' }), undefined);
  assert.equal(virtualizationOf({ vendor: 'QEMU', product: 'Standard PC' }), 'qemu');
  assert.equal(virtualizationOf({ vendor: 'innotek GmbH', product: 'VirtualBox' }), 'virtualbox');
  assert.equal(virtualizationOf({ kernel: '5.15.90.1-microsoft-standard-WSL2' }), 'wsl');
  assert.equal(virtualizationOf({ cpuInfo: x86(0, 0, 0) }), 'vm');
  assert.equal(virtualizationOf({ deviceTree: 'linux,dummy-virt\0' }), 'vm');
  assert.equal(virtualizationOf({ deviceTree: 'Raspberry Pi 4 Model B Rev 1.4\0' }), undefined);
  assert.equal(virtualizationOf({ container: 'docker\n', vendor: 'QEMU' }), 'docker');
});

test('names a board by its device tree, and falls back to DMI', () => {
  assert.equal(
    boardOf({ deviceTree: 'Raspberry Pi 4 Model B Rev 1.4\0' }),
    'Raspberry Pi 4 Model B Rev 1.4',
  );
  assert.equal(boardOf({ deviceTree: 'linux,dummy-virt\0' }), undefined);
  assert.equal(
    boardOf({ vendor: 'Dell Inc.\n', product: 'PowerEdge R6515\n' }),
    'Dell Inc. PowerEdge R6515',
  );
  assert.equal(
    boardOf({ vendor: 'To Be Filled By O.E.M.', product: 'System Product Name' }),
    undefined,
  );
});

test('detects Termux from environment variables', () => {
  assert.equal(isTermux({ PREFIX: '/data/data/com.termux/files/usr' }), true);
  assert.equal(isTermux({ ANDROID_ROOT: '/system' }), true);
  assert.equal(isTermux({ PREFIX: '/usr/local' }), false);
});

const machine: MachineProfile = {
  os: { id: 'debian', name: 'Debian' },
  kernel: '6.1',
  cpu: { model: 'x', sockets: 1, cores: 4, threads: 8 },
  memory_bytes: 2 ** 34,
  swap_bytes: 0,
  disks: [],
  interfaces: [],
  tools: ['docker', 'ffmpeg', 'python3'],
};
const facts: TagFacts = {
  platform: 'linux',
  architecture: 'x64',
  cpuCount: 8,
  memoryBytes: 2 ** 34,
  diskFreeBytes: 2e12,
  isTermux: false,
  hasBattery: false,
  roles: ['worker'],
  machine,
  gpus: [],
};

test('derives tags from the machine profile', () => {
  assert.deepEqual(nodeTags(facts), [
    'linux',
    'x64',
    'x86',
    'high_memory',
    'high_cpu',
    'general_compute',
    'parallel_processing',
    'storage',
    'large_storage',
    'file_operations',
    'script_execution',
    'worker',
    'docker',
    'ffmpeg',
    'python3',
  ]);
});

test('RISC-V gets neither the arm nor the x86 tag, and a lost GPU adds no compute tags', () => {
  const gpu = { id: 0, model: 'x', vendor: 'nvidia', state: 'lost' } as const;
  const tags = nodeTags({ ...facts, architecture: 'riscv64', gpus: [gpu] });
  for (const absent of ['arm', 'x86', 'gpu_compute', 'cuda']) assert.ok(!tags.includes(absent));
  assert.ok(nodeTags({ ...facts, gpus: [{ ...gpu, state: 'ok' }] }).includes('cuda'));
});

test('a node inside a Docker container does not get the docker tag', () => {
  const inside = { ...machine, virtualization: 'docker', tools: ['node'] };
  const tags = nodeTags({ ...facts, machine: inside });
  assert.deepEqual(tags.slice(-3), ['container', 'worker', 'node']);
  assert.ok(!tags.includes('docker'));
});

test('invalid tags are dropped', () => {
  const hostile = { ...machine, virtualization: '<script>', tools: ['a b', '../x', 'ok'] };
  const tags = nodeTags({ ...facts, machine: hostile });
  assert.deepEqual(tags.slice(-2), ['worker', 'ok']);
});

test('the parsers never throw on arbitrary text', async () => {
  const parsers = [
    parseCpuInfo,
    parseCpuTimes,
    parseMeminfo,
    parseOsRelease,
    parseNetDev,
    parseDiskStats,
    parseProcessIo,
    parsePressure,
    parseLoadAverage,
  ];
  const word = fc.oneof(
    fc.string(),
    fc.constantFrom('cpu', 'MemTotal:', '\n', ':', '=', '-1', 'vda'),
  );
  await fc.assert(
    fc.property(fc.array(word), (words) => {
      for (const parse of parsers) parse(words.join(' '));
    }),
  );
});
