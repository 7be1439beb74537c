/** A strict ZIP reader for tests. */
import assert from 'node:assert/strict';
import { crc32 } from 'node:zlib';

/**
 * Returns an archive's files as text, by name. Asserts that the central directory matches the
 * entries.
 */
export function unzipped(archive: Buffer): Readonly<Record<string, string>> {
  const end = archive.length - 22;
  assert.equal(archive.readUInt32LE(end), 0x06054b50, 'missing end of central directory record');
  const files: Record<string, string> = {};
  let offset = archive.readUInt32LE(end + 16);
  for (let count = archive.readUInt16LE(end + 10); count > 0; count--) {
    assert.equal(archive.readUInt32LE(offset), 0x02014b50);
    const nameBytes = archive.readUInt16LE(offset + 28);
    const header = archive.readUInt32LE(offset + 42);
    assert.equal(archive.readUInt32LE(header), 0x04034b50);
    // Both headers hold the flags, method, time, checksum, sizes and name length.
    assert.deepEqual(
      archive.subarray(header + 6, header + 28),
      archive.subarray(offset + 8, offset + 30),
    );
    const start = header + 30 + nameBytes;
    const content = archive.subarray(start, start + archive.readUInt32LE(offset + 20));
    assert.equal(archive.readUInt32LE(offset + 16), crc32(content));
    const name = archive.toString('utf8', offset + 46, offset + 46 + nameBytes);
    assert.equal(archive.toString('utf8', header + 30, start), name);
    assert.ok(!(name in files), `duplicate entry ${name}`);
    files[name] = content.toString();
    offset += 46 + nameBytes;
  }
  assert.equal(offset, end);
  return files;
}
