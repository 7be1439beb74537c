import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { type TarEntry, TarReader } from './tar-reader.ts';

const long = 'a'.repeat(180);
const script = `cd $(mktemp -d) && mkdir -p d/${long} && printf abc >d/${long}/${long} && ln -s ../${long}/${long} d/l &&
  ln d/${long}/${long} d/other && exec tar -c --sort=name --mtime=@7 --format=$1 d`;

/** Entries with their content, whatever pieces the archive comes in. */
function read(archive: Uint8Array, pieceBytes: number): (TarEntry & { content: string })[] {
  const reader = new TarReader();
  const found: (TarEntry & { content: string })[] = [];
  for (let at = 0; at < archive.length; at += pieceBytes) {
    for (const part of reader.push(archive.subarray(at, at + pieceBytes))) {
      if (!(part instanceof Uint8Array)) found.push({ ...part, content: '' });
      else (found.at(-1) ?? assert.fail()).content += Buffer.from(part).toString('latin1');
    }
  }
  reader.end();
  return found;
}

for (const format of ['gnu', 'pax', 'posix']) {
  test(`names, links and content of an archive in the format ${format}`, () => {
    const archive = execFileSync('sh', ['-c', script, 'sh', format]);
    for (const pieceBytes of [1, 511, 1 << 20]) {
      const all = read(archive, pieceBytes);
      const file = `d/${long}/${long}`;
      assert.deepEqual(
        all.map(({ name, type, link, content }) => [name, type, link, content]),
        [
          ['d/', '5', '', ''],
          [`d/${long}/`, '5', '', ''],
          [file, '0', '', 'abc'],
          ['d/l', '2', `../${long}/${long}`, ''],
          ['d/other', '1', file, ''],
        ],
      );
      const { offsetBytes, changedAt } = all[2] ?? assert.fail();
      assert.equal(archive.toString('latin1', offsetBytes, offsetBytes + 3), 'abc');
      assert.equal(changedAt, 7);
    }
  });
}

test('what is cut off, damaged or has holes is refused', () => {
  const archive = execFileSync('sh', ['-c', script, 'sh', 'pax']);
  for (const length of [100, 512 + 10, 2000]) {
    assert.throws(() => read(archive.subarray(0, length), 512), /cut off/);
  }
  const damaged = Buffer.from(archive);
  damaged[0] = 1;
  assert.throws(() => read(damaged, 512), /damaged/);
  const holes = 'cd $(mktemp -d) && truncate -s 1M a && echo b >>a && tar -cS --format=$1 a';
  for (const format of ['gnu', 'pax']) {
    assert.throws(() => read(execFileSync('sh', ['-c', holes, 'sh', format]), 512), /holes/);
  }
});
