/** Reads the identifiers by which a node recognises its machine. */
import { readFile, stat } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import type { MachineIds } from './model/machine-ids.ts';

/**
 * Reads this machine's identifiers. They are not secret, but should not leave the machine.
 * @param env Environment variables. `PREFIX` locates a Termux installation.
 */
export async function readMachineIds(
  env: Readonly<Record<string, string | undefined>>,
): Promise<MachineIds> {
  const machineIds: [string, string[]][] = [
    ['machine-id', await machineId()],
    ['product-uuid', await firstLine('/sys/class/dmi/id/product_uuid')],
    ['board-serial', await firstLine('/sys/firmware/devicetree/base/serial-number')],
    ['termux', await termuxPrefix(env['PREFIX'])],
    ['mac', hardwareAddresses()],
  ];
  return Object.fromEntries(machineIds.filter(([, values]) => values.length > 0));
}

/** Reads the systemd machine id, or else the D-Bus one. Ignores values such as `uninitialized`. */
async function machineId(): Promise<string[]> {
  for (const path of ['/etc/machine-id', '/var/lib/dbus/machine-id']) {
    const [id] = await firstLine(path);
    if (id !== undefined && /^[0-9a-f]{32}$/.test(id)) return [id];
  }
  return [];
}

/**
 * Returns a file's first line as a list, which is empty if the file is unreadable. Some identifier
 * files need root, or exist only on some boards.
 */
async function firstLine(path: string): Promise<string[]> {
  const text = await readFile(path, 'utf8').catch(() => '');
  const line = text.split(/[\n\0]/, 1)[0]?.trim() ?? '';
  return line === '' ? [] : [line];
}

/**
 * Returns a machine identifier for Android: the inode and creation time of Termux's `bin`
 * directory. Android hides the real device ids from apps.
 */
async function termuxPrefix(prefix: string | undefined): Promise<string[]> {
  if (!prefix?.includes('com.termux')) return [];
  const directory = await stat(join(prefix, 'bin')).catch(() => undefined);
  return directory ? [`${directory.ino}-${Math.floor(directory.birthtimeMs)}`] : [];
}

/**
 * Returns the manufacturer-assigned MAC addresses. Locally administered ones (bit 1 set) are
 * skipped, because they may change on every boot.
 */
function hardwareAddresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const macs = all.filter((address) => !address.internal).map((address) => address.mac);
  const universal = macs.filter((mac) => (Number.parseInt(mac.slice(0, 2), 16) & 0b11) === 0);
  return [...new Set(universal)].filter((mac) => mac !== '00:00:00:00:00:00').sort();
}
