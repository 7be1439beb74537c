/** Tests saving checkpoints from real directories into a real blob store, without a network. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import {
  chown,
  link,
  mkdir,
  mkdtemp,
  open,
  rename,
  rm,
  symlink,
  truncate,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { AttemptKey, DriverExit } from '../../../execution/ports.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { newRecord, TestCluster } from '../../scheduler/testing/cluster.ts';
import { FileAttemptDirectories } from '../../task-files/attempt-directories.ts';
import { FileBlobs } from '../../task-files/blob-store.ts';
import { ProcessWorkFiles } from '../../task-files/work-files.ts';
import type { WorkerDeps } from '../../worker/node/worker-deps.ts';
import { Uploads } from '../controller/uploads.ts';
import { checkSpec } from '../model/check-spec.ts';
import { Checkpoints } from './controller.ts';
import { CheckpointSaver } from './node.ts';

const hashOf = (content: string | Buffer) => createHash('sha256').update(content).digest('hex');
const refOf = ({ taskId, attempt }: AttemptKey) => ({ task_id: taskId, attempt });
const spec = { command: ['true'], checkpoint: { path: 'ckpt' } };

/** One attempt of a task on node `a`, whose owner has a quota of 1 MiB. */
async function setup(t: TestContext) {
  const root = await mkdtemp(join(tmpdir(), 'checkpoints-'));
  const clock = createSystemClock();
  const store = createMemoryStore();
  const blobs = new FileBlobs(join(root, 'blobs'), clock);
  const directories = new FileAttemptDirectories({ root: join(root, 'attempts'), clock });
  const workFiles = new ProcessWorkFiles({ directories, clock });
  await Promise.all([store.open(), blobs.start(), directories.start()]);
  t.after(async () => {
    workFiles.stop();
    directories.stop();
    await store.close();
    await rm(root, { recursive: true, force: true });
  });
  const cluster = new TestCluster();
  cluster.join('a', { features: ['checkpoint'] });
  const assignment = { taskId: cluster.add(spec), attempt: 1, spec, leaseMs: 1 };
  const uploads = new Uploads({
    blobs,
    clock,
    accountBytesMax: 1 << 20,
    neededFiles: () => new Set(),
  });
  const released: string[] = [];
  const sent: string[] = [];
  const deps = { store, clock, uploads, dispatcher: cluster.dispatcher.view };
  const checkpoints = new Checkpoints({
    ...deps,
    releaseFiles: (hashes) => released.push(...hashes),
  });
  const directory = await directories.create(assignment);
  // As at a launch, the directory goes to the user that writes the files.
  await directories.recallWork(directory);
  await chown(join(directory, 'work'), process.getuid?.() ?? 0, process.getgid?.() ?? 0);
  const ckpt = join(directory, 'work', 'ckpt');
  await mkdir(ckpt);
  const storeFile: WorkerDeps['files']['storeFile'] = async (read) => {
    const content = await buffer(await read());
    sent.push(content.toString().slice(0, 20));
    await uploads.store(
      { account: 'ann', isQuotaEnforced: true },
      hashOf(content),
      Readable.from([content, Buffer.alloc(0)]),
    );
    return hashOf(content);
  };
  const silent = () => {};
  /** A test can advance the clock, so that no file is too recent for its hash to be cached. */
  const aheadMs = { value: 0 };
  const saveSlots = new KeyedSlots(1);
  const saver = new CheckpointSaver(
    {
      saveSlots,
      workFiles,
      // The saver uses no other method.
      files: { storeFile } as WorkerDeps['files'],
      checkpoints: {
        fetch: (key) => checkpoints.fetch(refOf(key), 'a'),
        save: (key, report) => checkpoints.save({ ...refOf(key), ...report }, 'a'),
      },
      clock: { ...clock, wallNow: () => clock.wallNow() + aheadMs.value },
      log: { debug: silent, info: silent, warn: silent, error: silent },
      reportProgress: silent,
    },
    assignment,
    directory,
    0,
  );
  const save = (exit: Partial<DriverExit> = {}) => {
    const ended = {
      exitCode: 0,
      interrupted: false,
      startedAt: 0,
      endedAt: Date.now(),
      usage: {},
      isolationLevel: 'none' as const,
    };
    return saver.saveFinal({ ...ended, ...exit }, AbortSignal.abort());
  };
  const stored = () => checkpoints.find(assignment.taskId)?.files.map(({ sha256 }) => sha256);
  return {
    root,
    ckpt,
    directory,
    workFiles,
    cluster,
    checkpoints,
    deps,
    assignment,
    aheadMs,
    saveSlots,
    released,
    sent,
    save,
    stored,
  };
}

test('unchanged files are not sent again, and replaced files are released', async (t) => {
  const { ckpt, save, sent, released, stored, aheadMs } = await setup(t);
  aheadMs.value = 60_000;
  await writeFile(join(ckpt, 'base'), 'base');
  await writeFile(join(ckpt, 'step'), '1');
  assert.equal(await save(), undefined);
  await writeFile(join(ckpt, 'step'), '22');
  assert.equal(await save(), undefined);
  assert.deepEqual([sent, released], [['base', '1', '22'], [hashOf('1')]]);
  await Promise.all(['base', 'step'].map((name) => rm(join(ckpt, name))));
  await save();
  assert.deepEqual(stored(), [hashOf('base'), hashOf('22')]);
});

test('only the current attempt can read or replace a checkpoint', async (t) => {
  const { ckpt, save, stored, cluster, checkpoints, assignment } = await setup(t);
  await writeFile(join(ckpt, 'step'), '1');
  await save();
  const empty = { ...refOf(assignment), content: { files: [], links: [] }, abandoned: [] };
  cluster.join('b');
  await assert.rejects(checkpoints.save(empty, 'b'), /no longer current/);
  await assert.rejects(checkpoints.fetch(empty, 'b'), /no longer current/);
  const inProgress = checkpoints.save(empty, 'a');
  cluster.end(assignment.taskId, 'returned');
  await assert.rejects(inProgress, /no longer current/);
  await writeFile(join(ckpt, 'step'), '2');
  await save();
  assert.deepEqual(stored(), [hashOf('1')]);
  const { files } = await checkpoints.fetch({ ...empty, attempt: 2 }, 'a');
  assert.equal(files[0]?.path, 'step');
});

test('a checkpoint above the quota is reported, and the previous one is kept', async (t) => {
  const { ckpt, save, stored, released, checkpoints, cluster, assignment } = await setup(t);
  await writeFile(join(ckpt, 'a'), 'good');
  await save();
  await writeFile(join(ckpt, 'b'), 'new');
  await writeFile(join(ckpt, 'c'), Buffer.alloc(3 << 20, 1));
  const problem = await save();
  assert.match(
    problem ?? '',
    /^the checkpoint was not saved: your files exceed the storage quota.*files\.account_max/,
  );
  assert.equal(checkpoints.view(cluster.task(assignment.taskId))?.problem, problem);
  assert.deepEqual([stored(), released], [[hashOf('good')], [hashOf('new')]]);
});

test('hard links cannot make a node read and restore far more than the quota', async (t) => {
  const { ckpt, save, sent } = await setup(t);
  await writeFile(join(ckpt, 'first'), '');
  await truncate(join(ckpt, 'first'), 64 << 20);
  for (let at = 0; at < 1100; at++) await link(join(ckpt, 'first'), join(ckpt, `link${at}`));
  assert.match((await save()) ?? '', /copies or hard links of other files/);
  assert.deepEqual(sent, []);
});

test('a save waits for the saves of its own account, but not for those of another', async (t) => {
  const { ckpt, save, stored, saveSlots } = await setup(t);
  await writeFile(join(ckpt, 'step'), '1');
  using _ = await saveSlots.take('another');
  const own = await saveSlots.take('');
  const saving = save();
  await new Promise(setImmediate);
  own[Symbol.dispose]();
  assert.equal(saveSlots.isInUse(''), true);
  await saving;
  assert.deepEqual([stored(), saveSlots.isInUse('')], [[hashOf('1')], false]);
});

test('a file that a killed process was overwriting does not replace the checkpoint', async (t) => {
  const { ckpt, save, stored } = await setup(t);
  await writeFile(join(ckpt, 'model'), 'complete');
  await save();
  await writeFile(join(ckpt, 'model'), 'comp');
  for (const signal of ['SIGKILL', 'SIGTERM'])
    assert.match((await save({ exitCode: null, signal })) ?? '', /model may be incomplete/);
  assert.deepEqual(stored(), [hashOf('complete')]);
  await writeFile(join(ckpt, 'model.tmp'), 'next');
  await rename(join(ckpt, 'model.tmp'), join(ckpt, 'model'));
  assert.equal(await save({ exitCode: null, signal: 'SIGKILL' }), undefined);
  assert.deepEqual(stored(), [hashOf('next')]);
});

test('a log that is open, or that a killed process was writing, is saved with the other files', async (t) => {
  const { ckpt, save, stored } = await setup(t);
  await writeFile(join(ckpt, 'model'), 'weights');
  await utimes(join(ckpt, 'model'), 1, 1);
  await using log = await open(join(ckpt, 'train.log'), 'w');
  assert.equal(await save(), undefined);
  await log.write('loss');
  assert.equal(await save({ exitCode: null, signal: 'SIGKILL' }), undefined);
  assert.deepEqual(stored(), [hashOf('weights'), hashOf('loss')]);
});

test('a step that a signal interrupted is omitted, and the earlier steps are saved', async (t) => {
  const { ckpt, save, checkpoints, assignment } = await setup(t);
  for (const [time, path] of ['step-9/config', 'step-9/model', 'step-10/config'].entries()) {
    await mkdir(join(ckpt, path, '..'), { recursive: true });
    await writeFile(join(ckpt, path), path);
    await utimes(join(ckpt, path), time, time);
  }
  await save({ exitCode: null, signal: 'SIGTERM' });
  const { times, directories, omitted = '' } = checkpoints.find(assignment.taskId) ?? {};
  assert.deepEqual([times, directories?.map(({ path }) => path)], [[0, 1000], ['step-9']]);
  assert.match(omitted, /^step-10 \(incomplete/);
});

test('a snapshot keeps a file that is replaced, and rejects one that is overwritten', async (t) => {
  const { ckpt, directory, workFiles } = await setup(t);
  for (const name of ['a', 'b']) await writeFile(join(ckpt, name), 'old');
  const { id } = await workFiles.openSnapshot(directory, { pattern: 'ckpt', isCheckpoint: true });
  await writeFile(join(ckpt, 'a.tmp'), 'new');
  await rename(join(ckpt, 'a.tmp'), join(ckpt, 'a'));
  await writeFile(join(ckpt, 'b'), 'newer');
  assert.equal(await text(workFiles.readSnapshot(id, 0).body), 'old');
  await assert.rejects(text(workFiles.readSnapshot(id, 1).body), /ckpt\/b changed/);
});

test('links in a checkpoint never lead to a file outside it', async (t) => {
  const { root, ckpt, directory, workFiles, assignment, save, sent, checkpoints } = await setup(t);
  await writeFile(join(root, 'secret'), 'secret');
  await symlink(root, join(ckpt, 'out'));
  await save();
  assert.match(
    checkpoints.find(assignment.taskId)?.omitted ?? '',
    /^out \(a link that leads outside/,
  );
  await rm(ckpt, { recursive: true });
  await symlink(root, ckpt);
  assert.match((await save()) ?? '', /ckpt is no longer a directory/);
  await rm(ckpt);
  await mkdir(ckpt);
  if (process.getuid?.() === 0) {
    await chown(join(directory, 'work'), 1234, 1234);
    await link(join(root, 'secret'), join(ckpt, 'hard'));
    assert.match((await save()) ?? '', /belongs to another user/);
  }
  assert.deepEqual(sent, []);
  const layout = { path: 'new', isReplaced: true, directories: ['a'], mode: 0o755 };
  for (const links of [
    [{ path: 'a/up', target: '../..' }],
    [{ path: 'up', target: 'a/../..' }],
    [{ path: 'root', target: '/' }],
    [
      { path: 'a/up', target: '..' },
      { path: 'a/up/further', target: '../..' },
    ],
  ])
    await assert.rejects(workFiles.placeLayout(assignment, { ...layout, links }), /stay inside/);
});

test('a checkpoint survives a restart of the controller, and is pruned after its task', async (t) => {
  const { ckpt, save, deps, cluster, assignment } = await setup(t);
  await writeFile(join(ckpt, 'step'), '1');
  await save();
  const released: string[] = [];
  const restarted = new Checkpoints({
    ...deps,
    releaseFiles: (hashes) => released.push(...hashes),
  });
  await restarted.start();
  await restarted.prune();
  assert.deepEqual(restarted.neededFiles(), [hashOf('1')]);
  // The task is not in this store, as if it had been pruned from the history.
  cluster.end(assignment.taskId);
  await restarted.prune();
  assert.deepEqual([restarted.referencedFiles(), released], [[], [hashOf('1')]]);
});

test('an account with many checkpoints cannot displace those of another', async (t) => {
  const { deps, cluster } = await setup(t);
  t.mock.method(deps.store, 'tasksOf', async (ids: string[]) => ids.map((id) => newRecord(id)));
  const checkpoints = new Checkpoints({ ...deps, releaseFiles: () => {} });
  const finish = async (id: string, owner: string, count: number) => {
    cluster.handle({ type: 'submit', tasks: [{ ...newRecord(id, spec), owner }] });
    cluster.commit();
    const links = Array.from({ length: count }, (_, at) => ({ path: `${at}`, target: '.' }));
    const content = { files: [], links };
    await checkpoints.save({ task_id: id, attempt: 1, content, abandoned: [] }, 'a');
    cluster.end(id);
  };
  await finish('oldest', 'user:ann', 1);
  const { finishedCheckpointFilesMax: filesMax, snapshotFilesMax: count } = taskLimits;
  for (let at = 0; at < filesMax / count; at++) await finish(`flood${at}`, 'user:bob', count);
  await checkpoints.prune();
  const kept = ['oldest', 'flood0', 'flood1'].filter((id) => checkpoints.find(id));
  assert.deepEqual(kept, ['oldest', 'flood1']);
});

test('settings that a checkpoint cannot honour are rejected', () => {
  const cases: readonly Partial<TaskSpec>[] = [
    { verify: 2 },
    { reuse: true },
    { allow_untrusted: true },
    { lifetime: 'service' },
    { checkpoint: { path: '.' } },
    { checkpoint: { path: '.muster-uploads/seed-0' } },
    { checkpoint: { path: 'ckpt-{}' } },
    { checkpoint: { path: '.cache' }, caches: ['pip'] },
  ];
  for (const fields of cases) assert.ok(checkSpec({ ...spec, ...fields }), JSON.stringify(fields));
});
