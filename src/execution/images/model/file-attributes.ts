/**
 * The owners and modes that an image's layers specify. The process that unpacks an image cannot set
 * them, so it lists them by inode number, and the driver applies them after that process has exited.
 */
import { containerIdMax } from './accounts.ts';

export interface FileAttributes {
  readonly uid: number;
  readonly gid: number;
  /** The permission, setuid, setgid and sticky bits. */
  readonly mode: number;
  /** The file capabilities, as a `struct vfs_cap_data` with one character per byte. */
  readonly capability?: string;
}

/** Inode number → attributes, for the files that differ from the defaults. */
export type AttributeTable = Map<number, FileAttributes>;

/** Four numbers, and room for the capabilities. */
const numbersPerEntry = 7;
const capabilityBytes = 20;
/** The bits of `defaultCapabilities` in privileges.ts. */
const defaultCapabilityBits = 0xa004_05fb;
const nobody = 65_534;

/**
 * Whether the attribute has revision 2, and requires no capability that containers lack by default. The
 * kernel would refuse to execute such a file.
 */
export function isKeptCapability(value: string): boolean {
  if (value.length !== capabilityBytes || value.slice(1, 4) !== '\0\0\x02') return false;
  const data = Buffer.from(value, 'latin1');
  const others = (data.readUInt32LE(4) & ~defaultCapabilityBits) | data.readUInt32LE(12);
  return data[0] === 0 || (data[0] === 1 && others === 0);
}

export function encodeAttributes(table: AttributeTable): Uint8Array {
  const numbers = new Float64Array(table.size * numbersPerEntry);
  let at = 0;
  for (const [inode, { uid, gid, mode, capability }] of table) {
    numbers.set([inode, uid, gid, mode], at);
    if (capability)
      Buffer.from(numbers.buffer).write(capability, (at + 4) * 8, capabilityBytes, 'latin1');
    at += numbersPerEntry;
  }
  return new Uint8Array(numbers.buffer);
}

/** Accepts any bytes. An id that a container cannot have becomes `nobody`. */
export function decodeAttributes(bytes: Uint8Array): AttributeTable {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const idOf = (id: number) =>
    Number.isInteger(id) && id >= 0 && id <= containerIdMax ? id : nobody;
  const table: AttributeTable = new Map();
  for (let at = 0; at + numbersPerEntry * 8 <= bytes.length; at += numbersPerEntry * 8) {
    const number = (index: number) => view.getFloat64(at + index * 8, true);
    const capability = String.fromCharCode(...bytes.subarray(at + 32, at + 32 + capabilityBytes));
    table.set(number(0), {
      uid: idOf(number(1)),
      gid: idOf(number(2)),
      mode: number(3) & 0o7777,
      ...(isKeptCapability(capability) && { capability }),
    });
  }
  return table;
}
