/** Tests user activity detection against fake procfs, sysfs and terminal files. */
import assert from 'node:assert/strict';
import { rm, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { testTree } from '../inventory/testing/file-tree.ts';
import { InputPresence } from './user-activity.ts';

const minuteMs = 60_000;
const wallMs = Date.parse('2026-01-05T12:00Z');
const musterTerminals = new Set(['pts/7']);

/**
 * Creates a detector on these files, with terminal access times in minutes ago and a manual clock.
 */
async function machine(
  t: TestContext,
  files: Readonly<Record<string, string>>,
  usedMinutesAgo: Readonly<Record<string, number>> = {},
) {
  const terminals = Object.keys(usedMinutesAgo).map((path) => [path, '']);
  const root = await testTree({ ...files, ...Object.fromEntries(terminals) });
  t.after(() => rm(root, { recursive: true }));
  for (const [path, minutes] of Object.entries(usedMinutesAgo)) {
    await utimes(join(root, path), (wallMs - minutes * minuteMs) / 1000, wallMs / 1000);
  }
  let nowMs = 0;
  const clock: Clock = {
    now: () => nowMs,
    wallNow: () => wallMs + nowMs,
    after: () => () => undefined,
  };
  const kernelFiles = new KernelFiles(root);
  const presence = new InputPresence({
    files: kernelFiles,
    clock,
    ownTerminals: () => musterTerminals,
  });
  return {
    idleMinutes: async () => ((await presence.idleMs()) ?? Number.NaN) / minuteMs,
    write: (path: string, text: string) => writeFile(join(root, path), text),
    remove: (path: string) => rm(join(root, path)),
    pass: (minutes: number) => {
      nowMs += minutes * minuteMs;
    },
  };
}

test('the most recently used terminal counts, except those opened by Muster', async (t) => {
  const used = { 'dev/tty1': 90, 'dev/pts/0': 30, 'dev/pts/7': 1 };
  const { idleMinutes } = await machine(t, {}, used);
  assert.equal(await idleMinutes(), 30);
});

test('the activity of a terminal is remembered after it closes', async (t) => {
  const { idleMinutes, remove, pass } = await machine(t, {}, { 'dev/tty1': 90, 'dev/pts/0': 2 });
  assert.equal(await idleMinutes(), 2);
  await remove('dev/pts/0');
  pass(1);
  assert.equal(await idleMinutes(), 3);
});

test('keyboard, mouse and touchpad counters indicate activity', async (t) => {
  const interrupts = (keys: number, touches: number) => `           CPU0       CPU1
  1:          0       ${keys}   IO-APIC    1-edge      i8042
 24:     ${touches}          0   IO-APIC   14-fasteoi   ELAN1300:00
 30:     500000     700000   PCI-MSI  512000-edge      nvme0q1
`;
  const usb = 'sys/bus/usb/devices';
  const { idleMinutes, write, pass } = await machine(
    t,
    {
      'proc/interrupts': interrupts(5, 7),
      'sys/bus/i2c/drivers/i2c_hid_acpi/i2c-ELAN1300:00/name': 'ELAN1300:00',
      [`${usb}/1-2/urbnum`]: '100\n',
      [`${usb}/1-2:1.0/bInterfaceClass`]: '03\n',
      [`${usb}/1-2:1.0/bInterfaceProtocol`]: '02\n',
      [`${usb}/1-3/urbnum`]: '100\n',
      [`${usb}/1-3:1.0/bInterfaceClass`]: '03\n',
      [`${usb}/1-3:1.0/bInterfaceProtocol`]: '00\n',
    },
    { 'dev/tty1': 600 },
  );
  assert.equal(await idleMinutes(), 600);
  pass(1);
  await write(`${usb}/1-3/urbnum`, '999\n');
  await write('proc/interrupts', interrupts(5, 7).replace('500000', '600000'));
  assert.equal(await idleMinutes(), 601, 'a UPS and a disk are not user activity');
  for (const touch of [
    () => write('proc/interrupts', interrupts(6, 7)),
    () => write('proc/interrupts', interrupts(6, 8)),
    () => write(`${usb}/1-2/urbnum`, '101\n'),
  ]) {
    await touch();
    assert.equal(await idleMinutes(), 0);
    pass(3);
    assert.equal(await idleMinutes(), 3);
  }
});

/** Formats an entry of `/proc/bus/input/devices`. */
const input = (bus: string, name: string, path: string, handlers: string) =>
  `I: Bus=${bus} Vendor=046d Product=b023 Version=0015\nN: Name="${name}"\nP: Phys=\n` +
  `S: Sysfs=${path}\nU: Uniq=\nH: Handlers=${handlers} \nB: PROP=0\n\n`;
const port = '/devices/pci0000:00/0000:00:14.0/usb1';
const adapter = `${port}/1-10/1-10:1.0/bluetooth/hci0`;
const urbs = (device: string) => `sys/bus/usb/devices/${device}/urbnum`;

test('game controllers, tablets and Bluetooth devices indicate activity', async (t) => {
  const devices = {
    '1-2': input('0003', 'X-Box pad', `${port}/1-2/1-2:1.0/input/input20`, 'event7 js0'),
    '1-3.1': input(
      '0003',
      'Wacom Intuos Pen',
      `${port}/1-3/1-3.1/1-3.1:1.0/0003:056A:0374.0004/input/input21`,
      'mouse1 event8',
    ),
    '1-10': input(
      '0005',
      'MX Master 3',
      `${adapter}/hci0:256/0005:046D:B023.0005/input/input22`,
      'mouse2 event9',
    ),
  };
  for (const [device, text] of Object.entries(devices)) {
    const files = { 'proc/bus/input/devices': text, [urbs(device)]: '100\n' };
    const { idleMinutes, write, pass } = await machine(t, files, { 'dev/tty1': 600 });
    assert.equal(await idleMinutes(), 600, text);
    pass(1);
    await write(urbs(device), '9000\n');
    assert.equal(await idleMinutes(), 0, text);
  }
});

test('a Bluetooth mouse is observed through a USB adapter; otherwise the idle time is unknown', async (t) => {
  const mouse = input(
    '0005',
    'MX Anywhere',
    '/devices/virtual/misc/uhid/0005:046D:B037.0007/input/input30',
    'sysrq kbd mouse0 event5',
  );
  const seen = await machine(
    t,
    {
      'proc/bus/input/devices': mouse,
      [urbs('1-10')]: '100\n',
      [`sys${adapter}/address`]: '',
      'sys/class/bluetooth/hci0': `->../..${adapter}`,
    },
    { 'dev/tty1': 600 },
  );
  assert.equal(await seen.idleMinutes(), 600);
  await seen.write(urbs('1-10'), '200\n');
  assert.equal(await seen.idleMinutes(), 0);

  const board = await machine(t, { 'proc/bus/input/devices': mouse }, { 'dev/tty1': 600 });
  assert.equal(await board.idleMinutes(), Number.NaN);
  await board.write('proc/bus/input/devices', '');
  board.pass(2);
  assert.equal(await board.idleMinutes(), 2, 'it counts as in use until it disconnects');
});

test('power buttons and virtual devices are ignored', async (t) => {
  const text =
    input('0019', 'Power Button', '/devices/LNXSYSTM:00/LNXPWRBN:00/input/input0', 'kbd event0') +
    input('0006', 'keyd virtual', '/devices/virtual/input/input9', 'sysrq kbd mouse3 event9');
  const { idleMinutes } = await machine(t, { 'proc/bus/input/devices': text }, { 'dev/tty1': 600 });
  assert.equal(await idleMinutes(), 600);
});

test('a remote desktop connection counts as activity', async (t) => {
  const line = (local: string, state: string) =>
    `  sl  local_address rem_address   st\n   0: ${local} 0100A8C0:C350 ${state} 00000000:00000000\n`;
  const rdp = `0000000000000000FFFF00000200A8C0:0D3D`;
  const { idleMinutes, write, pass } = await machine(
    t,
    { 'proc/net/tcp': line('00000000:170D', '0A'), 'proc/net/tcp6': line(rdp, '01') },
    { 'dev/tty1': 600 },
  );
  assert.equal(await idleMinutes(), 0);
  await write('proc/net/tcp6', '');
  pass(3);
  assert.equal(await idleMinutes(), 3, 'a listening socket is not activity');
});

test('the idle time is unknown in a container', async (t) => {
  const { idleMinutes } = await machine(t, {}, { 'dev/pts/0': 30 });
  assert.equal(await idleMinutes(), Number.NaN);
});
