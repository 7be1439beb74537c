import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';

/** Layout of a write-ahead log: https://sqlite.org/fileformat2.html#walformat */
const headerBytes = 32;
const frameHeaderBytes = 24;
const magic = 0x377f0682;

/** SQLite itself would go back to the time before the damage without a word. Throws INVALID_CONFIG. */
export function refuseDamagedLog(database: string): void {
  const lost = transactionsBehindDamage(database);
  if (lost === 0) return;
  throw new MusterError('INVALID_CONFIG', 'the write-ahead log of the store is damaged', {
    details: `${database}-wal: at least ${lost} changes were stored behind the damage`,
    suggestion:
      'bring back the last backup: muster restore BACKUP; or go on without them: muster up --accept-loss',
  });
}

/**
 * How many stored transactions SQLite would leave out of this write-ahead log, for a damage before them; 0
 * when there is none. A torn end is none: it is what a power cut leaves of a transaction that nobody was
 * told of. Each is synced before the next begins, so that where more follows, one was whole once.
 */
export function transactionsBehindDamage(database: string): number {
  let file: number;
  try {
    file = openSync(`${database}-wal`, 'r');
  } catch {
    return 0;
  }
  try {
    const before = fstatSync(file).mtimeMs;
    const lost = countLost(file);
    // Who writes to it just now has the database open, and is named by the lock.
    return fstatSync(file).mtimeMs === before ? lost : 0;
  } finally {
    closeSync(file);
  }
}

function countLost(file: number): number {
  const header = new DataView(new ArrayBuffer(headerBytes));
  if (readSync(file, header, 0, headerBytes, 0) < headerBytes) return 0;
  const isLittle = (header.getUint32(0) & 1) === 0;
  const sizeBytes = header.getUint32(8);
  // A damaged header does not tell the size of the pages any more: nearly all databases have this one.
  const pageBytes = sizeBytes >= 512 && sizeBytes <= 65_536 ? sizeBytes : 4096;
  const frame = new DataView(new ArrayBuffer(frameHeaderBytes + pageBytes));
  const read = (index: number) =>
    readSync(file, frame, 0, frame.byteLength, headerBytes + index * frame.byteLength) ===
    frame.byteLength;

  let sum = checksum(header, 0, 24, isLittle, [0, 0]);
  let isIntact = (header.getUint32(0) & ~1) === magic && isSum(header, 24, sum);
  if (!read(0)) return 0;
  const salts = (isIntact ? header : frame).getBigUint64(isIntact ? 16 : 8);
  let commits = 0;
  let lost = 0;
  for (let index = 0; read(index); index++) {
    // What stood there before the log began anew has other salts.
    const isOurs = frame.getBigUint64(8) === salts;
    if (isIntact) {
      sum = checksum(frame, 0, 8, isLittle, sum);
      sum = checksum(frame, frameHeaderBytes, pageBytes, isLittle, sum);
      isIntact = isOurs && isSum(frame, 16, sum);
      if (isIntact) continue;
    }
    if (!isOurs) continue;
    // Something follows it, so that it was stored.
    lost = commits;
    if (frame.getUint32(4) !== 0) commits += 1;
  }
  return lost;
}

type Sum = readonly [number, number];

function checksum(
  data: DataView,
  offset: number,
  bytes: number,
  isLittle: boolean,
  [one, two]: Sum,
): Sum {
  for (let at = offset; at < offset + bytes; at += 8) {
    one = (one + data.getUint32(at, isLittle) + two) >>> 0;
    two = (two + data.getUint32(at + 4, isLittle) + one) >>> 0;
  }
  return [one, two];
}

function isSum(data: DataView, offset: number, [one, two]: Sum): boolean {
  return data.getUint32(offset) === one && data.getUint32(offset + 4) === two;
}
