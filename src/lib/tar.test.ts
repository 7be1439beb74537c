/** Tests the tar header writer against GNU tar and `readTar`. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { paddedBytes, tarEnd, tarHeader } from './tar.ts';
import { readTar } from './tar-reader.ts';

const file = (name: string, sizeBytes = 0, mode = 0o644) => ({
  name: Buffer.from(name, 'latin1'),
  sizeBytes,
  mode,
});

test('GNU tar lists the names, modes and sizes in a written archive, including long names', () => {
  const long = `frames/${'x'.repeat(300)}`;
  const content = Buffer.alloc(paddedBytes(3));
  content.write('abc');
  const archive = [tarHeader(file('a b', 3, 0o755)), content, tarHeader(file(long)), tarEnd];
  const listed = execFileSync('tar', ['-tv'], { input: Buffer.concat(archive), encoding: 'utf8' });
  assert.match(listed, /^-rwxr-xr-x .* 3 .* a b\n-rw-r--r-- .* 0 .* frames\/x{300}\n$/);
});

test('a header round-trips through the reader', async () => {
  for (const written of [file('caf\xe9', 12, 0o700), file('\xe9'.repeat(101), 2 ** 40)]) {
    const parts = readTar([tarHeader(written)]);
    const { value } = await parts.next();
    await parts.return();
    assert.ok(value && !(value instanceof Uint8Array));
    assert.deepEqual(file(value.name, value.sizeBytes, value.mode), written);
  }
});
