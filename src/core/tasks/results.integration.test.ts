/**
 * Crosses each kind of result with each fate of its upload, and with everything that deletes files. The
 * result must still be readable afterwards. The same deletion must take a result that its owner has fetched.
 *
 * A node's directories and hooks, and a controller's blob store and retention, are the real ones.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { isWhollyStored, resultsOf } from '../../domain/tasks/results.ts';
import { MusterError } from '../../lib/errors.ts';
import { Removals, type Target } from '../../platform/removals/controller.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { finishedTask, insert } from '../../platform/store/testing/records.ts';
import { attemptResult } from '../scheduler/attempt-result.ts';
import { type AttemptStorage, confinedStorage } from '../task-files/attempt-storage.ts';
import { FileBlobs } from '../task-files/blob-store.ts';
import { logReader } from '../task-files/follow-file.ts';
import { useAttemptDirectories } from '../task-files/testing/attempt-directories.ts';
import type { ExitedAttempt } from '../worker/node/attempt-hook.ts';
import { readReport, retainedPartsOf } from '../worker/node/attempt-report.ts';
import { HookRunner } from '../worker/node/hook-runner.ts';
import { outputsHook } from '../worker/node/hooks/outputs.ts';
import { stdoutHook } from '../worker/node/hooks/stdout.ts';
import { undeclaredFilesHook } from '../worker/node/hooks/undeclared-files.ts';
import { TransferTimer } from '../worker/node/transfer-timer.ts';
import { OnlyCopies } from './controller/only-copies.ts';
import { resultDependants } from './controller/result-dependants.ts';
import { Retention } from './controller/retention.ts';

const { root, started, filesOf } = useAttemptDirectories();
const log = { debug() {}, info() {}, warn() {}, error() {} };
const dayMs = 24 * 3600_000;
const nodeId = 'nas';

interface Kind {
  /** Where the command writes, in the attempt's directory. */
  readonly path: string;
  readonly spec?: Partial<Assignment['spec']>;
  readonly isUntrusted?: boolean;
}

const kinds: Record<string, Kind> = {
  'a named output': { path: 'work/model.pt', spec: { outputs: ['model.pt'] } },
  'a changed file': { path: 'work/model.pt', spec: { output_changes: true } },
  'a changed file on an untrusted node': {
    path: 'work/model.pt',
    spec: { output_changes: true },
    isUntrusted: true,
  },
  'a file beside a misspelt output': { path: 'work/model.pt', spec: { outputs: ['modle.pt'] } },
  'a long stdout': { path: 'stdout' },
};
const byProduct: Kind = { path: 'work/.cache', spec: { output_changes: true } };

/** Starts a node and a controller that share a manual clock. */
async function startWorld(t: TestContext) {
  const clock = new ManualClock();
  const disk = { isFull: false };
  const storage: AttemptStorage = {
    ...confinedStorage,
    open(path) {
      const directory = confinedStorage.open(path);
      const statfs = directory.statfs.bind(directory);
      return Object.assign(directory, {
        statfs: () => Object.assign(statfs(), disk.isFull && { bavail: 0 }),
      });
    },
  };
  const startNode = () => started({ clock, storage, endedMax: 50 });
  let directories = await startNode();
  let workFiles = filesOf(directories);
  const blobs = new FileBlobs(join(root, 'blobs'), clock);
  await blobs.start();
  Object.defineProperty(blobs, 'isDiskLow', { get: () => disk.isFull });
  const store = createMemoryStore();
  await store.open();
  const onlyCopies: OnlyCopies = new OnlyCopies({
    store,
    hasNode: () => true,
    unfetchedOf: (task) => retention.fetched.unfetchedOf(task),
  });
  const retention = new Retention({
    store,
    blobs,
    clock,
    log,
    nodeId: 'a',
    controllerIds: () => ['a'],
    checkpoints: { referencedFiles: () => [], prune: async () => {} },
    uploads: { isAwaited: () => false, release() {}, releaseFetched() {}, setUnfetched() {} },
    fileRetention: { bytesMax: 1 << 20, accountBytesMax: null, ageMsMax: 30 * dayMs },
    neededFiles: () => new Set(),
    hasOnlyCopy: (id) => onlyCopies.has(id),
  });
  t.after(() => retention.stop());
  const dependants = resultDependants(store, retention.fetched, onlyCopies);
  let count = 0;

  async function run(
    kind: Kind,
    { isRefused = false, owner = 'user:ada', sizeBytes = 20_000 } = {},
  ) {
    const { id, ...record } = finishedTask(++count, { owner, nodeId, attempt: 1, group: null });
    const spec = { command: ['train'], ...kind.spec };
    const assignment = {
      taskId: id,
      attempt: 1,
      leaseMs: 1,
      spec,
      ...(kind.isUntrusted && { isUntrusted: true }),
    };
    const directory = await directories.create(assignment);
    const content = id.padEnd(sizeBytes, '.');
    await writeFile(join(directory, kind.path), content);
    const add = async (body: Readable) => {
      if (!isRefused) return (await blobs.add(body, taskLimits.blobBytesMax)).sha256;
      body.destroy();
      throw new MusterError('CONFLICT', 'the node has no current attempt of the task');
    };
    const files = {
      storeFile: async (read: () => Promise<Readable>) => add(await read()),
    };
    const readLog = logReader(directories, clock);
    const deps = { directories, workFiles, files, readLog, clock, log, nodeName: () => nodeId };
    const attempt: ExitedAttempt = {
      assignment,
      directory,
      exit: {
        exitCode: 0,
        startedAt: 0,
        endedAt: 1,
        isolationLevel: 'none',
        usage: {},
        interrupted: false,
      },
      isUnfinished: false,
      timer: new TransferTimer(clock),
      abort: new AbortController().signal,
      ended: Promise.resolve(),
      reportProgress() {},
    };
    const hooks = new HookRunner([stdoutHook(deps), outputsHook(deps), undeclaredFilesHook()], log);
    const report = await hooks.exited(attempt, await readReport(deps, attempt));
    const { status, result: outcome } = attemptResult(assignment, null, report.outcome, false);
    const state = status === 'completed' ? status : 'failed';
    const task: TaskRecord = { ...record, id, state, outcome };
    await store.commit([insert(task), ...onlyCopies.entriesFor([task])]);
    await directories.retire(assignment, retainedPartsOf(report));
    const onNode = join(root, 'ended', `${id}.1`, kind.path);
    /** Whether the home that the task's record names has the content. */
    async function exists(): Promise<boolean> {
      const { outcome: stored = null } = (await store.task(id)) ?? {};
      const [result] = resultsOf(stored);
      if (result === undefined) return false;
      if (result.home === 'record') return atob(stored?.stdout?.tail_base64 ?? '') === content;
      if (!result.blob) return existsSync(onNode) && (await readFile(onNode, 'utf8')) === content;
      const blob = await blobs.get(result.blob.sha256);
      return blob !== undefined && (await text(blob.stream)) === content;
    }
    return { task, exists, onNode };
  }

  /** Performs the node's periodic check. */
  async function releaseOnlyCopies(): Promise<void> {
    const held = (await directories.onlyCopies()).map(({ taskId, attempt }) => ({
      task_id: taskId,
      attempt,
    }));
    for (const { task_id: taskId, attempt } of await onlyCopies.released(held, nodeId))
      await directories.releaseOnlyCopy({ taskId, attempt });
  }

  async function restartNode(): Promise<void> {
    workFiles.stop();
    directories.stop();
    directories = await startNode();
    workFiles = filesOf(directories);
  }

  /** Lets time pass, and then runs every cleanup. */
  async function cleanUp(afterMs: number): Promise<void> {
    clock.advance(afterMs);
    await directories.reclaimSpace();
    await retention.run();
  }

  const removals = new Removals(() => [{ dependants }]);
  return { run, cleanUp, releaseOnlyCopies, restartNode, disk, store, retention, removals };
}

type World = Awaited<ReturnType<typeof startWorld>>;

const deletions: Record<string, (world: World) => Promise<void>> = {
  async age({ cleanUp }) {
    await cleanUp(0);
    await cleanUp(400 * dayMs);
  },
  async 'the size of the history'({ store, retention, cleanUp }) {
    const prune = store.prune.bind(store);
    store.prune = (bounds) => prune({ ...bounds, finishedTasksMax: 0, perOwnerMin: 0 });
    await retention.scan();
    retention.start();
    await cleanUp(3600_000);
  },
  async 'a full disk'({ disk, cleanUp }) {
    disk.isFull = true;
    for (let round = 0; round < 20; round++) await cleanUp(3600_000);
  },
  async "another account's work"({ run, cleanUp }) {
    for (let item = 0; item < 50; item++) await run(byProduct, { owner: 'user:ben' });
    await run({ path: 'stdout' }, { owner: 'user:ben', sizeBytes: 2 << 20 });
    await cleanUp(3600_000);
  },
};

const cases = Object.entries(kinds).flatMap(([name, kind]) =>
  [false, true].map((isRefused) => ({
    name: isRefused ? `${name}, whose upload was refused` : name,
    kind,
    isRefused,
  })),
);

for (const [cause, apply] of Object.entries(deletions))
  test(`${cause} deletes a result only after its owner has fetched it`, async (t) => {
    const world = await startWorld(t);
    const pairs = [];
    for (const { name, kind, isRefused } of cases) {
      const fetched = await world.run(kind, { isRefused });
      world.retention.fetched.record(fetched.task);
      pairs.push({ name, fetched, unfetched: await world.run(kind, { isRefused }) });
    }
    await world.restartNode();
    await world.releaseOnlyCopies();
    await apply(world);
    for (const { name, fetched, unfetched } of pairs) {
      // A log has no time limit on its node.
      const staysAsLog = cause === 'age' && fetched.task.outcome?.only_on_node?.stdout;
      if (!staysAsLog) await until(`${name} is deleted`, async () => !(await fetched.exists()));
      assert.ok(await unfetched.exists(), name);
    }
  });

test('a removal that would lose a result needs consent, until the result is fetched', async (t) => {
  const { run, removals, retention } = await startWorld(t);
  const node: Target = { kind: 'node', id: nodeId, name: nodeId };
  for (const { name, kind, isRefused } of cases) {
    const { task } = await run(kind, { isRefused });
    const own: Target = { kind: 'task', id: task.id, name: task.id };
    const refusal = { code: 'CONFLICT', details: new RegExp(task.id) };
    await assert.rejects(removals.consent([own]), refusal, name);
    if (isWhollyStored(task.outcome)) await removals.consent([node]);
    else await assert.rejects(removals.consent([node]), refusal, name);
    await removals.consent([own, node], { accept_loss: true });
    retention.fetched.record(task);
    await removals.consent([own, node]);
  }
});

test('a short stdout keeps its task in the history, and needs consent, until it is fetched', async (t) => {
  const world = await startWorld(t);
  const short = () => world.run({ path: 'stdout' }, { sizeBytes: 100 });
  const fetched = await short();
  const unfetched = await short();
  world.retention.fetched.record(fetched.task);
  const targetOf = ({ id }: TaskRecord): Target[] => [{ kind: 'task', id, name: id }];
  await world.removals.consent(targetOf(fetched.task));
  await assert.rejects(world.removals.consent(targetOf(unfetched.task)), { code: 'CONFLICT' });
  for (const apply of Object.values(deletions)) await apply(world);
  assert.deepEqual([await fetched.exists(), await unfetched.exists()], [false, true]);
});

test('a refused upload of files fails the task, and no refused result can be reused', async (t) => {
  const { run } = await startWorld(t);
  for (const [name, kind] of Object.entries(kinds)) {
    const { task } = await run(kind, { isRefused: true });
    const mayStay = kind.isUntrusted || kind.path === 'stdout';
    assert.equal(task.state, mayStay ? 'completed' : 'failed', name);
    assert.equal(isWhollyStored(task.outcome), false, name);
  }
});

test('a by-product is no result, and expires', async (t) => {
  const { run, cleanUp } = await startWorld(t);
  const tasks = [await run(byProduct), await run({ ...byProduct, isUntrusted: true })];
  for (const { task, onNode } of tasks)
    assert.deepEqual([resultsOf(task.outcome), existsSync(onNode)], [[], true]);
  await cleanUp(taskLimits.workDirectoryRetentionMs);
  await until('the files are deleted', () => !tasks.some(({ onNode }) => existsSync(onNode)));
});
