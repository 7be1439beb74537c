import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { paddedBytes, parseTarHeader, tarBlockBytes, tarEnd, tarHeader } from './tar.ts';

const file = (name: string, sizeBytes = 0, mode = 0o644) => ({
  name: Buffer.from(name, 'latin1'),
  sizeBytes,
  mode,
});

test('any tar reads it, with names of any length and sizes of any size', () => {
  const long = `frames/${'x'.repeat(300)}`;
  const content = Buffer.alloc(paddedBytes(3));
  content.write('abc');
  const archive = [tarHeader(file('a b', 3, 0o755)), content, tarHeader(file(long)), tarEnd];
  const listed = execFileSync('tar', ['-tv'], { input: Buffer.concat(archive), encoding: 'utf8' });
  assert.match(listed, /^-rwxr-xr-x .* 3 .* a b\n-rw-r--r-- .* 0 .* frames\/x{300}\n$/);
});

test('a header is read as it was written', () => {
  for (const one of [file('caf\xe9', 12, 0o700), file('x'.repeat(100), 2 ** 40)]) {
    const { isLongName, ...read } = parseTarHeader(tarHeader(one)) ?? assert.fail('it has an end');
    assert.deepEqual([isLongName, { ...read, name: Buffer.from(read.name) }], [false, one]);
  }
  assert.equal(parseTarHeader(tarEnd.subarray(0, tarBlockBytes)), null);
  const long = tarHeader(file('x'.repeat(101))).subarray(0, tarBlockBytes);
  assert.equal(parseTarHeader(long)?.isLongName, true);
});

test('what is no header, or a link, is refused', () => {
  const block = tarHeader(file('a'));
  block[0] = 66;
  assert.throws(() => parseTarHeader(block), /damaged/);
  const link = execFileSync('sh', ['-c', 'cd $(mktemp -d) && ln -s /etc l && tar -c l']);
  assert.throws(() => parseTarHeader(link.subarray(0, tarBlockBytes)), /damaged/);
});
