/** Tests which entries of a data directory the daemon's user gets. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { serviceUids } from '../../lib/system/service-users.ts';
import { divideDataDirectory } from './data-directory.ts';

const skip = process.getuid?.() !== 0 && 'needs root';

test('the daemon gets the worker’s files of an adopted node, and no others', {
  skip,
}, async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'divided-'));
  t.after(() => rm(home, { recursive: true }));
  const own = ['image-cache/layer', 'image-ids/id', 'share-mounts.json'];
  for (const name of [...own, 'notes']) {
    await mkdir(dirname(join(home, name)), { recursive: true });
    await writeFile(join(home, name), '');
  }
  await divideDataDirectory(home, join(home, 'store.sqlite'));
  for (const name of own)
    assert.equal((await stat(join(home, name))).uid, serviceUids.daemon, name);
  assert.equal((await stat(join(home, 'notes'))).uid, 0);
});
