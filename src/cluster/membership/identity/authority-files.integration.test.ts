/** Tests for storing CA files. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'node:test';
import {
  readAuthorityFiles,
  removeAuthorityFiles,
  writeAuthorityFiles,
} from './authority-files.ts';

test('CA files are private to the daemon user and can be removed', async () => {
  const home = await mkdtemp(join(tmpdir(), 'trust-ca-'));
  try {
    assert.deepEqual(await readAuthorityFiles(home), []);
    const first = { name: 'ca', keyPem: 'key', certificatePem: 'certificate' };
    const second = { name: 'ca-2', keyPem: 'key 2', certificatePem: 'certificate 2' };
    for (const files of [first, second]) await writeAuthorityFiles(home, files);
    assert.deepEqual(await readAuthorityFiles(home), [second, first]);
    assert.equal((await stat(join(home, 'ca'))).mode & 0o777, 0o700);
    assert.equal((await stat(join(home, 'ca', 'ca.key'))).mode & 0o777, 0o600);
    for (let times = 0; times < 2; times++) await removeAuthorityFiles(home, 'ca');
    assert.deepEqual(await readAuthorityFiles(home), [second]);
  } finally {
    await rm(home, { recursive: true, force: true });
  }
});
