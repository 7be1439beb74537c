/** Tests the worker with real processes and files, against misbehaving tasks and failing disks. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readdir, utimes, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import type { RegionFiles } from '../../src/apps/memory/ports.ts';
import { replicaFilesIn } from '../../src/apps/recovery/replica-files.ts';
import { defaultPolicy } from '../../src/core/scheduler/placement/node-policy.ts';
import { FileAttemptDirectories } from '../../src/core/task-files/attempt-directories.ts';
import { logReader } from '../../src/core/task-files/follow-file.ts';
import { workDirectoriesStep } from '../../src/core/task-files/launch-step.ts';
import { ProcessWorkFiles } from '../../src/core/task-files/work-files.ts';
import { Worker } from '../../src/core/worker/node/worker.ts';
import type { WorkerDeps } from '../../src/core/worker/node/worker-deps.ts';
import { attemptHooks, type HookDeps } from '../../src/daemon/node/attempt-hooks.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { ExecDriver } from '../../src/execution/exec-driver/exec-driver.ts';
import { imageCacheFor } from '../../src/execution/images/testing/image-cache.ts';
import { withLaunchSteps } from '../../src/execution/launch-steps.ts';
import { LoopbackPorts } from '../../src/execution/network/loopback-ports.ts';
import { AttemptNetworks } from '../../src/execution/network/network-namespaces.ts';
import { FrameDecoder } from '../../src/lib/rpc/frames.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSystemRandom } from '../../src/lib/system/random.ts';
import { readConfigFile } from '../../src/platform/config/config-file.ts';
import { loadConfig } from '../../src/platform/config/model/config.ts';
import type { DataOf, OutgoingMessage } from '../../src/platform/link/model/messages.ts';
import { PrivilegedConnection } from '../../src/privileged/client/connection.ts';
import { remoteWorkloads } from '../../src/privileged/client/remote-workloads.ts';
import { privilegedSocketPath, runDirectory } from '../../src/privileged/paths.ts';
import { type SessionSettings, startSession } from '../../src/privileged/server/session.ts';
import type { Workloads } from '../../src/privileged/workloads.ts';
import { makeImage, needsBusybox } from '../support/images.ts';
import { createSmallDisk, smallDiskSkipReason } from '../support/small-disk.ts';
import { startRegistry } from '../support/test-registry.ts';
import { until } from '../support/until.ts';
import { journalLinesOf } from './driver-exec.ts';
import { makeRoot, removeRoot } from './driver-world.ts';

type Result = DataOf<'task_result'>;

/** A worker without a controller. Its outgoing messages are recorded. */
class Rig {
  readonly worker: Worker;
  readonly root: string;
  /** Drops signals, to simulate attempts in uninterruptible sleep. */
  isUnkillable = false;
  /** Stands in for the remote node that receives a task's memory outputs. */
  store: RegionFiles['store'] = async () => {};
  /** Number of times the worker reported that it cannot write to its disk. */
  fullCount = 0;
  readonly #sent: OutgoingMessage[] = [];

  /** @param clockErrorMs How far the wall clock is ahead of the true time. */
  constructor(root: string, clockErrorMs = 0, remote?: Workloads) {
    this.root = root;
    const real = createSystemClock();
    const clock = { ...real, wallNow: () => real.wallNow() + clockErrorMs };
    const silent = () => undefined;
    const log = { debug: silent, info: silent, warn: silent, error: silent };
    const driver = new ExecDriver({ attemptsDirectory: root, clock, log });
    const signal = driver.signal.bind(driver);
    driver.signal = async (...signalArgs) =>
      this.isUnkillable ? undefined : signal(...signalArgs);
    const directories = new FileAttemptDirectories({ root, clock });
    const shared = {
      driver: remote?.driver ?? withLaunchSteps(driver, [workDirectoriesStep(directories)]),
      directories: remote?.directories ?? directories,
      readLog: logReader(remote?.directories ?? directories, clock),
      images: imageCacheFor(driver, join(root, 'image-cache')),
      imageIds: { save: async () => {}, find: async () => undefined },
      workFiles: new ProcessWorkFiles({ directories: remote?.directories ?? directories, clock }),
      // No task in these tests transfers files to or from a controller.
      files: {} as WorkerDeps['files'],
      clock,
      log,
      nodeName: () => 'test',
    };
    const responses: Readonly<Record<string, object>> = {
      checkpoint_request: { files: [], links: [] },
      region_access_request: {
        node: 'nas',
        node_id: 'nas',
        host: 'nas',
        port: 9999,
        ticket: '',
        ca_pem: '',
      },
    };
    const hooks = attemptHooks({
      probe: { diskFreeBytes: async () => 2 ** 40 },
      sampler: { onSample() {}, hurry() {}, nextSample: async () => {} },
      machineMode: { isLent: () => false },
      sharesPrivateImages: false,
      ...shared,
      ports: new LoopbackPorts(createSystemRandom(), new AttemptNetworks(root)),
      identity: { nodeId: 'test', sign: () => new Uint8Array(64) },
      forwardOutput: null,
      // The tasks of these tests read no other response.
      link: { request: async (kind: string) => responses[kind] ?? {} } as HookDeps['link'],
      regionFiles: async () => ({
        fetch: async () => {},
        store: (...args) => this.store(...args),
      }),
    });
    this.worker = new Worker({
      housekeeping: { containerLevel: async () => null },
      ...shared,
      hooks,
      replicaStore: replicaFilesIn(`${root}/replicas`, 'test'),
      onServingChanged: () => {},
      gpus: { access: () => ({ devices: [], env: {} }) },
      clusterAccess: async () => ({ caPem: '' }),
      baseEnv: { PATH: '/usr/local/bin:/usr/bin:/bin' },
      sharedDirectory: async ({ source }) => ({ path: source }),
      lend: ({ isolationLevels }) => ({
        capacity: { milliCpus: 1e9, memoryBytes: 2 ** 50 },
        closedReason: null,
        whenClosed: 'finish',
        drivers: new Set(['exec']),
        isolationLevels: new Set(isolationLevels),
        policy: { ...defaultPolicy, allow_unisolated: true },
      }),
      register: () => undefined,
      onDiskUnwritable: () => {
        this.fullCount += 1;
      },
      send: (message) => {
        this.#sent.push(message);
        return true;
      },
    });
  }

  assign(taskId: string, script: string, spec: Partial<TaskSpec> = {}, series?: string): void {
    this.worker.message({
      message_type: 'task_assign',
      message_id: `${taskId}/1/assign`,
      timestamp: '',
      sender_id: 'controller',
      target_id: 'node',
      data: {
        task: {
          task_id: taskId,
          attempt: 1,
          task_type: 'exec',
          priority: 2,
          timeout: null,
          payload: { command: ['sh', '-c', script], ...spec },
          requirements: {},
          environment: spec.env ?? {},
          lease_ms: 30_000,
          ...(series !== undefined && { series }),
        },
      },
    });
  }

  acknowledge(taskId: string): void {
    const result = this.#sent.find(
      (it) => it.message_type === 'task_result' && it.data.task_id === taskId,
    );
    this.worker.message({
      message_type: 'ack',
      message_id: `${taskId}/1/ack`,
      timestamp: '',
      sender_id: 'controller',
      target_id: 'node',
      data: { original_message_id: result?.message_id ?? '' },
    });
  }

  cancel(taskId: string): void {
    this.worker.message({
      message_type: 'task_cancel',
      message_id: `${taskId}/1/cancel`,
      timestamp: '',
      sender_id: 'controller',
      target_id: 'node',
      data: { task_id: taskId, attempt: 1, signal: 'SIGTERM' },
    });
  }

  results(): readonly Result[] {
    return this.#sent.flatMap((it) => (it.message_type === 'task_result' ? [it.data] : []));
  }

  /** Waits for the worker to reject the task, and returns the reason. */
  rejectionOf(taskId: string): Promise<string> {
    return until(
      `the rejection of ${taskId}`,
      () =>
        this.#sent
          .flatMap((it) => (it.message_type === 'task_rejected' ? [it.data] : []))
          .find(({ task_id: id }) => id === taskId)?.reason,
    );
  }

  resultOf(taskId: string): Promise<Result> {
    return until(`the result of ${taskId}`, () =>
      this.results().find(({ task_id: id }) => id === taskId),
    );
  }

  isRunning(taskId: string): Promise<boolean> {
    return until(`${taskId} runs`, () =>
      this.#sent.some((it) => it.message_type === 'task_progress' && it.data.task_id === taskId),
    );
  }
}

async function makeWorkers(t: TestContext): Promise<(clockErrorMs?: number) => Promise<Rig>> {
  const root = await makeRoot();
  const rigs: Rig[] = [];
  t.after(async () => {
    await rigs.at(-1)?.worker.endAll();
    for (const { worker } of rigs) await worker.stop();
    await removeRoot(root);
  });
  return async (clockErrorMs) => {
    await rigs.at(-1)?.worker.stop();
    const rig = new Rig(root, clockErrorMs);
    rigs.push(rig);
    await rig.worker.start();
    return rig;
  };
}

describe('a worker', () => {
  test('cancelling a task aborts its endless image pull', async (t) => {
    if (!needsBusybox(t)) return;
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    registry.fault = 'endless';
    const rig = await (await makeWorkers(t))();
    rig.assign('patient', 'true', { image: registry.name, isolation: 'sandbox' });
    await until('the layer download has started', () => registry.endless > 0);
    rig.cancel('patient');
    assert.equal((await rig.resultOf('patient')).status, 'cancelled');
    await until('the layer download is aborted', () => registry.endless === 0);
  });

  test('cancelling a task aborts a stalled upload of its memory outputs', async (t) => {
    const rig = await (await makeWorkers(t))();
    let isUploading = false;
    rig.store = async (_way, _file, _label, signal) => {
      isUploading = true;
      await once(signal, 'abort');
      throw new Error('the upload was aborted');
    };
    rig.assign('a', 'echo x >out', { memory_outputs: ['out'] });
    await until('the upload has started', () => isUploading);
    rig.cancel('a');
    const { status, result } = await rig.resultOf('a');
    assert.deepEqual([status, result.exit_code, result.lacks_outputs], ['failed', 0, true]);
  });

  test('does not upload memory outputs that the task itself could not read', async (t) => {
    const rig = await (await makeWorkers(t))();
    const sent: string[] = [];
    rig.store = async (_way, _content, label) => void sent.push(label);
    const script = 'echo x >own; until [ -e go ]; do sleep 0.1; done';
    rig.assign('a', script, { memory_outputs: ['own', 'foreign'], isolation: 'none' });
    const work = join(rig.root, 'active', 'a.1', 'work');
    await until('the task has written its file', async () =>
      (await readdir(work).catch((): string[] => [])).includes('own'),
    );
    // Simulates a hard link to a file that belongs to the daemon.
    await writeFile(join(work, 'foreign'), 'secret', { mode: 0 });
    await writeFile(join(work, 'go'), '');
    const { result } = await rig.resultOf('a');
    assert.match(
      result.reason ?? '',
      /foreign \(the file (belongs to another user|cannot be read)\)/,
    );
    assert.deepEqual(sent, ['a own']);
  });

  test('reports the result of a task that makes its output unreadable', async (t) => {
    const startWorker = await makeWorkers(t);
    const rig = await startWorker();
    const levels = rig.worker.capabilities?.isolationLevels ?? [];
    const named = (['none', 'limits', 'sandbox'] as const).filter((level) =>
      levels.includes(level),
    );
    for (const isolation of named) {
      rig.assign(isolation, 'echo secret; chmod 0 /proc/self/fd/1 /proc/self/fd/2', { isolation });
      const { status, result } = await rig.resultOf(isolation);
      assert.deepEqual([status, result.exit_code], ['completed', 0]);
      assert.equal(result.stdout?.size_bytes, 7);
    }
  });

  test('fails a task whose child was OOM-killed, unless on_oom is continue', async (t) => {
    const startWorker = await makeWorkers(t);
    const rig = await startWorker();
    if (rig.worker.capabilities?.limits === 'rlimit') return t.skip('needs cgroups');
    const resources = { memory_bytes: 32 << 20 };
    const script = '(tail /dev/zero) & wait; exit 0';
    rig.assign('a', script, { resources });
    rig.assign('b', script, { resources, on_oom: 'continue' });
    const [a, b] = await Promise.all([rig.resultOf('a'), rig.resultOf('b')]);
    assert.deepEqual([a.status, a.result.exit_code, b.status], ['failed', 0, 'completed']);
    assert.match(a.result.reason ?? '', /^OOM killed one of its processes/);
    assert.equal(b.result.usage?.oom_kills, 1);
  });

  test('does not report a stopped preemptible task as completed after a daemon restart', async (t) => {
    const startWorker = await makeWorkers(t);
    const first = await startWorker();
    const script =
      "trap 'until [ -e go ]; do sleep 0.1; done; exit 0' TERM; touch up; while :; do sleep 0.1; done";
    first.assign('a', script, { preemptible: true, grace_ms: 600_000 });
    const directory = join(first.root, 'active', 'a.1');
    const has = async (path: string, name: string) =>
      (await readdir(join(directory, path)).catch((): string[] => [])).includes(name);
    await until('the task handles SIGTERM', () => has('work', 'up'));
    first.cancel('a');
    await until('the reason is saved', () => has('', 'ending.json'));
    const second = await startWorker();
    await writeFile(join(directory, 'work', 'go'), '');
    const { status, result } = await second.resultOf('a');
    assert.deepEqual([status, result.exit_code], ['cancelled', 0]);
  });

  test('sets thread count variables, which the task can override', async (t) => {
    const startWorker = await makeWorkers(t);
    const rig = await startWorker();
    const script = 'echo "$MUSTER_CPUS $OMP_NUM_THREADS $GOMAXPROCS"';
    rig.assign('a', script, { resources: { cpus: 1.5 } });
    rig.assign('b', script, { resources: { cpus: 1 }, env: { OMP_NUM_THREADS: '8' } });
    rig.assign('c', script);
    const printed = async (id: string) => {
      const { stdout } = (await rig.resultOf(id)).result;
      return Buffer.from(stdout?.tail_base64 ?? '', 'base64').toString();
    };
    assert.deepEqual(await Promise.all(['a', 'b', 'c'].map(printed)), [
      '1.5 2 2\n',
      '1 8 1\n',
      '  \n',
    ]);
  });

  test('diagnoses CRLF line endings in a script, and passes 20,000 arguments', async (t) => {
    const startWorker = await makeWorkers(t);
    const rig = await startWorker();
    const levels = rig.worker.capabilities?.isolationLevels ?? [];
    const named = (['none', 'limits', 'sandbox'] as const).filter((level) =>
      levels.includes(level),
    );
    for (const isolation of named) {
      const write = "printf '#!/bin/sh\\r\\necho hi\\r\\n' >a.sh; chmod +x a.sh; exec ./a.sh";
      rig.assign(isolation, write, { isolation, command: ['sh', '-c', write, 'a.sh'] });
      const { status, result } = await rig.resultOf(isolation);
      assert.deepEqual([status, result.exit_code], ['failed', 127]);
      assert.match(result.reason ?? '', /^a\.sh has Windows \(CRLF\) line endings/);
      const many = Array.from({ length: 20_000 }, (_, index) => `${index}`);
      const command = ['sh', '-c', 'exit $(($# / 100))', 'sh', ...many];
      rig.assign(`${isolation}-many`, '', { isolation, command });
      assert.equal((await rig.resultOf(`${isolation}-many`)).result.exit_code, 200);
    }
  });

  test('reports a full disk immediately and marks the attempt lost', {
    skip: smallDiskSkipReason,
  }, async (t) => {
    const disk = createSmallDisk(16);
    const rig = new Rig(disk.directory);
    t.after(async () => {
      await rig.worker.stop();
      disk.remove();
    });
    await rig.worker.start();
    disk.fill();
    rig.assign('a', 'true');
    const { status, result } = await rig.resultOf('a');
    assert.deepEqual([status, rig.fullCount], ['lost', 1], result.reason);
  });

  test('starts and runs tasks despite a thousand damaged attempt directories', async (t) => {
    const startWorker = await makeWorkers(t);
    const { root } = await startWorker();
    await Promise.all(Array.from({ length: 1000 }, (_, i) => makeDamaged(root, `t${i}`, i)));
    const rig = await startWorker();
    rig.assign('new', 'exit 3');
    assert.equal((await rig.resultOf('new')).result.exit_code, 3);
    const known = rig.results().filter(({ task_id: id }) => id !== 'new');
    assert.ok(known.length >= 500 && known.every(({ status }) => status === 'lost'));
  });

  test('reports an exclusive task as lost if its lease expired while the daemon was down', async (t) => {
    const startWorker = await makeWorkers(t);
    const first = await startWorker();
    // Leave 1 s of the 30 s lease.
    first.worker.lease(createSystemClock().now() - 29_000);
    first.assign('a', 'sleep 600', { on_disconnect: 'exclusive' });
    await first.isRunning('a');
    await first.worker.stop();
    await until('the lease guard has killed the attempt', async () =>
      (await journalLinesOf(join(first.root, 'active', 'a.1'))).includes('expired'),
    );
    const { status, result } = await (await startWorker()).resultOf('a');
    assert.deepEqual([status, result.reason], ['lost', 'the lease of the attempt expired']);
  });

  test('returns its tasks on endAll and rejects new ones', async (t) => {
    const rig = await (await makeWorkers(t))();
    rig.assign('a', 'sleep 600');
    await rig.isRunning('a');
    await rig.worker.endAll();
    const { status, result } = await rig.resultOf('a');
    assert.deepEqual([status, result.reason], ['returned', 'the node is being stopped']);
    rig.assign('b', 'true');
    assert.equal(await rig.rejectionOf('b'), 'the node is being stopped');
  });

  test('does not report returned tasks as failed after a restart, even if unacknowledged', async (t) => {
    const startWorker = await makeWorkers(t);
    const first = await startWorker();
    first.assign('a', 'sleep 600');
    await first.isRunning('a');
    await first.worker.endAll();
    // The controller reschedules attempts that are missing from a node's registration.
    const next = await startWorker();
    assert.deepEqual([next.worker.attempts(), next.results()], [[], []]);
  });

  test('endAll does not wait forever for an unkillable attempt', async (t) => {
    const rig = await (await makeWorkers(t))();
    rig.assign('a', 'sleep 600');
    await rig.isRunning('a');
    rig.isUnkillable = true;
    await rig.worker.endAll();
    assert.equal(rig.worker.activeCount, 1);
    rig.isUnkillable = false;
  });

  test('does not time out a task when the wall clock jumps', async (t) => {
    const startWorker = await makeWorkers(t);
    const first = await startWorker();
    first.assign('a', 'until [ -e go ]; do sleep 0.1; done; exit 5', { timeout_ms: 3_600_000 });
    await first.isRunning('a');
    const later = await startWorker(2 * 3_600_000);
    await later.isRunning('a');
    await writeFile(join(later.root, 'active', 'a.1', 'work', 'go'), '');
    const { status, result, execution_time: seconds } = await later.resultOf('a');
    assert.deepEqual([status, result.exit_code], ['failed', 5]);
    assert.ok((seconds ?? 0) < 3600);
  });
});

test('a task makes at most three calls to the privileged process, and gets its result in one message', {
  skip: process.getuid?.() !== 0 && 'only a node that runs as root has a privileged process',
}, async (t) => {
  const home = await makeRoot();
  const attemptsDirectory = join(home, 'attempts');
  await mkdir(runDirectory(home));
  const clock = createSystemClock();
  const configFile = await readConfigFile(home, null);
  const env = { MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };
  const config = loadConfig({ flags: {}, env, file: configFile });
  const calls: string[] = [];
  const server = createServer((socket) => {
    const decoder = new FrameDecoder();
    socket.on('data', (chunk: Buffer) => {
      // The daemon's frames are RPC messages.
      for (const { message } of decoder.push(chunk))
        calls.push((message as { name?: string }).name ?? 'reply');
    });
    // The worker starts no server.
    const servers = {} as SessionSettings['servers'];
    startSession(socket, {
      home,
      attemptsDirectory,
      config,
      configFile,
      clock,
      servers,
      daemonArguments: [],
    });
  });
  await once(server.listen(privilegedSocketPath(home)), 'listening');
  const connection = new PrivilegedConnection(home, clock);
  const rig = new Rig(attemptsDirectory, 0, remoteWorkloads(connection, clock));
  t.after(async () => {
    await rig.worker.stop();
    connection.close();
    server.close();
    await removeRoot(home);
  });
  await rig.worker.start();
  const tasks = Array.from({ length: 20 }, (_, index) => `t${index}`);
  calls.length = 0;
  for (const id of tasks) rig.assign(id, `echo ${id}`, {}, 'g1');
  for (const id of tasks)
    assert.equal(atob((await rig.resultOf(id)).result.stdout?.tail_base64 ?? ''), `${id}\n`);
  for (const id of tasks) rig.acknowledge(id);
  await until(
    'all are retired',
    async () =>
      calls.includes('files.retire') &&
      (await readdir(join(attemptsDirectory, 'active'))).length === 0,
  );
  const { reply = [], ...counts } = Object.groupBy(calls, (name) => name);
  assert.deepEqual(
    Object.entries(counts).map(([name, each]) => [name, each?.length]),
    [
      ['files.create', tasks.length],
      ['driver.launch', tasks.length],
      ['files.retire', 1],
    ],
  );
  // The daemon replies to each event. A task that is not short also has one for its start.
  assert.ok(reply.length <= 2 * tasks.length, `${reply.length} events`);

  // The daemon follows a log through a descriptor, also if it begins before the launch.
  rig.assign('followed', 'echo first; until [ -e go ]; do sleep 0.05; done; echo second');
  const key = { taskId: 'followed', attempt: 1 };
  const work = join(attemptsDirectory, 'active', 'followed.1', 'work');
  await until('the directory exists', async () => existsSync(work));
  const { body } = await rig.worker.readLog(key, 'stdout', {
    offsetBytes: 0,
    ended: new Promise(() => {}),
  });
  assert.equal(String(await once(body, 'data')), 'first\n');
  const [second] = await Promise.all([once(body, 'data'), writeFile(join(work, 'go'), '')]);
  assert.equal(String(second), 'second\n');
  body.destroy();
  await rig.resultOf('followed');
});

const assignment = (taskId: string) =>
  JSON.stringify({ taskId, attempt: 1, spec: { command: ['true'] }, leaseMs: 30_000 });

/** Ways in which a failing disk or a power cut can damage an attempt directory. */
const damages: readonly ((directory: string, taskId: string) => Promise<unknown>)[] = [
  async () => undefined,
  (directory) => writeFile(join(directory, 'assignment.json'), ''),
  (directory) => writeFile(join(directory, 'assignment.json'), 'null'),
  (directory, taskId) => writeFile(join(directory, 'assignment.json'), assignment(taskId)),
  async (directory, taskId) => {
    await writeFile(join(directory, 'assignment.json'), assignment(taskId));
    await mkdir(join(directory, 'runner'));
    await writeFile(join(directory, 'runner', 'claim'), '');
    await utimes(join(directory, 'runner', 'claim'), 1, 1);
  },
  async (directory, taskId) => {
    await writeFile(join(directory, 'assignment.json'), assignment(taskId));
    await writeFile(join(directory, 'runner'), 'a file');
    await mkdir(join(directory, 'stdout', 'deep'), { recursive: true });
  },
  async (directory, taskId) => {
    await writeFile(join(directory, 'assignment.json'), assignment(taskId));
    await writeFile(join(directory, 'pauses.json'), '{"totalMs":');
    await writeFile(join(directory, 'launch.json'), '{"runner":');
    await mkdir(join(directory, 'start'));
    await mkdir(join(directory, 'runner', 'claim'), { recursive: true });
  },
];

async function makeDamaged(root: string, taskId: string, index: number): Promise<void> {
  const directory = join(root, 'active', `${taskId}.1`);
  await mkdir(join(directory, 'work'), { recursive: true });
  await damages[index % damages.length]?.(directory, taskId);
}
