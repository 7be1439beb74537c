/** Tests backups, restores and moves through the CLI, with a real controller and a scripted node. */

import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { runCliToCompletion } from '../../../cli/testing.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import {
  encodeFrame,
  missingRepository,
  type VolumeJob,
} from '../../../execution/volumes/model/jobs.ts';
import { type ErrorReason, MusterError } from '../../../lib/errors.ts';
import { SkippingClock } from '../../../lib/testing/skipping-clock.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { withWrittenVolume } from '../../services/model/data-volume.ts';
import { untracked } from '../../volumes/controller/operations.ts';
import type { SnapshotView } from '../api.ts';
import { type ResticSnapshots, setsOf } from '../model/backup-format.ts';
import { type RestoreFields, restoreCommand } from '../model/restore-text.ts';
import { repositoryDisk, storageNode } from '../testing.ts';

const clock = new SkippingClock();
/** The image to which every tag points. */
let digest = 'a';
const { cluster, client } = await startCluster({
  clock,
  imageByDigest: async (name) => (name ? `${name}@sha256:${digest.repeat(64)}` : null),
});
const node = await storageNode(cluster, 'nas');
const { backups } = cluster.modules.applicationBackups;
const { operations } = cluster.modules.volumeTransfers;
const key = await cluster.key('admin');
afterEach(() => {
  node.intercept = () => undefined;
  node.facts.clear();
});

/**
 * A replica without ports is ready after two seconds, which these tests would wait for dozens of times. The
 * clock does not skip on its own, because some tests act on a version that is not ready yet.
 */
function skipReadiness(): void {
  const startTimes = cluster.services.all
    .flatMap(({ id }) => cluster.queue.dispatcher.tasksInGroup(id))
    .map(({ record }) => record.startedAt ?? 0);
  clock.skip(Math.max(0, Math.max(...startTimes) + 2000 - clock.wallNow()));
}

const post = (path: string, json: object = {}) =>
  client.call('POST', `/api/v1/${path}`, { key, json });
await post('secrets', { name: 'RESTIC_PASSWORD', value: 'pw' });

async function muster(line: string, status = 0): Promise<string> {
  const earlierJobs = node.jobs.length;
  // After a restore has copied its data, the command waits until the services are ready again.
  const hasRestored = () => node.jobs.slice(earlierJobs).some(({ action }) => action === 'restore');
  const skipping = setInterval(() => hasRestored() && skipReadiness(), 20);
  const { code, stdout, stderr } = await runCliToCompletion(line.split(' '), {
    home: cluster.home,
  }).finally(() => clearInterval(skipping));
  assert.equal(code, status, `${line}: ${stderr}`);
  return stdout + stderr;
}

async function deploy(name: string, flags = '--cpus 0.1 --memory 16m'): Promise<void> {
  await muster(`deploy ${name} --detach ${flags} --volume ${name}-data:/data -- db`);
  await until('the volume exists', () => cluster.modules.volumes.volumes.findUsed(`${name}-data`));
}

const commandOf = (undo: RestoreFields | null | undefined) =>
  restoreCommand(undo ?? assert.fail('there is no undo')).replace('muster ', '');

const noPeriods = '--keep-daily 0 --keep-weekly 0 --keep-monthly 0';
const snapshotsIn = (location: string) =>
  setsOf(node.repositories.get(location) ?? []).map(({ id }) => id);
const recordsOf = (name: string) => backups.all.filter((it) => it.name === name);

function failBackupsTo(location: string): void {
  node.intercept = (job) => {
    if (job.action === 'backup' && job.repository.location === location)
      throw new MusterError('CONFLICT', 'the disk has failed');
  };
}

test('a flag changes only its own setting, however the repository is spelled', async () => {
  await deploy('flags');
  await muster(
    'backup flags --to /flags --keep-last 365 --schedule @yearly --time-zone Asia/Tokyo --pre-command dump --live /data',
  );
  const settings = () =>
    recordsOf('flags').map((it) => [
      it.retention.keep_last,
      it.schedule,
      it.preCommand?.command,
      it.live.map(({ word }) => word),
    ]);
  for (const to of ['', ' --to /flags', ' --to nas://flags/']) {
    await muster(`backup flags --schedule @monthly${to}`);
    assert.deepEqual(settings(), [
      [365, { cron: '@monthly', zone: 'Asia/Tokyo' }, 'dump', ['/data']],
    ]);
  }
  await muster('backup flags --no-schedule --no-pre-command --no-live');
  assert.deepEqual(settings(), [[365, undefined, undefined, []]]);
});

test('each repository has its own schedule, state and snapshots', async () => {
  await deploy('two');
  await muster('backup two --to /local --schedule @monthly');
  await muster('backup two --to /remote --schedule @yearly');
  await muster('backup two --to /usb');
  assert.match(await muster('volumes show two-data'), /nas:.usb/);
  const data = backups.subjects.dataOf(recordsOf('two')[0] ?? assert.fail());
  const afterLossOf = (nodeId = '') => backups.newestElsewhere('two', data, nodeId)?.to;
  assert.equal(afterLossOf('another'), 'nas:/usb');
  assert.equal(afterLossOf(recordsOf('two')[0]?.repository.nodeId), undefined);
  assert.match(await muster('backup two --keep-last 50', 2), /one of: nas:.local, nas:.remote/);
  failBackupsTo('/local');
  assert.match(await muster('backup two', 1), /nas:.local: the disk has failed/);
  assert.deepEqual(
    ['/local', '/remote', '/usb'].map((it) => snapshotsIn(it).length),
    [1, 2, 1],
  );
  assert.equal(await muster('snapshots two -q'), `${snapshotsIn('/remote').join('\n')}\n`);
  const elsewhere = await post('applications/two/restore/plan', {
    snapshot: snapshotsIn('/usb')[0],
  });
  assert.equal(elsewhere.status, 200, elsewhere.text);
  await muster('backup two --off --to /usb');
  assert.deepEqual(
    backups.statuses.flatMap(({ name, state }) => (name.startsWith('two ') ? state : [])),
    ['failed', 'ok'],
  );
  assert.deepEqual(
    recordsOf('two').map(({ schedule }) => schedule?.cron),
    ['@monthly', '@yearly'],
  );
  // Otherwise the retry of the failed schedule would run during a later test.
  await muster('backup two --to /usb');
  assert.doesNotMatch(await muster('backup two --off --to /local'), /last schedule/);
  assert.match(
    await muster('backup two --off --to /remote'),
    /last schedule of two.*nas:.usb\s+--schedule\s+@yearly/s,
  );
  await muster('backup two --off');
});

test('a shorter retention deletes nothing until it is confirmed, also after --off', async () => {
  await deploy('old');
  for (let count = 0; count < 4; count++) await muster(`backup old --to /old ${noPeriods}`);
  assert.match(await muster('backup old --keep-last 3', 2), /delete 2 of the 4 snapshots.*--yes/s);
  assert.match(
    (await post('applications/old/backup-settings', { to: '/old', keep_last: 3 })).text,
    /unconfirmed_loss/,
  );
  assert.equal(recordsOf('old')[0]?.retention.keep_last, 7);
  await muster('backup old --keep-last 3 --yes');
  assert.equal(snapshotsIn('/old').length, 3);

  await muster('backup old --off');
  await muster(`backup old --to /old --keep-last 1 ${noPeriods}`);
  assert.match(await muster('backup -o json'), /3 snapshots exceed the retention/);
  assert.equal(snapshotsIn('/old').length, 4);
  await muster('backup old --keep-last 1 --yes');
  assert.equal(snapshotsIn('/old').length, 1);

  const foreign = node.repositories.get('/old')?.map((it) => ({ ...it, hostname: 'other' }));
  node.repositories.set('/old', foreign ?? []);
  await muster('backup old --accept-loss');
  assert.equal(snapshotsIn('/old').length, 2, 'the snapshots of another cluster stay');
});

test('accepting a shorter retention does not accept a lost snapshot', async () => {
  await deploy('gone');
  for (let count = 0; count < 4; count++) await muster(`backup gone --to /gone ${noPeriods}`);
  node.repositories.set('/gone', node.repositories.get('/gone')?.slice(0, -1) ?? []);
  await muster('backup gone');
  await muster('backup gone --keep-last 1', 2);
  await muster('backup gone --keep-last 1 --yes');
  assert.equal(statusOf('gone').state, 'degraded');
  await muster('backup gone --accept-loss');
  assert.equal(statusOf('gone').state, 'ok');
});

test('the pre-backup command survives a redeployment, and fails the backup if it cannot run', async () => {
  await deploy('db');
  await muster('backup db-data --to /db --pre-command pg_dump');
  await muster('services stop db');
  assert.match(await muster('backup db-data'), /did not run, because all services/);
  await muster('deploy writer --detach --cpus 0.1 --memory 16m --volume db-data:/data -- db');
  assert.match(await muster('backup db-data', 1), /cannot run, because db is stopped/);
  await muster('services remove writer --yes');
  await muster('services remove db --yes');
  assert.match(await muster('backup db-data', 1), /cannot run, because db was removed/);
  await deploy('db');
  await muster('backup db-data');
  const dumps = node.jobs.filter((it) => it.action === 'exec' && it.command === 'pg_dump');
  assert.deepEqual([dumps.length, snapshotsIn('/db').length], [2, 3]);
});

test('the secret of a backup cannot be removed, and is replaced only with confirmation', async () => {
  await deploy('vault');
  const set = (value: string, more = {}) => post('secrets', { name: 'VAULT', value, ...more });
  await set('first');
  await muster('backup vault --to /vault --password-secret VAULT');
  await muster('services remove vault --yes');
  assert.match(await muster('secrets remove VAULT', 1), /muster backup vault --off/);
  assert.deepEqual((await set('first')).json.data['used_by'], ['backup of vault']);
  assert.match((await set('second')).text, /unconfirmed_loss/);
  assert.equal((await set('second', { accept_loss: true })).status, 200);
  await muster('backup vault --off');
  await muster('secrets remove VAULT');
});

test('saved settings lose the rights that their author has lost', async () => {
  await deploy('rights');
  await post('users', { name: 'ann', role: 'admin', password: 'correct horse battery' });
  const login: string = (await post('logins', { user: 'ann' })).json.data['key'];
  const asAnn = async (path: string, json: object) => {
    const { status, text } = await client.call('POST', `/api/v1/${path}`, { key: login, json });
    assert.equal(status, 200, text);
  };
  await asAnn('secrets', { name: 'ANN', value: 'pw' });
  const own = { password_secret: 'ANN' };
  const cases = [
    [{ to: 'nas', ...own }, /no longer back up rights-data/],
    [{ to: '/rights', ...own }, /no longer use .rights/],
    [{ to: 's3:host/b', ...own, s3_key_id_secret: 'ANN', s3_key_secret: 'ANN' }, /host network/],
  ] as const;
  for (const [settings] of cases) await asAnn('applications/rights-data/backup-settings', settings);
  await muster('backup rights-data');
  await muster('users role ann submitter');
  for (const [{ to }, refusal] of cases)
    assert.match(await muster(`backup rights-data --to ${to}`, 1), refusal);
  assert.match(await muster('snapshots rights-data --from s3:host/b', 7), /host network/);
});

/** Lets the transfer of each backup report some progress, and then never end. */
function stallBackups(): void {
  node.intercept = (job, frames) => {
    if (job.action !== 'backup') return undefined;
    frames.write(encodeFrame('progress', JSON.stringify({ bytes: 1024, total_bytes: 4096 })));
    return new Promise(() => {});
  };
}

const untilStalled = (name: string) =>
  until('the transfer has stalled', () =>
    operations.running.some((it) => it.name === name && it.progress?.bytes),
  );

test('a stalled backup is visible, and its cancellation starts the services again', async () => {
  await deploy('slow');
  stallBackups();
  const waiting = muster('backup slow --to /slow --stop', 1);
  await untilStalled('slow');
  assert.match(
    await muster('why slow'),
    /stopped for the backup of slow: saving to nas:.slow, 1 KiB of 4 KiB.*volumes cancel/s,
  );
  assert.match(await muster('volumes operations'), /slow +backup +running/);
  assert.match(await muster('volumes show slow-data'), /operation.state\W+running/i);
  const colleague = { key: await cluster.key('submitter'), json: {} };
  assert.equal(
    (await client.call('POST', '/api/v1/data-operations/slow/cancel', colleague)).status,
    403,
  );
  await muster('volumes cancel slow');
  assert.match(await waiting, /the backup of slow was cancelled by/);
  assert.equal(recordsOf('slow')[0]?.error, undefined);
  await muster('wait slow');

  await post('applications/slow/backup');
  await untilStalled('slow');
  await muster('backup slow --off');
  assert.match(await muster('volumes wait slow', 1), /was cancelled/);
});

function projectOf(name: string, tag: number) {
  const project = {
    services: {
      db: { image: `db:${tag}`, volumes: ['data:/data'], healthcheck: { disable: true } },
    },
    volumes: { data: {} },
  };
  return { name, files: { 'compose.yaml': JSON.stringify(project) } };
}

const deployProject = (name: string, tag: number, more = {}) =>
  post('projects', { ...projectOf(name, tag), ...more });

/** Waits for the operation that a request has started, if any. */
async function outcomeOf(request: ReturnType<typeof post>) {
  const { status, text, json } = await request;
  assert.equal(status, 200, text);
  const id: string | undefined = json.data['operation_id'];
  return id === undefined ? undefined : await operations.wait(id, new AbortController().signal);
}

async function backedUpProject(name: string) {
  await outcomeOf(deployProject(name, 1));
  const service = () => cluster.services.find(`${name}-db`);
  await until('the first version works', () => {
    skipReadiness();
    return service()?.isProven;
  });
  await outcomeOf(
    post(`applications/${name}/backup-settings`, {
      to: `/${name}`,
      keep_last: 1,
      keep_daily: 0,
      keep_weekly: 0,
      keep_monthly: 0,
    }),
  );
  return service;
}

test('a snapshot precedes every change of an image, and no other change', async () => {
  const service = await backedUpProject('shop');
  const imagesAtSnapshots: unknown[] = [];
  node.intercept = ({ action }) =>
    action === 'snapshot' && imagesAtSnapshots.push(service()?.image?.slice(0, 13));
  const update = (json: object) => outcomeOf(post('services/shop-db/update', json));
  const first = await outcomeOf(deployProject('shop', 2));
  assert.deepEqual(first?.undo, { id: 'shop', snapshot: snapshotsIn('/shop')[0] });
  await outcomeOf(deployProject('shop', 2, { pull: true, force_recreate: true }));
  digest = 'b';
  await outcomeOf(deployProject('shop', 2, { pull: true }));
  digest = 'c';
  await update({ pull: true });
  await update({ change: { env: { LEVEL: '1' } } });
  assert.match(
    await muster('services update shop-db --image db:3 --detach'),
    /to undo this update/,
  );
  assert.deepEqual(imagesAtSnapshots, [
    'db:1@sha256:a',
    'db:2@sha256:a',
    'db:2@sha256:b',
    'db:2@sha256:c',
  ]);

  // These versions never become ready.
  for (let tag = 4; tag < 11; tag++) {
    const retry = await update({ change: { image: `db:${tag}`, health: { command: ['false'] } } });
    assert.equal(retry?.error, null);
  }
  for (let night = 0; night < 2; night++) await muster('backup shop');
  assert.deepEqual(first.undo, { id: 'shop', snapshot: snapshotsIn('/shop')[0] });
  const kept = Object.groupBy(
    setsOf(node.repositories.get('/shop') ?? []),
    (it) => it.before ?? 'regular',
  );
  assert.deepEqual([kept.repair?.length, kept.regular?.length], [5, 1]);
});

test('a failed snapshot stops an update unless it is skipped, but not a rollback', async () => {
  const service = await backedUpProject('blog');
  failBackupsTo('/blog');
  assert.match(
    (await outcomeOf(deployProject('blog', 2)))?.error ?? '',
    /the disk has failed.*--skip-backup/,
  );
  assert.equal(service()?.spec.image, 'db:1');
  await outcomeOf(deployProject('blog', 2, { skip_backup: true }));
  assert.equal(service()?.spec.image, 'db:2');
  assert.match(await muster('rollback blog-db'), /no snapshot was taken before the rollback/);
  assert.equal(service()?.spec.image, 'db:1');
});

test('the snapshot before an update goes to the next repository if one fails', async () => {
  for (const to of ['/blog', 'rest:http://host/blog']) await muster(`backup blog --to ${to}`);
  failBackupsTo('/blog');
  assert.equal((await outcomeOf(deployProject('blog', 3)))?.undo?.from, 'rest:http://host/blog');
});

test('a restore saves the version that it replaces, and a second one does not return to it', async () => {
  const service = await backedUpProject('mail');
  await outcomeOf(deployProject('mail', 2));
  for (const note of [/to undo this restore/, /was not used, because it precedes a repair/]) {
    assert.match(await muster('restore mail --yes'), note);
    assert.deepEqual([service()?.spec.image, snapshotsIn('/mail').length], ['db:1', 2]);
  }
});

test('a backup saves the version that runs, and the plan of its restore lists the images', async () => {
  const service = await backedUpProject('runs');
  const state = () => [service()?.spec.image, service()?.spec.env, service()?.spec.volumes?.length];
  const { spec } = service() ?? assert.fail();
  await muster('backup runs');
  assert.doesNotMatch(await muster('restore runs --yes'), /changes from/);
  assert.deepEqual(service()?.spec, spec);
  for (const change of [
    'rollback runs-db --yes',
    'services update runs-db --image db:3 --env LEVEL=1 --volume runs-more:/more --detach',
  ]) {
    await outcomeOf(deployProject('runs', 2));
    await muster(change);
    const ran = state();
    await muster('backup runs');
    await outcomeOf(deployProject('runs', 4, { allow: ['storage-change'] }));
    assert.match(await muster('restore runs --yes'), /runs-db changes from db:4@\S+ to db:[13]@/);
    assert.deepEqual(state(), ran, change);
  }
});

test('the plan of a restore names the variables and secrets that it reverts, but no value', async () => {
  const deployWith = (environment: object, content: string) => {
    const db = { image: 'db:1', environment, secrets: ['pw'], healthcheck: { disable: true } };
    const compose = { services: { db }, secrets: { pw: { file: 'pw.txt' } } };
    const files = { 'compose.yaml': JSON.stringify(compose), 'pw.txt': content };
    return outcomeOf(post('projects', { name: 'vars', files }));
  };
  await deployWith({ TITLE: 'hunter1', TZ: 'UTC' }, 'hunter2');
  await muster('backup vars --to /vars');
  await deployWith({ TITLE: 'hunter3', TZ: 'UTC', DEBUG: '1' }, 'hunter4');
  const plan = await muster('restore vars --yes');
  assert.match(
    plan,
    /In vars-db, the restore reverts the variables DEBUG, TITLE, and the secret vars_pw/,
  );
  assert.doesNotMatch(plan, /hunter/);
  assert.doesNotMatch(await muster('restore vars --yes'), /reverts/);
});

test('a restore does not bring back a service that was removed before the backup', async () => {
  const db = { image: 'db:1', healthcheck: { disable: true } };
  const services = { db: { ...db, depends_on: ['old'] }, old: db };
  await outcomeOf(
    post('projects', { name: 'less', files: { 'compose.yaml': JSON.stringify({ services }) } }),
  );
  await muster('services remove less-old --yes');
  assert.match(await muster('backup less --to /less --live ./photos', 2), /mounts no data/);
  await muster('backup less --to /less');
  await muster('restore less --yes');
  assert.equal(cluster.services.find('less-old'), undefined);
  await muster('projects remove less --yes');
});

test('operations name their undos, and offer only what still exists', async () => {
  const service = await backedUpProject('memo');
  const { id, undo } = (await outcomeOf(deployProject('memo', 2))) ?? assert.fail();
  await muster('backup memo');
  assert.match(await muster(`volumes wait ${id}`), /update of memo was deployed/);
  assert.deepEqual(operations.show(id).undo, undo);
  await muster(commandOf(undo));
  const first = operations.show('memo');
  assert.deepEqual([first.undoes, operations.show(id).undo], ['update', null]);
  assert.equal(cluster.services.historyOf(service() ?? assert.fail())[0]?.by, first.owner);
  assert.match(first.warnings.join(), /kept as the volume/);

  await muster('restore memo --undo');
  await node.worker.respond('volume_deleted', {});
  assert.doesNotMatch(operations.show(first.id).warnings.join(), /kept as the volume/);
  assert.match(await muster('volumes wait memo'), /undo of the restore of memo succeeded/);
  assert.deepEqual(operations.show('memo').undo, { id: 'memo', undo: true });
  const { volumes } = cluster.modules.volumes;
  const aside = volumes.find(lastJob('restore').volumes[0]?.aside ?? '') ?? assert.fail();
  await volumes.commit(volumes.stepsToPlace({ ...aside, nodeId: 'another' }, false));
  assert.equal(operations.show('memo').undo, null);
});

test('an update waits for a running backup, and does not overwrite a later change', async () => {
  const service = await backedUpProject('wiki');
  stallBackups();
  await post('applications/wiki/backup');
  await untilStalled('wiki');
  const pending = deployProject('wiki', 2);
  await pending;
  await outcomeOf(deployProject('wiki', 3, { skip_backup: true }));
  node.intercept = () => undefined;
  await post('data-operations/wiki/cancel');
  assert.match((await outcomeOf(pending))?.error ?? '', /the plan for wiki is out of date/);
  assert.equal(service()?.spec.image, 'db:3');
});

test('one request removes a project, and its volumes only on request', async () => {
  const { volumes } = cluster.modules.volumes;
  for (const withData of [false, true]) {
    await outcomeOf(deployProject('gone', 1));
    await until('the volume exists', () => volumes.findUsed('gone_data'));
    await client.call('DELETE', `/api/v1/projects/gone?volumes=${withData}`, { key });
    if (withData)
      assert.deepEqual(await node.worker.respond('volume_deleted', {}), { name: 'gone_data' });
    await muster('volumes wait gone');
    assert.deepEqual(
      [cluster.services.findProject('gone'), !volumes.find('gone_data')],
      [undefined, withData],
    );
  }
});

const lastJob = <Action extends VolumeJob['action']>(action: Action) =>
  node.jobs.findLast((it): it is Extract<VolumeJob, { action: Action }> => it.action === action) ??
  assert.fail(action);
const lastSave = () =>
  node.jobs.filter((it) => it.action === 'backup').findLast(({ data }) => data) ?? assert.fail();

function failAt(action: VolumeJob['action'], code?: ErrorReason['code']): void {
  node.intercept = (job) => {
    if (job.action === action)
      throw new MusterError('CONFLICT', 'restic failed', { reason: code && { code } });
  };
}

test('a part that outgrows its stage fails until the user chooses, and is read again once it is not live', async () => {
  await deploy('big');
  await muster('backup big --to /big');
  node.facts.set('big-data', { bytes: 2 ** 30 });
  assert.match(await muster('backup big', 1), /--stop.*safe for a database.*--live big-data/s);
  assert.deepEqual(operations.show('big').oversized, { to: 'nas:/big', data: ['big-data'] });
  const hasParent: boolean[] = [];
  for (const flags of [' --live big-data', '', ' --no-live --stop', '']) {
    await muster(`backup big${flags}`);
    hasParent.push(lastSave().parent !== undefined);
  }
  assert.deepEqual(hasParent, [true, true, false, true]);
});

test('neither a forged snapshot nor one that fails its check displaces another', async () => {
  await deploy('safe');
  await muster(`backup safe --to /safe --keep-last 2 ${noPeriods}`);
  assert.equal(lastJob('check').subset, '1/12');
  const [first = ''] = snapshotsIn('/safe');
  const real = node.repositories.get('/safe') ?? [];
  const forged = ['a', 'b'].flatMap((digit) =>
    real.map((it, at) => ({
      ...it,
      id: digit.repeat(63) + at,
      tags: (it.tags ?? []).map((tag) => tag.replace(/^set=.*/, `set=${digit.repeat(8)}`)),
    })),
  );
  node.repositories.set('/safe', [...real, ...forged]);
  failAt('check', 'repository_damaged');
  assert.match(await muster('backup safe', 1), /failed its check/);
  node.intercept = () => undefined;
  assert.match(
    await muster('restore safe --yes', 1),
    new RegExp(`no record that it has taken.*--yes\\s+--snapshot\\s+${first}.*newest`, 's'),
  );
  await muster('backup safe');
  assert.ok(snapshotsIn('/safe').includes(first));

  failBackupsTo('/safe');
  await muster('backup safe --keep-last 1 --yes', 1);
  assert.equal(snapshotsIn('/safe').length, 1, 'a full repository is pruned first');
});

const statusOf = (name: string) =>
  backups.statuses.find((it) => it.name.startsWith(`${name} `)) ?? assert.fail(name);

test('data that has shrunk raises the alert and stops the pruning, but no update', async () => {
  await backedUpProject('film');
  const backUp = (mebibytes: number, flags = '') => {
    node.facts.set('film_data', { bytes: mebibytes << 20 });
    return muster(`backup film${flags}`);
  };
  const state = () => [statusOf('film').state, snapshotsIn('/film').length];
  await backUp(100);
  const [good] = snapshotsIn('/film');
  assert.match(await backUp(49), /film_data has shrunk from 100 MiB to 49 MiB/);
  await backUp(49, ' --exclude *.tmp');
  assert.deepEqual(state(), ['degraded', 3]);
  assert.match(await muster('why film'), /backup of film .* degraded: film_data has shrunk/);
  assert.match(
    statusOf('film').summary,
    /--exclude '\*.tmp' --exclude film_data; .* muster backup film --to nas:.film --accept-loss/,
  );
  assert.match(await muster('snapshots film'), /100 MiB.*49 MiB +- +shrunk/s);
  const { json } = await post('applications/film/restore/plan');
  assert.partialDeepStrictEqual(json, {
    reason_code: 'needs_choice',
    choices: [{ fields: { snapshot: good } }],
  });
  assert.match(await muster('restore film --yes', 1), /MiB\)\s+from\s+[\d-]{10}\s+\d\d:/);
  assert.equal((await outcomeOf(deployProject('film', 2)))?.error, null);
  await backUp(50);
  assert.deepEqual(state(), ['ok', 2]);
  await backUp(24);
  await backUp(24, ' --accept-loss');
  assert.deepEqual(state(), ['ok', 2]);
  await backUp(1, ' --exclude /data/cache');
  assert.deepEqual(state(), ['ok', 2]);
});

/** The command with which the alert of a backup offers to accept its loss. */
const acceptanceOf = (name: string) => statusOf(name).summary.replace(/.* muster /, '');

test('an acceptance covers only the loss that was shown', async () => {
  await deploy('seen');
  const backUp = (mebibytes: number, line = 'backup seen') => {
    node.facts.set('seen-data', { bytes: mebibytes << 20, free_bytes: 2 ** 40 });
    return muster(line);
  };
  await backUp(1000, `backup seen --to /seen --keep-last 1 ${noPeriods}`);
  await backUp(400);
  const shown = snapshotsIn('/seen').at(-1) ?? '';
  assert.match(await backUp(100, acceptanceOf('seen')), /not accepted.* 400 MiB to 100 MiB/s);
  const outdated = acceptanceOf('seen');
  await backUp(20);
  assert.match(await backUp(20, outdated), /not accepted.* 400 MiB to 20 MiB/s);
  assert.ok(snapshotsIn('/seen').includes(shown));
  const current = acceptanceOf('seen');
  await backUp(21);
  await backUp(21, current);
  assert.deepEqual([statusOf('seen').state, snapshotsIn('/seen').length], ['ok', 1]);
});

test('a loss that has filled the repository is shown with the error, and can be accepted', async () => {
  node.intercept = (job) => {
    if (job.action === 'backup' && job.data && snapshotsIn('/seen').length >= 2)
      throw new MusterError('CONFLICT', 'the disk is full', {
        reason: { code: 'repository_full' },
      });
  };
  await muster('backup seen');
  const both = /is full.*has shrunk.*--accept-loss/s;
  assert.match(await muster('backup seen', 1), both);
  assert.match(statusOf('seen').summary, both);
  assert.match(await muster('backup -o json'), both);
  await muster(acceptanceOf('seen'));
  assert.equal(statusOf('seen').state, 'ok');
  await muster('services remove seen --yes');
});

test('a new database does not end the loss of a small directory that was emptied', async () => {
  await deploy('tiny');
  const stateWith = async (bytes: number, flags = '') => {
    node.facts.set('tiny-data', { bytes, has_files: bytes > 4096 });
    await muster(`backup tiny --to /tiny${flags}`);
    return statusOf('tiny').state;
  };
  assert.equal(await stateWith(4 << 20), 'ok');
  assert.equal(await stateWith(4096), 'degraded');
  assert.match(statusOf('tiny').summary, /tiny-data has shrunk from 4 MiB and is empty/);
  assert.equal(await stateWith(100_000), 'degraded');
  assert.equal(await stateWith(100_000, ' --accept-loss'), 'ok');
  await muster('services remove tiny --yes');
});

test('a backup warns if it has a SQLite database without its log', async () => {
  await deploy('lone');
  node.facts.set('lone-data', { is_wal_database: true });
  assert.match(await muster('backup lone --to /lone'), /-wal file.*mount its\s+directory/s);
  await muster('services remove lone --yes');
});

test('a backup of a directory that its service no longer uses is degraded, and prunes nothing', async () => {
  await deploy('stale');
  const backUp = async (isReplaced: boolean) => {
    node.facts.set('stale-data', { is_replaced: isReplaced });
    await muster(`backup stale --to /stale --keep-last 1 ${noPeriods} --accept-loss`);
    return `${statusOf('stale').state} ${snapshotsIn('/stale').length}`;
  };
  assert.deepEqual(await Array.fromAsync([false, true, true, false], backUp), [
    'ok 1',
    'degraded 2',
    'degraded 3',
    'ok 1',
  ]);
  await muster('services remove stale --yes');
});

test('only --accept-loss ends the alert for a lost repository or snapshot, unless they return', async () => {
  await deploy('void');
  const location = 'http://host/void';
  await muster(`backup void --to rest:${location} --keep-last 1 ${noPeriods}`);
  const stored = node.repositories.get(location) ?? [];
  node.repositories.set(location, []);
  for (let night = 0; night < 2; night++) await muster('backup void');
  assert.match(statusOf('void').summary, /degraded: the snapshot \w+ is gone.*--accept-loss/);
  node.repositories.set(location, [...stored, ...(node.repositories.get(location) ?? [])]);
  await muster('backup void');
  assert.deepEqual([statusOf('void').state, snapshotsIn(location).length], ['ok', 1]);

  node.repositories.delete(location);
  node.intercept = (job) => {
    if (job.action === 'prepare' && job.repository.must_exist)
      throw missingRepository(job.repository);
  };
  // Nobody has seen this loss yet, so the flag was meant for another one.
  await muster('backup void --accept-loss', 1);
  await muster('backup void --keep-last 2', 1);
  assert.match(statusOf('void').summary, /failed: there is no repository.*--accept-loss/);
  await muster('backup void --accept-loss');
  assert.deepEqual(
    [statusOf('void').state, lastJob('prepare').repository.must_exist],
    ['ok', undefined],
  );
});

function unplug(location: string): void {
  node.intercept = (job) => {
    if ('repository' in job && job.repository.location === location)
      throw missingRepository(job.repository);
  };
}

test('a listing reports a missing repository until it returns, and another one stays usable', async () => {
  await deploy('plug');
  for (const to of ['/plug', '/fixed', '/plug']) await muster(`backup plug --to ${to}`);
  const states = () =>
    backups.statuses.flatMap((it) => (it.name.startsWith('plug ') ? it.state : []));
  unplug('/plug');
  await muster('snapshots plug', 2);
  assert.deepEqual(states().toSorted(), ['degraded', 'ok']);
  await muster(`restore plug --yes --snapshot ${snapshotsIn('/fixed')[0]}`);
  node.intercept = () => undefined;
  await muster('snapshots plug');
  assert.deepEqual(states(), ['ok', 'ok']);
});

test('a lost snapshot can return after a change of the retention', async () => {
  await muster('backup plug --off --to /fixed');
  const stored = node.repositories.get('/plug') ?? [];
  node.repositories.set('/plug', []);
  assert.match(await muster('backup plug --keep-last 30'), /is gone/);
  node.repositories.set('/plug', [...stored, ...(node.repositories.get('/plug') ?? [])]);
  await muster('snapshots plug');
  assert.deepEqual([statusOf('plug').state, recordsOf('plug')[0]?.warnings], ['ok', []]);
});

test('two disks take turns at one path, each with its own snapshots and damage', async () => {
  await deploy('turn');
  const disks = new Map<string, ResticSnapshots>();
  let mounted = 'a';
  const backUpTo = async (disk: string, flags = '') => {
    disks.set(mounted, node.repositories.get('/turn') ?? []);
    node.repositories.set('/turn', disks.get(disk) ?? []);
    mounted = disk;
    await muster(`backup turn --to /turn${flags}`);
    return `${statusOf('turn').state} ${snapshotsIn('/turn').length}`;
  };
  assert.equal(await backUpTo('a', ` --keep-last 2 ${noPeriods}`), 'ok 1');
  assert.equal(await backUpTo('b'), 'degraded 1');
  assert.equal(await backUpTo('b', ' --accept-loss'), 'ok 2');
  for (const disk of 'abab') assert.equal(await backUpTo(disk), 'ok 2');
  assert.deepEqual(recordsOf('turn')[0]?.warnings, []);

  failAt('check', 'repository_damaged');
  await muster('backup turn', 1);
  node.intercept = () => undefined;
  await backUpTo('a');
  assert.notEqual(lastJob('check').subset, '1/1');
  await backUpTo('b');
  assert.equal(lastJob('check').subset, '1/1');

  node.repositories.set('/turn', disks.get('a') ?? []);
  assert.match(
    await muster('restore turn --yes'),
    /newer snapshot \w+ is on a disk that is absent/,
  );
  mounted = 'a';
  assert.equal(await backUpTo('c'), 'degraded 1');
  assert.match(await muster('backup turn --keep-last 1', 2), /disk that is absent now/);
  unplug('/turn');
  assert.match(await muster('backup turn --keep-last 1', 2), /may delete.*mount its disk/);
  await muster('backup turn --off');
  await muster('services remove turn --yes');
});

test('new settings are judged against the other repositories, or the snapshots in their own', async () => {
  node.facts.set('plug-data', { bytes: 100 << 20 });
  await muster('backup plug');
  const full = snapshotsIn('/plug').at(-1);
  node.facts.clear();
  assert.match(await muster('backup plug --to /second'), /has shrunk from 100 MiB/);
  await muster('backup plug --off');
  assert.match(await muster('backup plug --to /plug'), /has shrunk from 100 MiB/);
  assert.match(await muster('restore plug --yes', 1), new RegExp(`--snapshot\\s+${full}`));
  const [, advised] = /`muster (restore .*)`/.exec(statusOf('plug').summary) ?? [];
  assert.match(await muster(`${advised} --yes --snapshot ${full}`), /stays degraded.*backup plug/);
  await muster('backup plug --accept-loss');
  assert.equal(statusOf('plug').state, 'ok');
  await muster('services remove plug --yes');
});

test('damage that a restore meets lasts until all data has been read, but a lost connection is none', async () => {
  await backedUpProject('rot');
  await muster('backup rot');
  failAt('check');
  assert.doesNotMatch(await muster('backup rot', 1), /not be restorable/);
  assert.equal(recordsOf('rot')[0]?.isLasting, undefined);
  failAt('fetch');
  await muster('backup rot --keep-last 1 --yes');
  await muster('restore rot --yes', 1);
  assert.equal(statusOf('rot').state, 'ok');
  failAt('fetch', 'repository_damaged');
  assert.match(await muster('restore rot --yes', 1), /is damaged.*--path.*plain restic/s);
  // Neither does an update prune, so that the lock of another restic cannot fail it.
  failAt('forget');
  assert.equal((await outcomeOf(deployProject('rot', 2)))?.error, null);
  assert.match(statusOf('rot').summary, /degraded: nas:.rot is damaged/);
  node.intercept = () => undefined;
  await muster('backup rot');
  assert.deepEqual([statusOf('rot').state, lastJob('check').subset], ['ok', '1/1']);
});

test('a backup shows that it shares the node or the disk of its data', async () => {
  await deploy('near');
  for (const [disk, shared] of [
    ['8:1', 'node'],
    [repositoryDisk, 'disk'],
  ] as const) {
    node.facts.set('near-data', { disk });
    await muster('backup near --to /near');
    assert.match(
      await muster('backup'),
      new RegExp(`^near .*on the same ${shared} as its data`, 'm'),
    );
  }
});

test('the owner of a name gets no snapshot of its earlier owner', async () => {
  await deploy('heir');
  await muster('backup heir-data --to /heir');
  const [earlier] = snapshotsIn('/heir');
  await muster('services remove heir --yes');
  const removal = muster('volumes remove heir-data --yes');
  await node.worker.respond('volume_deleted', {});
  await removal;
  const bob = { key: await cluster.key('submitter') };
  const asBob = (path: string, json: object) =>
    client.call('POST', `/api/v1/${path}`, { ...bob, json });
  const resources = { cpus: 0.1 };
  const created = await asBob('services', {
    name: 'heir',
    spec: { command: ['db'], resources, volumes: { 'heir-data': '/data' } },
  });
  assert.ok(created.status < 300, created.text);
  await until('the volume exists', () => cluster.modules.volumes.volumes.findUsed('heir-data'));
  await muster('backup heir-data --to /heir');
  const listed: SnapshotView[] = (
    await client.call('GET', '/api/v1/applications/heir-data/snapshots', bob)
  ).json.data;
  assert.deepEqual(
    listed.map(({ id }) => id),
    snapshotsIn('/heir').slice(1),
  );
  const statusFor = async (snapshot = '') =>
    (await asBob('applications/heir-data/restore/plan', { snapshot })).status;
  assert.deepEqual([await statusFor(earlier), await statusFor('latest')], [404, 200]);
  assert.match(await muster('snapshots heir-data -q'), new RegExp(`^${earlier}`));
});

test('the listings of one account wait for each other, and those of another do not', async () => {
  const gate = Promise.withResolvers<void>();
  let stalled = 0;
  node.intercept = (job) =>
    job.action === 'snapshots' &&
    job.repository.location.startsWith('/fifo') &&
    ++stalled &&
    gate.promise;
  const listings = Array.from({ length: 4 }, (_, at) =>
    post('backup-repositories/snapshots', { from: `nas:/fifo${at}` }),
  );
  await until('two listings have stalled', () => stalled >= 2);
  await muster('snapshots near');
  assert.equal(stalled, 2);
  gate.resolve();
  for (const { status } of await Promise.all(listings)) assert.equal(status, 200);
});

test('a new repository or login is saved only if it opens, and adding never replaces settings', async () => {
  await deploy('typo');
  await post('secrets', { name: 'LOGIN', value: 'ann:pw' });
  const to = 'rest:http://host/typo';
  await muster(`backup typo --to ${to} --exclude *.tmp`);
  const again = await post('applications/typo/backup', {
    to: `${to}/`,
    exclude: [],
    create_only: true,
  });
  assert.match(again.text, /already backed up there/);
  failAt('prepare');
  for (const flags of ['--to /typo --schedule @daily', '--login-secret LOGIN'])
    assert.match(await muster(`backup typo ${flags}`, 1), /settings were not saved/);
  // An outage of a known repository does not prevent other changes.
  await muster('backup typo --stop', 1);
  assert.deepEqual(
    recordsOf('typo').map((it) => [
      it.exclude.map(({ word }) => word),
      it.repository.login,
      it.stops,
    ]),
    [[['*.tmp'], undefined, true]],
  );
});

test('a listing is audited even if it fails, and a REST login needs a colon', async () => {
  await post('secrets', { name: 'TOKEN', value: 'hunter2' });
  const list = 'snapshots --from rest:http://host/x --login-secret';
  assert.match(await muster(`${list} TOKEN`, 2), /USER:PASSWORD/);
  assert.doesNotMatch(JSON.stringify(node.jobs), /hunter2/);
  failAt('snapshots');
  await muster(`${list} LOGIN`, 1);
  assert.match(
    (await client.call('GET', '/api/v1/audit', { key })).text,
    /LOGIN rest:http:..host.x/,
  );
});

test('the plan of a restore announces a restart only if a service uses the data', async () => {
  await deploy('calm');
  await muster('backup calm --to /calm');
  assert.match(await muster('restore calm --into beside --yes'), /No service restarts\.\n/);
  const { json } = await post('applications/calm/restore/plan', { into: 'calm-data' });
  assert.equal(json.data['restarts'], true);
});

test('an SFTP server needs a host key, and gets the secret of the caller', async () => {
  await deploy('far');
  await post('secrets', { name: 'KEY', value: 'private' });
  const settings = { to: 'sftp:ann@example.org:far', login_secret: 'KEY' };
  assert.match((await post('applications/far/backup-settings', settings)).text, /--host-key/);
  await post('applications/far/backup-settings', { ...settings, host_key: 'ssh-ed25519 AAAA' });
  await muster('backup far --keep-yearly 3');
  const { login, host_key } = lastSave().repository;
  assert.deepEqual([login, host_key], ['private', 'ssh-ed25519 AAAA']);
  await muster('secrets remove KEY', 1);
});

test('the repository of a node is listed, and removed only without settings and with consent', async () => {
  await muster('backup far --to nas');
  assert.match(await muster('snapshots --from nas'), / far /);
  const [id] = /far-\w+@nas/.exec(await muster('volumes repositories')) ?? [];
  const colleague = { key: await cluster.key('submitter') };
  assert.equal(
    (await client.call('DELETE', `/api/v1/backup-repositories/${id}`, colleague)).status,
    404,
  );
  assert.match(await muster(`volumes repositories --remove ${id} --yes`, 1), /--off --to nas/);
  await muster('backup far --off');
  await muster(`volumes repositories --remove ${id}`, 2);
  await muster(`volumes repositories --remove ${id} --yes`);
  assert.doesNotMatch(await muster('volumes repositories'), /far-/);
});

test('the undo of an update keeps live data, and the undo of that restore returns to the update', async () => {
  const service = await backedUpProject('pics');
  await muster('backup pics --live /data/photos --exclude *.tmp');
  const { undo } = (await outcomeOf(deployProject('pics', 2))) ?? {};
  assert.match(
    await muster(commandOf(undo)),
    /keep +pics_data.photos .*stays migrated.*restore pics --undo/s,
  );
  const [{ kept, aside } = assert.fail()] = lastJob('restore').volumes;
  assert.deepEqual(
    [kept, lastJob('fetch').patterns],
    [['**/*.tmp', 'photos'], ['pics_data/photos']],
  );
  assert.equal(service()?.spec.image, 'db:1');

  const colleague = { key: await cluster.key('submitter'), json: { undo: true } };
  assert.equal(
    (await client.call('POST', '/api/v1/applications/pics/restore', colleague)).status,
    403,
  );
  const intruder = { ...colleague, json: { into: 'pics' } };
  assert.equal(
    (await client.call('POST', '/api/v1/applications/own/restore', intruder)).status,
    403,
  );
  await muster('restore pics --undo');
  assert.partialDeepStrictEqual(lastJob('restore').volumes, [{ from: aside, kept }]);
  assert.deepEqual(
    [service()?.spec.image, cluster.modules.volumes.volumes.find(aside)],
    ['db:2', undefined],
  );
  assert.deepEqual(await node.worker.respond('volume_deleted', {}), { name: aside });

  await muster('restore pics --path /data/photos/a[1].jpg');
  assert.deepEqual(lastJob('fetch').patterns, ['pics_data/photos/a\\[1].jpg']);
  assert.deepEqual(
    [lastJob('restore').volumes[0]?.subpaths, service()?.spec.image],
    [['photos/a[1].jpg'], 'db:2'],
  );
  assert.match(
    (await post('applications/pics/restore', { paths: ['data/missing'] })).text,
    /does not have pics_data.missing/,
  );
});

test('a restore that would keep all data is refused, and a full disk first suggests an undoable one', async () => {
  await deploy('kept');
  await muster('backup kept --to /kept --live /data');
  assert.match(await muster('restore kept --skip-live --yes', 1), /none of the saved data/);
  await muster('backup kept --live /data/photos');
  node.facts.set('kept-data', { bytes: 2048, free_bytes: 1500 });
  assert.match(await muster('restore kept --yes', 1), /pass --skip-live.*--in-place/s);
  await muster('restore kept --skip-live --yes');
});

test('a restore in place is confirmed, verified and committed before it deletes anything', async () => {
  await deploy('full');
  await muster('backup full --to /full');
  await muster('restore full');
  for (const freesLittle of [{ bytes: 10 }, { linked_bytes: 1000 }]) {
    node.facts.set('full-data', { free_bytes: 10, ...freesLittle });
    assert.match((await post('applications/full/restore')).text, /needs 1 KiB/);
  }
  node.facts.set('full-data', { free_bytes: 10, can_snapshot: true });
  assert.match((await post('applications/full/restore', { accept_loss: true })).text, /--in-place/);
  assert.match(
    await muster('restore full --in-place', 2),
    /has snapshots.*full-data-aside.*no undo exists/s,
  );
  failAt('verify');
  await muster('restore full --in-place --yes', 1);
  assert.equal(lastJob('restore').phase, 'locate');
  const committed: string[] = [];
  node.intercept = (job) =>
    operations.show('full').is_committed &&
    ['restore', 'fetch'].includes(job.action) &&
    committed.push('phase' in job ? job.phase : job.action);
  await muster('restore full --in-place --yes');
  assert.deepEqual(committed, ['clear', 'fetch', 'apply']);
  assert.match(
    (await post('applications/full/restore', { undo: true })).text,
    /no restore that can be undone/,
  );
});

test('a saved mount point does not spread to the data of a new service', async () => {
  await backedUpProject('grown');
  await muster('backup grown --exclude /data');
  const serviceOf = (volume: string) => ({ image: 'db:1', volumes: [`${volume}:/data`] });
  const file = {
    services: { db: serviceOf('data'), added: serviceOf('rows') },
    volumes: { data: {}, rows: {} },
  };
  const files = { 'compose.yaml': JSON.stringify(file) };
  await outcomeOf(deployProject('grown', 1, { files, skip_backup: true }));
  await muster('backup grown --max-pause 9s');
  const { json } = await client.call('GET', '/api/v1/applications/grown/backup-settings', { key });
  assert.partialDeepStrictEqual(json.data, [{ exclude: ['grown_data'] }]);
  assert.deepEqual(backups.subjects.dataOf(recordsOf('grown')[0] ?? assert.fail()).volumes, [
    'grown_rows',
  ]);
});

test('the backups of one account wait for each other beyond a limit', async () => {
  const names = ['queue0', 'queue1', 'queue2', 'queue3'];
  for (const name of names) await deploy(name);
  const gate = Promise.withResolvers<void>();
  node.intercept = ({ action }) => action === 'prepare' && gate.promise;
  for (const name of names) await post(`applications/${name}/backup`, { to: `/${name}` });
  await until('the last backup waits', async () =>
    /queue3 .*waiting for other backups/.test(await muster('volumes operations')),
  );
  gate.resolve();
  for (const name of names) await muster(`volumes wait ${name}`);
});

test('the advice for a part that is too large keeps the saved live paths', async () => {
  await muster('backup queue0 --live /data/photos');
  node.facts.set('queue0-data', { bytes: 2 ** 30 });
  assert.match(await muster('backup queue0', 1), /--live .data.photos\s+--live queue0-data/);
});

test('a backup that fills its repository removes its data again', async () => {
  node.intercept = ({ action }) => {
    if (action === 'backup')
      throw new MusterError('CONFLICT', 'restic failed', { reason: { code: 'repository_full' } });
  };
  await muster('backup queue1', 1);
  assert.deepEqual(lastJob('forget').snapshots, []);
  assert.match(statusOf('queue1').summary, /failed: the disk of the repository is full/);
});

test('a server that rejects deletions still has a successful backup', async () => {
  const to = `--to rest:https://example.org/ --keep-last 1 ${noPeriods}`;
  failAt('forget');
  await muster(`backup queue2 ${to}`);
  assert.match(await muster(`backup queue2 ${to}`), /old ones could not be deleted/);
});

test("an admin finds the repository of another user's lost work on a node", async () => {
  node.repositories.set('lost-0123456789ab', node.repositories.get('/queue3') ?? []);
  assert.equal(await muster('snapshots lost --from nas -q'), `${snapshotsIn('/queue3')[0]}\n`);
});

test('a scheduled command stops with its service, and its next run waits for the backup', async () => {
  await backedUpProject('cron');
  const spec = { name: 'tidy', copy_of: 'cron-db', image: 'db:1', command: ['tidy'] };
  const { status, text, json } = await post('schedules', { cron: '@yearly', spec });
  assert.equal(status, 201, text);
  const runNow = () => post(`schedules/${json.data['id']}/run`);
  const isRunning = async () => /^\w+$/m.test(await muster('ps -q --name tidy --state running'));
  await runNow();
  await until('the command runs', isRunning);
  stallBackups();
  await post('applications/cron/backup', { stop: true });
  await untilStalled('cron');
  await runNow();
  assert.match(await muster('schedules list -o json'), /"runs": ?1\b/);
  assert.equal(await isRunning(), false);
  await muster('volumes cancel cron');
  await until('the next run starts', isRunning);
});

test('a restore that loses its node after the commit still ends with its result', async () => {
  node.intercept = (job) => {
    if (job.action !== 'restore' || job.phase !== 'apply') return;
    node.intercept = () => undefined;
    throw new MusterError('UNAVAILABLE', 'the node is stopping');
  };
  assert.match(await muster('restore queue3 --yes'), /queue3 --undo/);
});

test('only its owner and admins see the details of a failed backup', async () => {
  await deploy('leak');
  node.intercept = ({ action }) => {
    if (action === 'exec') throw new MusterError('CONFLICT', 'it failed', { details: 'PASSWORD' });
  };
  assert.match(await muster('backup leak --to /leak --pre-command env', 1), /PASSWORD/);
  const viewer = { key: await cluster.key('viewer') };
  const texts = [JSON.stringify(backups.statuses)];
  const ofOperations = ['', '/leak', '/leak/wait'].map((path) => `data-operations${path}`);
  for (const path of ['volumes', 'application-backups', ...ofOperations])
    texts.push((await client.call('GET', `/api/v1/${path}`, viewer)).text);
  for (const text of texts) assert.match(text, /^(?!.*PASSWORD).*it failed/s);
  await muster('backup leak --to /leak2 --pre-command env', 1);
  await muster('backup leak', 1);
  const { json } = await client.call('GET', '/api/v1/data-operations/leak', viewer);
  assert.equal(json.data['error'], 'nas:/leak: it failed; nas:/leak2: it failed');
});

test('the removal of a project or a node destroys only the data that was shown', async () => {
  const call = (method: string, path: string) => client.call(method, `/api/v1/${path}`, { key });
  const lossIdOf = async (path: string) => String((await call('GET', path)).json.data['loss_id']);
  await outcomeOf(deployProject('gallery', 1));
  await until('the volume exists', () => cluster.modules.volumes.volumes.findUsed('gallery_data'));
  const ofProject = await lossIdOf('projects/gallery');
  const ofNode = await lossIdOf('nodes/nas');
  const volumes = ['data:/data', 'photos:/photos'];
  const db = { image: 'db:1', volumes, healthcheck: { disable: true } };
  const project = { services: { db }, volumes: { data: {}, photos: {} } };
  await outcomeOf(
    deployProject('gallery', 1, { files: { 'compose.yaml': JSON.stringify(project) } }),
  );
  await until('the volume exists', () =>
    cluster.modules.volumes.volumes.findUsed('gallery_photos'),
  );
  for (const path of [
    `projects/gallery?volumes=true&loss_id=${ofProject}`,
    `nodes/nas?accept_loss=true&loss_id=${ofNode}`,
  ])
    assert.match(
      (await call('DELETE', path)).text,
      /has changed since it was shown.*gallery_photos/,
    );
  const shown = await lossIdOf('projects/gallery');
  assert.equal(
    (await call('DELETE', `projects/gallery?volumes=true&loss_id=${shown}`)).status,
    200,
  );
});

test('the retries to write a host path end with its service', async () => {
  const { volumes } = cluster.modules.volumes;
  const { nodeId = '' } = volumes.find('leak-data') ?? {};
  const targets = [{ part: 'p', source: '/srv/lab', aside: 'old', is_file: false }];
  const stuck = {
    id: 'stuck',
    name: 'removed',
    nodeId,
    services: ['removed'],
    targets,
    volumes: [],
    accounts: [],
    asides: [],
  };
  await volumes.commit([volumes.activations.put(stuck.id, stuck)]);
  await cluster.modules.volumeTransfers.activations.apply(
    stuck,
    untracked(new AbortController().signal),
  );
  assert.equal(volumes.activations.get(stuck.id), undefined);
  assert.ok(!node.jobs.some((it) => 'id' in it && it.id === stuck.id));
});

test('a service that is removed during its restore stays removed, and can return on a renamed node', async () => {
  await muster('deploy pin --detach --on nas --cpus 0.1 --memory 16m -- db');
  await muster('backup pin --to /pin');
  node.intercept = (job) =>
    job.action === 'restore' && job.phase === 'check' && muster('services remove pin --yes');
  assert.match(await muster('restore pin', 1), /was removed during its restore/);
  node.intercept = () => undefined;
  for (const [id, text] of node.manifests)
    node.manifests.set(id, text.replaceAll('"nas"', '"lost"'));
  await muster('restore pin');
  assert.equal(cluster.services.find('pin')?.spec.requirements?.node, 'nas');
});

test('a cancelled restore or move changes nothing, and a move checks for space first', async () => {
  await deploy('stay');
  await muster('backup stay --to /stay');
  const other = await storageNode(cluster, 'other');
  const { volumes } = cluster.modules.volumes;
  const before = volumes.find('stay-data');
  for (const [line, target] of [
    ['restore stay', node],
    ['volumes move stay other --stop', other],
  ] as const) {
    const stalled = Promise.withResolvers<string>();
    target.intercept = (job) =>
      'phase' in job && job.phase === 'prepare' && new Promise(() => stalled.resolve(job.id));
    const waiting = muster(line, 1);
    const id = await stalled.promise;
    assert.ok(volumes.isHeld('stay'));
    await muster('volumes cancel stay');
    assert.match(await waiting, /was cancelled/);
    await muster('wait stay');
    await until('the copy is deleted', () =>
      target.jobs.some((it) => it.action === 'discard' && it.id === id),
    );
    assert.deepEqual(volumes.find('stay-data'), before);
  }
  node.facts.set('stay-data', { bytes: 2 ** 31 });
  assert.match(await muster('volumes move stay other --stop', 1), /other has no disk space/);
  assert.match((await post('applications/stay/replication', { to: 'other' })).text, /needs 2 GiB/);
});

test('data on a lent node needs a repository and a password of its own', async () => {
  const laptop = await storageNode(cluster, 'laptop');
  await muster('deploy lent --detach --on laptop --cpus 0.1 --volume lent-data:/data -- db');
  const { nodeId } = await until('it has data', () =>
    cluster.modules.volumes.volumes.findUsed('lent-data'),
  );
  await cluster.enrolment.markLent(nodeId);
  await post('secrets', { name: 'LENT', value: 'own' });
  const refusal = /the owner of a lent node could read/;
  assert.match(await muster('backup lent --to nas', 1), refusal);
  assert.match(await muster('backup lent --to nas:/stay --password-secret LENT', 1), refusal);
  assert.match(await muster('restore stay --on laptop', 1), refusal);
  assert.match(await muster('backup stay --to laptop', 1), /laptop is a lent node.*sftp:/s);
  await muster('backup lent --to nas --password-secret LENT');
  assert.match(await muster('backup stay --to nas --password-secret LENT', 1), refusal);
  const opened = laptop.jobs.flatMap((it) =>
    'repository' in it ? `${it.action} ${it.repository.kind}` : [],
  );
  assert.deepEqual(opened, ['backup peer']);
});

test('a move to the node of the only backup warns', async () => {
  await muster('restore calm --into moved --yes');
  await storageNode(cluster, 'spare');
  await muster('backup moved --to spare');
  void (async () => {
    for (;;) await node.worker.respond('volume_deleted', {});
  })();
  assert.match(await muster('volumes move moved spare'), /all its backups are now on one node/);
});

test('a deployment that its data cannot follow is refused, and the advice moves both', async () => {
  await muster('deploy nb --detach --on nas --cpus 0.1 --memory 16m -- db');
  const stored = () => cluster.services.find('nb') ?? assert.fail('nb is missing');
  const runningOn = (name: string) =>
    until(`nb runs on ${name}`, () => {
      const { dispatcher } = cluster.queue;
      return dispatcher
        .tasksInGroup(stored().id)
        .find(
          ({ record: it }) => it.state === 'running' && dispatcher.node(it.nodeId)?.name === name,
        );
    });
  const untilProven = () =>
    until('nb is ready', () => {
      skipReadiness();
      return stored().isProven;
    });
  const { id: originId, nodeId } = (await runningOn('nas')).record;
  const { owner, ownerId, createdAt } = stored();
  const volume = { name: 'nb-data-0123abcd', nodeId: nodeId ?? '', owner, ownerId, createdAt };
  await cluster.services.save(
    withWrittenVolume(stored(), { name: volume.name, originId }, []),
    commitWith(),
    [cluster.modules.volumes.volumes.stepToRecord(volume)],
  );
  cluster.queue.volumesChanged();
  await untilProven();
  await storageNode(cluster, 'next');
  const refusal = /could not run on nas.*services stop nb.*volumes move nb NODE/s;
  for (const line of ['deploy nb -d --on next -- db', 'services update nb -d --on next'])
    assert.match(await muster(line, 1), refusal);
  assert.equal(stored().generation, 1);
  await muster('deploy nb --dry-run --stateless --on next -- db');
  const input = `--dry-run --input ${import.meta.filename}`;
  assert.match(
    await muster(`services update nb ${input}`),
    /! if nb has changed one of these files/,
  );
  for (const flags of [`${input} --stateless`, '--dry-run --env A=1'])
    assert.doesNotMatch(await muster(`services update nb ${flags}`), /its own copy/);
  const advice = await muster('volumes move nb next --stop', 1);
  const [stop = '', update = ''] = advice.match(/(?<=`muster )[^`]+/g) ?? [];
  for (const line of [stop, 'volumes move nb next --stop', `${update} -d`]) await muster(line);
  await runningOn('next');
  await untilProven();
  assert.match(await muster('services rollback nb', 1), /could not run on next/);
});

test('an export takes the name of a service that has one volume', async () => {
  await deploy('single', '--on nas --cpus 0.1 --memory 16m');
  await muster(`volumes export single ${cluster.home}/single.tar`);
  assert.ok(node.jobs.some((it) => it.action === 'export' && it.name === 'single-data'));
});

test('a scale-down reports the new number of replicas', async (t) => {
  const skipping = setInterval(skipReadiness, 20);
  t.after(() => clearInterval(skipping));
  await muster('deploy pair -r 2 --cpus 0.1 --memory 16m -- db');
  assert.match(await muster('services scale pair 1'), /running with 1 replica\b/);
});
