/** Tests backup and restore against a real file system and SQLite store. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { ensureLocalBuildKey, localBuildPublicKey } from '../../../cluster/install/signing-keys.ts';
import { openIdentity } from '../../../cluster/membership/identity/identity-directory.ts';
import { readMachineIds } from '../../../cluster/membership/identity/read-machine-ids.ts';
import { restoreBackup } from '../../../daemon/commands.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { formatFileName } from '../../../lib/system/data-format.ts';
import { verifyBackup } from '../../../platform/store/sqlite/backup.ts';
import { insert, newTask } from '../../../platform/store/testing/records.ts';
import { storeAt, temporaryDirectory } from '../../../platform/store/testing/sqlite-store.ts';
import { assertNoInterruptedRestore, createBackup } from './backup.ts';

/** Backs up a controller that has one task. The returned `home` does not exist yet. */
async function setUp(context: TestContext, { settings = '', isFromHere = true } = {}) {
  const directory = temporaryDirectory(context);
  const [old, backup, home] = ['old', 'backup', 'new'].map((name) => join(directory, name));
  assert.ok(old && backup && home);
  const here = await readMachineIds(process.env);
  const elsewhere = Object.fromEntries(Object.keys(here).map((mark) => [mark, ['another']]));
  await openIdentity(old, isFromHere ? here : elsewhere);
  await writeFile(join(old, 'muster.toml'), settings.replace('DIRECTORY', directory));
  await writeFile(join(old, 'lending.json'), '{"is_on":false}');
  await ensureLocalBuildKey(old);
  const store = storeAt(context, join(old, 'store.sqlite'));
  await store.open();
  await store.commit([insert(newTask(1))]);
  await createBackup(old, store, backup, createSystemClock());
  return { directory, backup, home };
}

test('the local build key survives backup and restore', async (context) => {
  const { directory, backup, home } = await setUp(context);
  await restoreBackup(backup, home);
  const key = await localBuildPublicKey(home);
  assert.ok(key);
  assert.equal(key, await localBuildPublicKey(join(directory, 'old')));
});

test('restore recovers all controller state, including the lending rules', async (context) => {
  const startedAt = Date.now();
  const { backup, home } = await setUp(context);
  const { createdAt, isMoved } = await restoreBackup(backup, home);
  assert.ok(Date.parse(createdAt) >= startedAt && Date.parse(createdAt) <= Date.now());
  assert.equal(isMoved, false);
  const names = ['identity', 'lending.json', 'muster.toml', 'secrets', 'store.sqlite'];
  assert.deepEqual((await readdir(home)).toSorted(), names);
  assert.equal(verifyBackup(join(home, 'store.sqlite')).tasks, 1);
  await assert.rejects(restoreBackup(backup, home), { code: 'CONFLICT' });
});

test('a backup of another data format is refused before anything is copied', async (context) => {
  const { directory, home } = await setUp(context);
  const old = join(directory, 'old');
  await rm(join(old, 'identity', formatFileName));
  const store = storeAt(context, join(directory, 'other.sqlite'));
  await store.open();
  await createBackup(old, store, join(directory, 'outdated'), createSystemClock());
  await assert.rejects(
    restoreBackup(join(directory, 'outdated'), home),
    /backup is from an incompatible/,
  );
  assert.ok(!existsSync(home));
});

test('restore reports that the backup is from another machine', async (context) => {
  if (Object.keys(await readMachineIds(process.env)).length === 0) {
    return context.skip('this machine has no machine identifiers');
  }
  const { backup, home } = await setUp(context, { isFromHere: false });
  assert.equal((await restoreBackup(backup, home)).isMoved, true);
});

test('the store is restored to the configured path and never overwrites another store', async (context) => {
  const settings = 'store = "sqlite:DIRECTORY/elsewhere/x.db"';
  const { directory, backup, home } = await setUp(context, { settings });
  const path = join(directory, 'elsewhere', 'x.db');
  await mkdir(join(directory, 'elsewhere'));
  await writeFile(path, 'unrelated store');
  await assert.rejects(restoreBackup(backup, home), { code: 'CONFLICT', details: /x\.db/ });
  assert.equal(await readFile(path, 'utf8'), 'unrelated store');
  await rm(path);
  await restoreBackup(backup, home);
  assert.equal(verifyBackup(path).tasks, 1);
  assert.equal(existsSync(join(home, 'store.sqlite')), false);
});

test('a failed restore leaves no files and can be retried', async (context) => {
  const settings = 'store = "sqlite:DIRECTORY/file/below/x.db"';
  const { directory, backup, home } = await setUp(context, { settings });
  await writeFile(join(directory, 'file'), 'blocks the store directory');
  await assert.rejects(restoreBackup(backup, home), { code: 'INVALID_CONFIG' });
  assert.deepEqual(await readdir(home), []);
  await rm(join(directory, 'file'));
  await restoreBackup(backup, home);
});

test('an interrupted restore prevents startup until it is repeated', async (context) => {
  const { backup, home } = await setUp(context);
  await mkdir(join(home, 'restore.partial'), { recursive: true });
  await mkdir(join(home, 'identity'));
  await assert.rejects(assertNoInterruptedRestore(home), { suggestion: /muster admin restore/ });
  await restoreBackup(backup, home);
  await assertNoInterruptedRestore(home);
});
