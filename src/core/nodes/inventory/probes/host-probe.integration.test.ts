/** Tests `HostProbe` against fake procfs and sysfs trees. ../README.md names the source of each file. */
import assert from 'node:assert/strict';
import { rm, writeFile } from 'node:fs/promises';
import { type networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { testTree } from '../testing/file-tree.ts';
import { externalAddresses, HostProbe } from './host-probe.ts';
import { diskSpaceOf } from './live-metrics.ts';

const directories: string[] = [];
after(async () => {
  await Promise.all(directories.map((directory) => rm(directory, { recursive: true })));
});

/** Starts a probe on the given files, with a manual clock. */
async function machine(files: Readonly<Record<string, string>>) {
  const directory = await testTree(files);
  directories.push(directory);
  const time = { nowMs: 1_000_000 };
  const clock: Clock = { now: () => time.nowMs, wallNow: () => 0, after: () => () => {} };
  const kernel = new KernelFiles(directory);
  const probe = new HostProbe({ directory: tmpdir(), clock, env: { PATH: '' }, files: kernel });
  await probe.start();
  return { probe, directory, time };
}

/** Files of a Raspberry Pi 4, without the irrelevant lines. */
const raspberry = {
  'etc/os-release': 'PRETTY_NAME="Raspbian GNU/Linux 12"\nID=raspbian\nVERSION_ID="12"\n',
  'proc/sys/kernel/osrelease': '6.1.0-rpi7-rpi-v8\n',
  'proc/device-tree/model': 'Raspberry Pi 4 Model B Rev 1.4\0',
  'proc/cpuinfo':
    'processor\t: 0\nCPU implementer\t: 0x41\nCPU part\t: 0xd08\n\nHardware\t: BCM2835\n',
  'proc/meminfo': 'MemTotal: 3884692 kB\nMemAvailable: 1942346 kB\nSwapTotal: 102396 kB\n',
  'proc/net/route': 'Iface\tDestination\nwlan9\t00000000\t0102A8C0\t3\t0\t0\t600\t00000000\n',
  'sys/block/mmcblk0/size': '62333952\n',
  'sys/block/mmcblk0/device/name': 'SC32G\n',
  'sys/block/mmcblk0/queue/rotational': '0\n',
  'sys/block/loop0/size': '8\n',
  'sys/class/net/end9/speed': '-1\n',
  'sys/class/net/end9/operstate': 'down\n',
  'sys/class/net/end9/device/uevent': '',
  'sys/class/net/wlan9/operstate': 'up\n',
  'sys/class/net/wlan9/uevent': 'DEVTYPE=wlan\nINTERFACE=wlan9\n',
  'sys/class/net/lo/operstate': 'unknown\n',
  'sys/class/thermal/thermal_zone0/type': 'cpu-thermal\n',
  'sys/class/thermal/thermal_zone0/temp': '48199\n',
};

test('reads the profile and metrics of a Raspberry Pi', async () => {
  const { probe } = await machine(raspberry);
  assert.deepEqual(probe.machine(), {
    os: { id: 'raspbian', name: 'Raspbian GNU/Linux 12', version: '12' },
    kernel: '6.1.0-rpi7-rpi-v8',
    cpu: { model: 'ARM Cortex-A72', sockets: 1, cores: 1, threads: 1 },
    memory_bytes: 3_884_692 * 1024,
    swap_bytes: 102_396 * 1024,
    disks: [{ name: 'mmcblk0', model: 'SC32G', size_bytes: 62_333_952 * 512, kind: 'sd' }],
    interfaces: [
      { name: 'end9', kind: 'ethernet', is_up: false, is_default: false, addresses: [] },
      { name: 'wlan9', kind: 'wireless', is_up: true, is_default: true, addresses: [] },
    ],
    board: 'Raspberry Pi 4 Model B Rev 1.4',
    tools: [],
  });
  const { temperature, memory_usage: memory } = await probe.metrics();
  assert.deepEqual([temperature, memory], [48.2, 50]);
});

test('reports the container type and battery charge on a laptop', async () => {
  const { probe } = await machine({
    'sys/class/dmi/id/sys_vendor': 'LENOVO\n',
    'sys/class/dmi/id/product_name': '20W0003AGE\n',
    '.dockerenv': '',
    'sys/class/power_supply/BAT0/type': 'Battery\n',
    'sys/class/power_supply/BAT0/capacity': '81\n',
    'sys/class/power_supply/BAT0/status': 'Discharging\n',
    'sys/class/power_supply/AC/type': 'Mains\n',
    'sys/class/power_supply/AC/online': '0\n',
    'sys/class/hwmon/hwmon2/name': 'coretemp\n',
    'sys/class/hwmon/hwmon2/temp1_input': '61000\n',
    'sys/class/hwmon/hwmon3/name': 'nvme\n',
    'sys/class/hwmon/hwmon3/temp1_input': '70850\n',
  });
  const { board, virtualization } = probe.machine();
  assert.deepEqual([board, virtualization], ['LENOVO 20W0003AGE', 'docker']);
  const { battery, mains, temperature } = await probe.metrics();
  assert.deepEqual([battery, mains, temperature], [81, false, 61]);
});

test('the sensors of drives are not read, even on a machine without a CPU sensor', async () => {
  const sensors = Object.entries({ acpitz: 30_000, drivetemp: 45_000, nvme: 70_000 });
  const files = sensors.flatMap(([name, value], index) => [
    [`sys/class/hwmon/hwmon${index}/name`, `${name}\n`],
    [`sys/class/hwmon/hwmon${index}/temp1_input`, `${value}\n`],
  ]);
  const { probe } = await machine(Object.fromEntries(files));
  assert.equal((await probe.metrics()).temperature, 30);
});

test('memory is capped by the cgroup limit in a container', async () => {
  const { probe } = await machine({
    'proc/meminfo': 'MemTotal: 24683728 kB\nMemAvailable: 20000000 kB\n',
    'proc/self/mounts': 'cgroup2 /sys/fs/cgroup cgroup2 ro 0 0\n',
    'proc/self/cgroup': '0::/\n',
    'sys/fs/cgroup/memory.max': '2147483648\n',
    'sys/fs/cgroup/memory.current': '1610612736\n',
  });
  assert.equal(probe.machine().memory_bytes, 2 ** 31);
  const { memory_usage: usage, memory_available_bytes: free } = await probe.metrics();
  assert.deepEqual([usage, free], [75, 2 ** 29]);
});

test('the ZFS ARC counts as available memory', async () => {
  const { probe } = await machine({
    'proc/meminfo': 'MemTotal: 65843200 kB\nMemFree: 2100000 kB\nMemAvailable: 2600000 kB\n',
    'proc/spl/kstat/zfs/arcstats':
      '13 1 0x01 98 26656 1 2\nname                            type data\n' +
      'c_min                           4    2106982400\n' +
      'size                            4    51539607552\n',
  });
  assert.equal((await probe.metrics()).memory_usage, 22.7);
});

test('usage and rates cover the time between two samples', async () => {
  const write = (directory: string, busy: number, idle: number, bytes: number) =>
    Promise.all([
      writeFile(join(directory, 'proc/stat'), `cpu  ${busy} 0 0 ${idle} 0 0 0 0\n`),
      writeFile(join(directory, 'proc/net/dev'), `eth0: ${bytes} 0 0 0 0 0 0 0 ${2 * bytes}\n`),
      writeFile(join(directory, 'proc/diskstats'), `8 0 sda 0 0 ${bytes / 512} 0 0 0 0 0\n`),
    ]);
  const { probe, directory, time } = await machine({
    'proc/stat': '',
    'proc/net/dev': '',
    'proc/diskstats': '',
  });
  await write(directory, 100, 100, 1024);
  const first = await probe.metrics();
  assert.equal('cpu_usage' in first || 'network_in_bytes_per_s' in first, false);
  time.nowMs += 2000;
  await write(directory, 150, 250, 1024 + 4096);
  const second = await probe.metrics();
  assert.equal(second.cpu_usage, 25);
  assert.equal(second.network_in_bytes_per_s, 2048);
  assert.equal(second.network_out_bytes_per_s, 4096);
  assert.equal(second.disk_read_bytes_per_s, 2048);
});

test('traffic through stacked interfaces is counted once', async () => {
  const names = ['enp1s0', 'enp1s0.20', 'home-net', 'office-vpn'];
  const write = (directory: string, bytes: number) =>
    writeFile(
      join(directory, 'proc/net/dev'),
      names.map((name) => `${name}: ${bytes} 0 0 0 0 0 0 0 0\n`).join(''),
    );
  const { probe, directory, time } = await machine({
    'proc/net/dev': '',
    'sys/class/net/enp1s0/device/uevent': '',
    'sys/class/net/enp1s0.20/lower_enp1s0': '',
    'sys/class/net/home-net/lower_enp1s0.20': '',
    'sys/class/net/office-vpn/tun_flags': '',
  });
  await write(directory, 1000);
  await probe.metrics();
  time.nowMs += 1000;
  await write(directory, 3000);
  assert.equal((await probe.metrics()).network_in_bytes_per_s, 2000);
});

test('CPU usage stays within range when the kernel counters decrease', async () => {
  const { probe, directory, time } = await machine({
    'proc/stat': 'cpu 1000 0 0 5000 900 0 0 0\n',
  });
  const sample = async (stat: string) => {
    time.nowMs += 1000;
    await writeFile(join(directory, 'proc/stat'), stat);
    return (await probe.metrics()).cpu_usage;
  };
  await probe.metrics();
  assert.equal(await sample('cpu 1100 0 0 5000 850 0 0 0\n'), 100);
  assert.equal(await sample('cpu 200 0 0 5951 850 0 0 0\n'), undefined);
  assert.equal(await sample('cpu 250 0 0 6001 850 0 0 0\n'), 50);
});

test('ignores the offset Tctl temperature of AMD CPUs', async () => {
  const chip = 'sys/class/hwmon/hwmon0';
  const { probe } = await machine({
    [`${chip}/name`]: 'k10temp\n',
    [`${chip}/temp1_label`]: 'Tctl\n',
    [`${chip}/temp1_input`]: '77000\n',
    [`${chip}/temp2_label`]: 'Tdie\n',
    [`${chip}/temp2_input`]: '50000\n',
  });
  assert.equal((await probe.metrics()).temperature, 50);
});

test('a disk is full when only the root reservation is left', () => {
  const disk = { frsize: 4096, blocks: 1000, bfree: 200, bavail: 100, files: 0, ffree: 0 };
  assert.deepEqual(diskSpaceOf(disk, true), { freeBytes: 409_600, usagePercent: 88.9 });
  const full = { ...disk, bfree: 50, bavail: 0 };
  assert.deepEqual(diskSpaceOf(full, true), { freeBytes: 0, usagePercent: 100 });
  // The kernel's unsigned representation of -10.
  const less = { ...full, bavail: 2 ** 64 - 10 };
  assert.deepEqual(diskSpaceOf(less, true), { freeBytes: 0, usagePercent: 100 });
  assert.equal(diskSpaceOf(disk, false).freeBytes, 0);
});

test('lists each physical disk once and omits virtual devices', async () => {
  const disk = (name: string) => ({
    [`sys/block/${name}/size`]: '1000000\n',
    [`sys/block/${name}/device/model`]: 'x\n',
  });
  const { probe } = await machine({
    ...disk('mmcblk0'),
    ...disk('mmcblk0boot0'),
    ...disk('nvme0n1'),
    ...disk('nvme0c0n1'),
    ...disk('sda'),
    ...disk('sdb'),
    'sys/block/sda/holders/dm-0/size': '',
    'sys/block/sdb/holders/dm-0/size': '',
    'sys/block/dm-0/dm/uuid': 'mpath-3600508b4000156d7\n',
    ...Object.fromEntries(
      ['bcache0', 'dm-0', 'drbd0', 'loop0', 'md127', 'zd16', 'zram0'].map((name) => [
        `sys/block/${name}/size`,
        '1000000\n',
      ]),
    ),
  });
  assert.deepEqual(
    probe.machine().disks.map(({ name }) => name),
    ['mmcblk0', 'nvme0n1', 'sda'],
  );
});

test('physical interfaces survive truncation on a host with many bridges', async () => {
  const bridges = Array.from({ length: 300 }, (_, index) => `br-${1000 + index}`);
  const { probe } = await machine({
    ...Object.fromEntries(bridges.map((name) => [`sys/class/net/${name}/operstate`, 'up\n'])),
    'sys/class/net/enp1s0/device/uevent': '',
    'sys/class/net/wlp2s0/device/uevent': '',
  });
  const { interfaces } = probe.machine();
  assert.equal(interfaces.length, 64);
  assert.deepEqual(
    interfaces.slice(-2).map(({ name }) => name),
    ['enp1s0', 'wlp2s0'],
  );
});

test('addresses of physical interfaces come first on a host with many bridges', async () => {
  const names = [
    ...Array.from({ length: 70 }, (_, at) => `br-${at}`),
    ...['docker0', 'lab0', 'eno1', 'vmbr0', 'lo'],
  ];
  const found = Object.fromEntries(
    names.map((name) => [name, [{ address: name, internal: name === 'lo' }]]),
  );
  const { directory } = await machine({
    'eno1/device/uevent': '',
    'vmbr0/lower_eno2/device/uevent': '',
    'br-0/lower_veth1/uevent': '',
    'lab0/uevent': '',
  });
  // `externalAddresses` needs no other fields.
  const addresses = externalAddresses(found as ReturnType<typeof networkInterfaces>, directory);
  assert.equal(addresses.length, 64);
  assert.deepEqual(
    addresses.slice(0, 4).map(({ address }) => address),
    ['eno1', 'vmbr0', 'lab0', 'br-0'],
  );
});

test('falls back to the os module when no kernel files exist', async () => {
  const { probe } = await machine({});
  assert.equal(probe.machine().cpu.threads > 0, true);
  assert.equal(
    probe.machine().interfaces.every(({ kind }) => kind === 'unknown'),
    true,
  );
  const metrics = await probe.metrics();
  assert.equal(metrics.load_average?.length, 3);
  assert.equal(metrics.temperature, undefined);
});

test('hostile names are truncated to one short line', async () => {
  const evil = `\u001b[31m${'x'.repeat(5000)}\nsecond`;
  const { probe } = await machine({
    'etc/os-release': `PRETTY_NAME="${evil}"\n`,
    'proc/device-tree/model': evil,
    'sys/block/sda/size': '99\n',
    'sys/block/sda/device/model': evil,
  });
  const { os, board = '', disks } = probe.machine();
  for (const name of [os.name, board, disks[0]?.model ?? '']) {
    assert.ok(name.length <= 128 && !name.includes('\n'), name);
  }
});

test('CPU power is the increase of the package counters, and is absent after a counter wraps', async () => {
  const zone = 'sys/class/powercap/intel-rapl';
  const { probe, directory, time } = await machine({
    [`${zone}:0/name`]: 'package-0\n',
    [`${zone}:0/energy_uj`]: '1000000\n',
    [`${zone}:1/name`]: 'psys\n',
    [`${zone}:1/energy_uj`]: 'not counted\n',
  });
  const wattsAfter = async (microjoules: number) => {
    await writeFile(join(directory, `${zone}:0/energy_uj`), `${microjoules}\n`);
    time.nowMs += 2000;
    return (await probe.metrics()).cpu_power_watts;
  };
  await wattsAfter(1e6);
  assert.equal(await wattsAfter(91e6), 45);
  assert.equal(await wattsAfter(5), undefined);
});
