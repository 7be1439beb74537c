/** Tests the diagnosis of missing or damaged controller state at startup. */
import assert from 'node:assert/strict';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { writeAuthorityFiles } from '../../cluster/membership/identity/authority-files.ts';
import { openIdentity } from '../../cluster/membership/identity/identity-directory.ts';
import { stateProblem } from '../../core/high-availability/backups/backup.ts';
import type { Write } from './ports.ts';
import { storeAt, temporaryDirectory } from './testing/sqlite-store.ts';

test('a controller that cannot start reports which part of its state is missing', async (context) => {
  const home = temporaryDirectory(context);
  await openIdentity(home, {});
  const path = join(home, 'store.sqlite');
  const problem = async (roles: readonly string[] | null = ['controller']) =>
    (await stateProblem(home, () => path, roles))?.message;

  assert.match((await problem()) ?? '', /lost its CA key/);
  await writeAuthorityFiles(home, { name: 'ca', keyPem: 'key', certificatePem: 'certificate' });
  assert.match((await problem()) ?? '', /lost its store/);

  const withStore = async (...writes: readonly Write[]) => {
    const store = storeAt(context, path);
    await store.open();
    await store.commit(writes);
    assert.equal(await problem(), undefined, 'the store is in use');
    await store.close();
  };
  await withStore();
  assert.match((await problem()) ?? '', /lost its cluster/);
  await withStore({ kind: 'document.put', collection: 'settings', id: 'cluster', body: {} });
  assert.equal(await problem(), undefined);
  await writeFile(path, 'damaged');
  assert.match((await problem()) ?? '', /lost its store/);

  assert.equal(await problem(null), undefined, 'an interrupted first start is not an error');
  await rm(join(home, 'identity'), { recursive: true });
  assert.match((await problem(null)) ?? '', /lost its identity/);
  await mkdir(join(home, 'restore.partial'));
  assert.match((await problem(null)) ?? '', /restore .* was interrupted/);
});
