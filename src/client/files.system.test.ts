/** Tests saving output files on a full disk. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { createSmallDisk, smallDiskSkipReason } from '../../tests/support/small-disk.ts';
import { saveOutput } from './files.ts';

test('a disk-full error names the destination directory', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(1);
  t.after(disk.remove);
  const bytes = Buffer.alloc(2 << 20);
  const open = async () => Readable.from([bytes]);
  const file = { path: 'a', sha256: hash('sha256', bytes), size_bytes: bytes.length };
  await assert.rejects(saveOutput(open, file, disk.directory), {
    code: 'STORAGE_FULL',
    suggestion: `free some space on the disk that holds ${disk.directory}`,
  });
});
