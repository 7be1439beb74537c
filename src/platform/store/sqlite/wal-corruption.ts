/** Detects corruption in SQLite's write-ahead log before the database is opened. */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';

/** The layout of the write-ahead log: https://sqlite.org/fileformat2.html#walformat */
const headerBytes = 32;
const frameHeaderBytes = 24;
const magic = 0x377f0682;

/**
 * Throws INVALID_CONFIG if the log is corrupt. SQLite would silently drop all commits after the
 * damage.
 */
export function checkWalIntegrity(database: string): void {
  const lost = transactionsAfterCorruption(database);
  if (lost === 0) return;
  throw new MusterError('INVALID_CONFIG', 'the write-ahead log of the store is damaged', {
    reason: { code: 'store_damaged' },
    details: `${database}-wal: at least ${lost} committed transactions follow the damaged part`,
    suggestion:
      'restore the latest backup: muster admin restore BACKUP; or discard these transactions: muster up --accept-loss',
  });
}

/**
 * Returns the number of committed transactions that SQLite would drop because they follow a corrupt
 * frame. An incomplete last transaction does not count, because a power failure interrupted it
 * before it was acknowledged. Each transaction is synced before the next begins, so a transaction
 * that is followed by more frames was once complete.
 */
export function transactionsAfterCorruption(database: string): number {
  let file: number;
  try {
    file = openSync(`${database}-wal`, 'r');
  } catch {
    return 0;
  }
  try {
    const before = fstatSync(file).mtimeMs;
    const lost = countLost(file);
    // If the log changed while it was read, another process has the database open. Report no loss;
    // opening the database then fails with an error that names that process.
    return fstatSync(file).mtimeMs === before ? lost : 0;
  } finally {
    closeSync(file);
  }
}

function countLost(file: number): number {
  const header = new DataView(new ArrayBuffer(headerBytes));
  if (readSync(file, header, 0, headerBytes, 0) < headerBytes) return 0;
  const isLittleEndian = (header.getUint32(0) & 1) === 0;
  const sizeBytes = header.getUint32(8);
  // If the header's page size is corrupt, assume SQLite's default.
  const pageBytes = sizeBytes >= 512 && sizeBytes <= 65_536 ? sizeBytes : 4096;
  const frame = new DataView(new ArrayBuffer(frameHeaderBytes + pageBytes));
  const read = (index: number) =>
    readSync(file, frame, 0, frame.byteLength, headerBytes + index * frame.byteLength) ===
    frame.byteLength;

  let sum = checksum(header, 0, 24, isLittleEndian, [0, 0]);
  let isIntact = (header.getUint32(0) & ~1) === magic && matchesChecksum(header, 24, sum);
  if (!read(0)) return 0;
  const salts = (isIntact ? header : frame).getBigUint64(isIntact ? 16 : 8);
  let commits = 0;
  let lost = 0;
  for (let index = 0; read(index); index++) {
    // Frames left over from before the log restarted have different salts.
    const isCurrent = frame.getBigUint64(8) === salts;
    if (isIntact) {
      sum = checksum(frame, 0, 8, isLittleEndian, sum);
      sum = checksum(frame, frameHeaderBytes, pageBytes, isLittleEndian, sum);
      isIntact = isCurrent && matchesChecksum(frame, 16, sum);
      if (isIntact) continue;
    }
    if (!isCurrent) continue;
    // A frame follows the commits counted so far, so they were durable.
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
  isLittleEndian: boolean,
  [one, two]: Sum,
): Sum {
  for (let at = offset; at < offset + bytes; at += 8) {
    one = (one + data.getUint32(at, isLittleEndian) + two) >>> 0;
    two = (two + data.getUint32(at + 4, isLittleEndian) + one) >>> 0;
  }
  return [one, two];
}

function matchesChecksum(data: DataView, offset: number, [one, two]: Sum): boolean {
  return data.getUint32(offset) === one && data.getUint32(offset + 4) === two;
}
