/** Tests for reading `lending.json`. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { JsonLendingFile } from './rules-file.ts';

test('shared directories stored under the old field name are still read', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-lending-'));
  t.after(() => rm(home, { recursive: true }));
  const stored = JSON.stringify({ folders: ['/mnt/models'], admins: true }); // legacy name
  await writeFile(join(home, 'lending.json'), stored, { mode: 0o600 });
  const rules = await new JsonLendingFile(home).read();
  assert.deepEqual(rules, { directories: ['/mnt/models'], admins: true });
});
