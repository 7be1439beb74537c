/** Tests the tar reader with archives that GNU tar creates. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { readTar, type TarEntry } from './tar-reader.ts';

const long = 'a'.repeat(180);
const script = `cd $(mktemp -d) && mkdir -p d/${long} && printf abc >d/${long}/${long} && ln -s ../${long}/${long} d/l &&
  ln d/${long}/${long} d/other && exec tar -c --sort=name --mtime=@7 --format=$1 d`;

/** Returns the entries with their content, reading the archive in chunks of the given size. */
async function read(archive: Uint8Array, chunkBytes: number, requiresEnd = false) {
  const chunks = Array.from({ length: Math.ceil(archive.length / chunkBytes) }, (_, index) =>
    archive.subarray(index * chunkBytes, (index + 1) * chunkBytes),
  );
  const found: (TarEntry & { content: string })[] = [];
  for await (const part of readTar(chunks, { requiresEnd })) {
    if (!(part instanceof Uint8Array)) found.push({ ...part, content: '' });
    else (found.at(-1) ?? assert.fail()).content += Buffer.from(part).toString('latin1');
  }
  return found;
}

const pack = (commands: string, format = 'gnu') =>
  execFileSync('sh', ['-c', `cd $(mktemp -d) && ${commands} && tar -c --format=${format} *`], {
    maxBuffer: 16 << 20,
  });

for (const format of ['gnu', 'pax', 'posix']) {
  test(`reads names, links and content from a ${format} archive`, async () => {
    const archive = execFileSync('sh', ['-c', script, 'sh', format]);
    for (const chunkBytes of [1, 511, 1 << 20]) {
      const all = await read(archive, chunkBytes);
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

test('truncated, damaged and sparse archives are rejected', async () => {
  const archive = execFileSync('sh', ['-c', script, 'sh', 'pax']);
  for (const length of [100, 512 + 10, 2000]) {
    await assert.rejects(read(archive.subarray(0, length), 512), /truncated/);
  }
  const damaged = Buffer.from(archive);
  damaged[0] = 1;
  await assert.rejects(read(damaged, 512), /damaged/);
  const holes = 'cd $(mktemp -d) && truncate -s 1M a && echo b >>a && tar -cS --format=$1 a';
  for (const format of ['gnu', 'pax']) {
    await assert.rejects(read(execFileSync('sh', ['-c', holes, 'sh', format]), 512), /holes/);
  }
});

test('names keep their bytes, whether or not they are UTF-8', async () => {
  for (const format of ['gnu', 'pax']) {
    const commands = `ln -s $(printf '${long}\\377') $(printf 'a${long}\\351') && touch $(printf 'b\\303\\251')`;
    const entries = await read(pack(commands, format), 700);
    assert.deepEqual(
      entries.map(({ name, link }) => [name, link]),
      [
        [`a${long}\xe9`, `${long}\xff`],
        ['b\xc3\xa9', ''],
      ],
    );
  }
});

test('data after the end of the archive is ignored', async () => {
  const archive = pack('head -c 3000000 /dev/zero >a');
  for (const trailer of [pack('touch b'), Buffer.alloc(3 << 20, 'x'), Buffer.from('x')]) {
    const entries = await read(Buffer.concat([archive, trailer]), 1 << 20, true);
    assert.deepEqual(
      entries.map(({ name, content }) => [name, content.length]),
      [['a', 3_000_000]],
    );
  }
});

test('the last padding and the end-of-archive block are optional unless required', async () => {
  const archive = pack('printf abc >a');
  for (const length of [515, 1024]) {
    assert.equal((await read(archive.subarray(0, length), 512))[0]?.content, 'abc');
    await assert.rejects(read(archive.subarray(0, length), 512, true), /truncated/);
  }
  await assert.rejects(read(archive.subarray(0, 514), 512), /truncated/);
});

test('an error from the source reaches the caller unchanged', async () => {
  const archive = pack('printf abc >a');
  for (const length of [0, 514, 1024, archive.length]) {
    function* source() {
      yield archive.subarray(0, length);
      throw new Error('digest mismatch');
    }
    await assert.rejects(Array.fromAsync(readTar(source())), /digest mismatch/);
  }
});
