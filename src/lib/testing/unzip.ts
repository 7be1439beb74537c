import assert from 'node:assert/strict';
import { crc32 } from 'node:zlib';

/** The files of a ZIP archive as text, by their names. Its directory has to agree with the rest. */
export function unzipped(archive: Buffer): Readonly<Record<string, string>> {
  const end = archive.length - 22;
  assert.equal(archive.readUInt32LE(end), 0x06054b50, 'it has an end');
  const files: Record<string, string> = {};
  let at = archive.readUInt32LE(end + 16);
  for (let count = archive.readUInt16LE(end + 10); count > 0; count--) {
    assert.equal(archive.readUInt32LE(at), 0x02014b50);
    const nameBytes = archive.readUInt16LE(at + 28);
    const header = archive.readUInt32LE(at + 42);
    assert.equal(archive.readUInt32LE(header), 0x04034b50);
    // Flags, method, time, checksum, sizes and the length of the name stand in both.
    assert.deepEqual(archive.subarray(header + 6, header + 28), archive.subarray(at + 8, at + 30));
    const start = header + 30 + nameBytes;
    const content = archive.subarray(start, start + archive.readUInt32LE(at + 20));
    assert.equal(archive.readUInt32LE(at + 16), crc32(content));
    const name = archive.toString('utf8', at + 46, at + 46 + nameBytes);
    assert.equal(archive.toString('utf8', header + 30, start), name);
    assert.ok(!(name in files), `${name} is there once`);
    files[name] = content.toString();
    at += 46 + nameBytes;
  }
  assert.equal(at, end);
  return files;
}
