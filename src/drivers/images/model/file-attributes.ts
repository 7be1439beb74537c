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
}

/** Inode number → attributes, for the files that differ from the defaults. */
export type AttributeTable = Map<number, FileAttributes>;

const numbersPerEntry = 4;
const nobody = 65_534;

export function encodeAttributes(table: AttributeTable): Uint8Array {
  const numbers = new Float64Array(table.size * numbersPerEntry);
  let at = 0;
  for (const [inode, { uid, gid, mode }] of table) {
    numbers.set([inode, uid, gid, mode], at);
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
    table.set(number(0), { uid: idOf(number(1)), gid: idOf(number(2)), mode: number(3) & 0o7777 });
  }
  return table;
}
