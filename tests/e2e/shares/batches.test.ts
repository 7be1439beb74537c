/** End-to-end tests of `muster map --share`, on three nodes without NFS. */

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, test } from 'node:test';
import { emptyForm, specOf } from '../../../console/model/task-form.ts';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const owner = 12_345;
/** The space on the controller for a user who is not an admin. */
const quotaMiB = 8;
const withQuota = { env: { MUSTER_FILES_ACCOUNT_MAX: `${quotaMiB}m` } };
const never = '0 3 29 2 *';
/** The result matches the pattern of the items. A corrupt file leaves a partial one. */
const script = `#!/bin/sh
if grep -q SLOW "$1"; then sleep 1; fi
tr a-z A-Z <"$1" >"\${1%.txt}.small.txt"
! grep -q CORRUPT "$1"
`;

/** The hash of each file, by its path. */
function treeOf(directory: string): Record<string, string> {
  const paths = fs.readdirSync(directory, { recursive: true, encoding: 'utf8' });
  return Object.fromEntries(
    paths
      .filter((path) => !/(^|\/)\.muster(\/|$)/.test(path))
      .filter((path) => fs.lstatSync(join(directory, path)).isFile())
      .map((path) => [path, hash('sha256', fs.readFileSync(join(directory, path)))]),
  );
}

function write(directory: string, files: Readonly<Record<string, string>>): void {
  for (const [path, content] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(directory, path)), { recursive: true });
    fs.writeFileSync(join(directory, path), content);
  }
  execFileSync('chown', ['-hR', `${owner}:${owner}`, directory]);
}

describe('batches in a share', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let nas: MusterNode;
  let laptop: MusterNode;
  let home: string;
  const pathOf = (share: string) => join(bed.directory, share);
  /** Every file that the tests have put into the share `photos`. */
  const originals: Record<string, string> = {};

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, nas, laptop] = await bed.cluster(['controller', 'nas', 'laptop'], withQuota);
    home = await bed.sharedDirectory('project');
    fs.writeFileSync(join(home, 'shrink.sh'), script, { mode: 0o755 });
    addPhotos({ 'a.txt': 'a', '2026/b c.txt': 'b', '2026/ü/d.txt': 'd', 'notes.md': 'no item' });
    write(pathOf('archive'), { 'old/e.txt': 'e', 'old/f.txt': 'f', 'other.txt': 'other' });
    write(pathOf('inbox'), { 'open.txt': 'open', 'private.txt': 'private' });
    write(pathOf('results'), { readme: '' });
    await nas.expect('share', pathOf('archive'), '--as', 'archive');
    for (const name of ['photos', 'inbox', 'results'])
      await nas.expect('share', pathOf(name), '--as', name, '--write');
    await until('the shares are known', async () => {
      return (await (await controller.client()).request('GET /shares')).length === 4;
    });
  });

  function addPhotos(files: Readonly<Record<string, string>>): void {
    Object.assign(originals, files);
    write(pathOf('photos'), files);
  }
  const onLaptop = (args: readonly string[], env = {}) => laptop.muster(args, { cwd: home, env });
  async function succeed(args: readonly string[], env = {}) {
    const ended = await onLaptop(args, env);
    assert.equal(ended.exitCode, 0, ended.stderr);
    return ended;
  }
  const startRun = async () => (await controller.expect('schedules', 'run', 'thumbs')).trim();
  const untilEnded = (id: string) =>
    controller.untilTask(id, 'has ended', (task) => task.ended_at !== null);
  const countsOf = ({ batch }: TaskView) => [batch?.up_to_date, batch?.completed, batch?.failed];
  const night = async () => countsOf(await untilEnded(await startRun()));
  const newestArray = async () => (await (await controller.client()).all('GET /arrays'))[0];
  const untilHalfway = (earlier: string | undefined) =>
    until('some items have completed', async () => {
      const array = await newestArray();
      return array !== undefined && array.id !== earlier && array.done >= 2 && array;
    });
  /** These files take a second each, and need several pages. */
  const slowFiles = (directory: string) =>
    Object.fromEntries(
      Array.from({ length: 10 }, (_, at) => [
        `${directory}/${at}.txt`,
        `SLOW\n${randomBytes(300_000).toString('hex')}`,
      ]),
    );
  const scheduleAlerts = async () => {
    const alerts = await controller.json<{ rule: string; state: string }[]>('alerts', 'list');
    return alerts.filter(({ rule }) => rule === 'schedule_failed').map(({ state }) => state);
  };
  async function newKey(name: string) {
    const key = await controller.expect(
      'keys',
      'create',
      '--name',
      name,
      '--role',
      'submitter',
      '-q',
    );
    return { MUSTER_API_KEY: key.trim() };
  }

  test('a scheduled batch saves its results in the share, as the owner of the directory', async () => {
    const flags = ['--share', 'photos', '--reuse', '-j', '1', '--every', never, '--name', 'thumbs'];
    await succeed(['map', ...flags, './shrink.sh {}', ':::', '**/*.txt']);
    assert.deepEqual(await night(), [0, 3, 0]);
    const { uid, gid } = fs.statSync(join(pathOf('photos'), '2026/b c.small.txt'));
    assert.deepEqual([uid, gid], [owner, owner]);
    assert.deepEqual(fs.readdirSync(home), ['shrink.sh']);
  });

  test('a night without new files submits nothing, although the results match the pattern', async () => {
    assert.deepEqual(await night(), [3, 0, 0]);
    assert.equal((await newestArray())?.id, 'g1');
  });

  test('a corrupt file fails every night beside the other items, and raises one alert', async () => {
    addPhotos({
      'a.txt': 'changed',
      'new.txt': 'new',
      '-rf.txt': 'dash',
      '2026/b c.txt': 'CORRUPT',
    });
    assert.deepEqual(await night(), [1, 3, 1]);
    await until('the alert fires', async () => (await scheduleAlerts()).length > 0);
    assert.deepEqual(await night(), [4, 0, 1]);
    const { stderr } = await controller.muster(['logs', 'thumbs']);
    assert.match(stderr, /not done: '2026\/b c\.txt'/);
    assert.deepEqual(await scheduleAlerts(), ['firing']);
  });

  test('a run continues after a power cut of the NAS, and no other run starts meanwhile', async () => {
    addPhotos({ ...slowFiles('first'), '2026/b c.txt': 'repaired' });
    const earlier = await newestArray();
    const id = await startRun();
    const array = await untilHalfway(earlier?.id);
    await bed.cutPower(nas);
    assert.match((await controller.muster(['schedules', 'run', 'thumbs'])).stderr, /still active/);
    await bed.powerOn(nas);
    await nas.up();
    const run = await untilEnded(id);
    assert.deepEqual([run.state, run.attempt, ...countsOf(run)], ['completed', 2, 4, 11, 0]);
    assert.equal((await newestArray())?.id, array.id);
  });

  test('a run continues after the controller was killed', async () => {
    addPhotos(slowFiles('second'));
    const earlier = await newestArray();
    const id = await startRun();
    await untilHalfway(earlier?.id);
    await controller.kill();
    await controller.up(withQuota);
    await untilOnline(controller, 3);
    const run = await untilEnded(id);
    assert.deepEqual([run.state, ...countsOf(run)], ['completed', 15, 10, 0]);
  });

  test('a file that is still being copied is processed once, when it is complete', async () => {
    addPhotos({ 'growing.txt': 'start\n', 'whole.txt': 'whole' });
    const id = await startRun();
    const append = () => {
      originals['growing.txt'] += 'more\n';
      fs.appendFileSync(join(pathOf('photos'), 'growing.txt'), 'more\n');
    };
    await until('the other file has its result', () => {
      append();
      return fs.existsSync(join(pathOf('photos'), 'whole.small.txt'));
    });
    assert.equal(fs.existsSync(join(pathOf('photos'), 'growing.small.txt')), false);
    assert.deepEqual(countsOf(await untilEnded(id)), [25, 2, 0]);
  });

  test('the share ends with the same tree as a local run', () => {
    const local = pathOf('local');
    write(local, originals);
    for (const path of Object.keys(originals).filter((it) => it.endsWith('.txt')))
      assert.equal(spawnSync(join(home, 'shrink.sh'), [`./${path}`], { cwd: local }).status, 0);
    assert.deepEqual(treeOf(pathOf('photos')), treeOf(local));
  });

  test('the schedule lists its runs, and can be exported, applied and edited', async () => {
    const runs = await controller.expect('schedules', 'history', 'thumbs');
    assert.match(
      runs,
      /^TASK +DATE +STATE +ITEMS +UP TO DATE +COMPLETED +FAILED +TIME +CPU TIME\n/,
    );
    assert.match(runs, /^\w+ +\w+ \d+ \w+ \d\d:\d\d +failed +5 +1 +3 +1 +\S.* +\d\S*$/m);
    const exported = join(await bed.sharedDirectory('exported'), 'cluster');
    await succeed(['export', '--with-uploads', '--into', exported]);
    await controller.expect('schedules', 'remove', 'thumbs');
    const unapproved = await onLaptop(['apply', '-f', exported, '--yes']);
    assert.match(unapproved.stderr, /--allow write:photos/);
    await succeed(['apply', '-f', exported, '--yes', '--allow', 'write:photos']);
    assert.deepEqual(await night(), [27, 0, 0]);
    const flags = ['--share', 'photos', '--reuse', '--every', never, '--name', 'thumbs'];
    const edited = await succeed(['map', ...flags, './shrink.sh {}', ':::', '2026/**/*.txt']);
    assert.match(edited.stderr, /share_batch\.lists.*2026/);
    assert.deepEqual(await night(), [2, 0, 0]);
  });

  test('a read-only share needs another destination', async () => {
    const batch = ['./shrink.sh {}', ':::', '*.txt'];
    const refused = await onLaptop(['map', '--share', 'archive/old', ...batch]);
    assert.match(refused.stderr, /read-only[^]*--output-share/);
    const before = treeOf(pathOf('archive'));
    await succeed(['map', '--share', 'archive/old', '--output-share', 'results/old', ...batch]);
    assert.deepEqual(Object.keys(treeOf(pathOf('results/old'))).sort(), [
      'e.small.txt',
      'f.small.txt',
    ]);
    assert.deepEqual(treeOf(pathOf('archive')), before);
  });

  test('the form of the console submits a batch, whose job array leads to it', async () => {
    const form = {
      command: 'cp {} {.}.form',
      isShell: true,
      directory: 'archive/old',
      pattern: '*.txt',
      resultDirectory: 'results/form',
    };
    const parsed = specOf({ ...emptyForm, ...form });
    assert.ok(parsed.ok);
    const client = await controller.client();
    const { id } = await client.submitTask(parsed.spec);
    assert.deepEqual(countsOf(await untilEnded(id)), [0, 2, 0]);
    assert.deepEqual(Object.keys(treeOf(pathOf('results/form'))).sort(), ['e.form', 'f.form']);
    assert.partialDeepStrictEqual(await client.all('GET /arrays', { batch: id }), [
      { batch: id, done: 2 },
    ]);
  });

  test('a batch runs where another user has run one', async () => {
    const destination = pathOf('results/old');
    fs.chownSync(join(destination, '.muster'), owner + 1, owner + 1);
    const batch = ['cp {} {.}.copy', ':::', '*.txt'];
    await succeed(['map', '--share', 'archive/old', '--output-share', 'results/old', ...batch]);
    assert.ok(['e.copy', '.muster-2/record'].every((it) => fs.existsSync(join(destination, it))));
  });

  test('a colleague needs a grant, and reads only what Unix permissions and the directory allow', async () => {
    const inbox = pathOf('inbox');
    fs.chownSync(join(inbox, 'private.txt'), owner + 1, owner + 1);
    fs.chmodSync(join(inbox, 'private.txt'), 0o600);
    fs.symlinkSync('/etc/passwd', join(inbox, 'link.txt'));
    const anna = await newKey('anna');
    const args = ['map', '--share', 'inbox', '--into', 'out', './shrink.sh {}', ':::', '**/*.txt'];
    assert.match((await onLaptop(args, anna)).stderr, /muster shares grant inbox key:anna/);
    await controller.expect('shares', 'grant', 'inbox', 'key:anna', '--write');
    await until('the files have settled', async () => (await onLaptop(args, anna)).exitCode === 1);
    const { stderr } = await onLaptop(args, anna);
    assert.match(stderr, /link\.txt leads out of the directory/);
    assert.match(stderr, /not done: private\.txt/);
    assert.match(stderr, /3 items: 0 up to date, 1 completed, 2 failed/);
    assert.deepEqual(Object.keys(treeOf(join(inbox, 'out'))), ['open.small.txt']);
    assert.equal(fs.statSync(join(inbox, 'out/open.small.txt')).uid, owner);
  });

  test('a collection beyond the quota completes, although a power cut destroys the list of its items', async () => {
    const videos = pathOf('results/videos');
    const names = Array.from({ length: 2 * quotaMiB }, (_, at) => `${at}.txt`);
    write(
      videos,
      Object.fromEntries(names.map((it) => [it, `SLOW${randomBytes(500_000).toString('hex')}`])),
    );
    const ben = await newKey('ben');
    await controller.expect('shares', 'grant', 'results', 'key:ben', '--write');
    const earlier = await newestArray();
    const args = ['map', '--share', 'results/videos', '--detach', '-j', '2', './shrink.sh {}'];
    const { stdout } = await succeed([...args, ':::', '*.txt'], ben);
    const array = await untilHalfway(earlier?.id);
    await bed.cutPower(nas);
    fs.rmSync(join(videos, '.muster/cache'), { recursive: true });
    await bed.powerOn(nas);
    await nas.up();
    const run = await untilEnded(stdout.trim());
    assert.deepEqual([run.state, ...countsOf(run)], ['completed', 0, names.length, 0]);
    assert.notEqual((await newestArray())?.id, array.id);
    for (const name of names) {
      const read = (path: string) => fs.readFileSync(join(videos, path), 'utf8');
      assert.ok(read(name.replace('.', '.small.')) === read(name).toUpperCase(), name);
    }
  });

  test('cancelling a batch cancels its job array', async () => {
    const earlier = await newestArray();
    const args = ['map', '--share', 'archive', '--output-share', 'results', '--detach'];
    const { stdout } = await succeed([...args, 'sleep 1000; cat {}', ':::', '*.txt']);
    await until('the job array exists', async () => (await newestArray())?.id !== earlier?.id);
    await controller.expect('tasks', 'cancel', stdout.trim());
    await until('it is cancelled', async () => (await newestArray())?.state === 'cancelled');
  });

  test('removing the share names the schedule that needs it', async () => {
    const { stderr } = await nas.muster(['shares', 'remove', pathOf('photos')]);
    assert.match(stderr, /schedule thumbs, which uses/);
  });
});
