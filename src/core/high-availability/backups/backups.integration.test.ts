/** Tests the schedule, the contents and the retention of automatic backups, with real files. */

import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { Encrypter, generateX25519Identity, identityToRecipient } from 'age-encryption';
import { until } from '../../../../tests/support/until.ts';
import { openSecretBox } from '../../../apps/secrets/secret-box.ts';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { restoreArchive } from '../../../daemon/commands.ts';
import { linkProtocol } from '../../../daemon/link-messages.ts';
import type { CollectionName } from '../../../domain/cluster/collection-names.ts';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { tarEnd, tarHeader } from '../../../lib/tar.ts';
import { loadConfig } from '../../../platform/config/model/config.ts';
import { Links } from '../../../platform/link/controller/links.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { createSqliteStore } from '../../../platform/store/sqlite/store.ts';
import { temporaryDirectory } from '../../../platform/store/testing/sqlite-store.ts';
import { ArchiveDirectory } from './archive-directory.ts';
import { writeArchive } from './archive-file.ts';
import { openStaging } from './archiver.ts';
import { Backups } from './controller.ts';
import { archiveName, surplusArchives } from './model/archives.ts';
import type { Archiver } from './ports.ts';

const minuteMs = 60_000;
const intervalMs = 15 * minuteMs;
const cluster = { id: 'ab'.repeat(16), name: 'home', domain: 'x', createdAt: 0, caFingerprint: '' };

/** Starts the backups of a controller with two input files, of which only the smaller one fits. */
async function setUp(context: TestContext) {
  const root = temporaryDirectory(context);
  const home = join(root, 'home');
  const path = join(root, 'backups');
  for (const directory of [home, path]) await mkdir(directory);
  await writeFile(join(home, 'muster.toml'), 'name = "old"\n');
  const blobs: string[] = [];
  for (const content of [randomBytes(300_000), randomBytes(200_000)]) {
    const sha256 = createHash('sha256').update(content).digest('hex');
    await mkdir(join(home, 'blobs', sha256.slice(0, 2)), { recursive: true });
    await writeFile(join(home, 'blobs', sha256.slice(0, 2), sha256), content);
    blobs.push(sha256);
  }
  const store = createSqliteStore({ path: join(home, 'store.sqlite') });
  await store.open();
  const clock = new ManualClock();
  // The real archiver does this in the backup helper, which the end-to-end tests cover.
  const archiver: Archiver = {
    createRecoveryKey: generateX25519Identity,
    onCommit: (listener) => store.onCommit(listener),
    async create({ name, recoveryKey }) {
      const staging = await openStaging(home);
      const storeCopy = join(staging.path, 'copy');
      const target = join(staging.path, name);
      await store.backup(storeCopy);
      const job = { home, storeCopy, target, recoveryKey, blobs, createdAt: clock.wallNow() };
      const written = await writeArchive({ ...job, filesBytesMax: 400_000 });
      const archive = { name, size_bytes: written.sizeBytes, sha256: written.sha256 };
      return { ...staging, ...written, archive, open: () => createReadStream(target) };
    },
  };
  const config = loadConfig({ flags: {}, env: {}, file: null });
  const directory = new ArchiveDirectory({ path, clusterId: cluster.id, config, isCreated: false });
  const ignore = () => {};
  let caFingerprint = 'first';
  const backups = new Backups({
    store,
    clock,
    cluster,
    archiver,
    log: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    backupSettings: { isEnabled: true, intervalMs, node: null, directory },
    secretBox: await openSecretBox(join(home, 'secrets')),
    links: new Links({ protocol: linkProtocol, clock, boot: 'ab', peerOf: () => undefined }),
    managedWorkers: () => [],
    neededFiles: () => new Set(blobs),
    caFingerprint: () => caFingerprint,
  });
  await backups.start();
  context.after(() => backups.stop().then(() => store.close()));
  return {
    root,
    path,
    blobs,
    backups,
    change: (collection: CollectionName, flags: { isBookkeeping?: true } = {}) =>
      store.commit([{ kind: 'document.put', collection, id: 'x', body: {}, ...flags }]),
    rotateCa() {
      caFingerprint += '+';
      backups.onCaChanged();
    },
    /** Advances the clock, waits for the backup loop, and returns the newest backup's name. */
    async after(ms: number) {
      clock.advance(ms);
      await until('the loop is waiting', () => !backups.view().is_running && clock.timerCount > 0);
      return backups.view().newest?.name;
    },
  };
}

test('a backup is created after startup and after each relevant change, and is otherwise skipped', async (context) => {
  const { after, change } = await setUp(context);
  assert.equal(await after(0), undefined);
  const first = await after(minuteMs);
  assert.ok(first);
  for (const bookkeeping of ['image-lookups', 'retention', 'sessions', 'usage'] as const) {
    await change(bookkeeping);
    assert.equal(await after(intervalMs), first, `after a change of ${bookkeeping}`);
  }
  await change('volume_replications', { isBookkeeping: true });
  assert.equal(await after(intervalMs), first);
  await change('services');
  assert.equal(await after(minuteMs), first);
  const second = await after(intervalMs);
  assert.notEqual(second, first);
  await change('secrets');
  assert.notEqual(await after(minuteMs), second);
});

test('a deleted backup is replaced, and one that cannot be replaced becomes stale', async (context) => {
  const { after, backups, path } = await setUp(context);
  const first = (await after(minuteMs)) ?? '';
  await rm(join(path, first));
  assert.notEqual(await after(intervalMs), first);
  await rm(path, { recursive: true });
  await after(3 * intervalMs);
  assert.match(backups.view().summary, /is stale .*does not exist/);
  await mkdir(path);
  await after(minuteMs);
  assert.equal(backups.view().state, 'ok');
});

test('a CA rotation makes the backup stale, and is followed by a new one at once', async (context) => {
  const { after, backups, path, rotateCa } = await setUp(context);
  const first = await after(minuteMs);
  rotateCa();
  assert.match(backups.view().summary, /is stale .*before a CA rotation/);
  assert.notEqual(await after(1), first);
  assert.equal(backups.view().state, 'ok');

  await rm(path, { recursive: true });
  rotateCa();
  await after(1);
  assert.match(backups.view().summary, /before a CA rotation; .*does not exist/);
  await mkdir(path);
  await after(2000);
  assert.equal(backups.view().state, 'ok');
});

test('the number and the total size of the backups are bounded', async (context) => {
  const { after, change, path } = await setUp(context);
  await writeFile(join(path, 'unrelated.age'), '');
  for (let count = 0; count <= clusterLimits.backupsKeptMax; count++) {
    await change('services');
    await after(intervalMs);
  }
  assert.equal((await readdir(path)).length, clusterLimits.backupsKeptMax + 1);
  const older = [2, 1].map((ms) => ({ name: archiveName(cluster.id, ms), size_bytes: 40 }));
  assert.deepEqual(surplusArchives(older, 40, 100), older.slice(1));
});

test('a restore recovers the inputs that fitted in the backup, and does not apply the old settings', async (context) => {
  const { after, backups, path, root, blobs } = await setUp(context);
  const archive = join(path, (await after(minuteMs)) ?? '');
  assert.equal(backups.view().newest?.omitted_files, 1);
  const home = join(root, 'new');
  const { files } = await restoreArchive(archive, await backups.recoveryKey(), home);
  assert.deepEqual(
    blobs.map((sha256) => files.some((file) => file.endsWith(sha256))),
    [false, true],
  );
  const names = ['blobs', 'former-settings', 'identity', 'secrets', 'store.sqlite'];
  assert.deepEqual((await readdir(home)).toSorted(), names);
});

test('a wrong key, a damaged archive and a forged entry restore nothing', async (context) => {
  const { after, backups, path, root } = await setUp(context);
  const archive = join(path, (await after(minuteMs)) ?? '');
  const key = await backups.recoveryKey();
  const content = await readFile(archive);
  const home = join(root, 'new');
  const rotated = await backups.rotateKey(commitWith());
  await assert.rejects(restoreArchive(archive, rotated, home), { code: 'UNAUTHENTICATED' });
  await assert.rejects(restoreArchive(archive, key.slice(0, -1), home), /incomplete or mistyped/);

  const encrypter = new Encrypter();
  encrypter.addRecipient(await identityToRecipient(key));
  const forged = ['muster.toml', '../escaped', 'ca/../../../escaped'].map((name) => {
    const header = tarHeader({ name: Buffer.from(name), sizeBytes: 0, mode: 0o600 });
    return encrypter.encrypt(gzipSync(Buffer.concat([header, tarEnd])));
  });
  for (const bytes of await Promise.all(forged)) {
    await writeFile(archive, bytes);
    await assert.rejects(restoreArchive(archive, key, home), { details: /unexpected entry/ });
  }
  for (const bytes of [content.subarray(0, -1), content.subarray(0, 70_000), Buffer.from('text')]) {
    await writeFile(archive, bytes);
    await assert.rejects(restoreArchive(archive, key, home), /incomplete or corrupt/);
  }
  assert.deepEqual(await readdir(home), []);
  assert.ok(!existsSync(join(root, 'escaped')));
});
