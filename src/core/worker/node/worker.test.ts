/** Tests the worker and its hook runner in one process, with a fake driver and fake directories. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { DriverEvents, DriverExit, Launch } from '../../../execution/ports.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { OutgoingMessage } from '../../../platform/link/model/messages.ts';
import { assignDraft, cancelDraft, recallDraft } from '../../scheduler/outbox.ts';
import { defaultPolicy } from '../../scheduler/placement/node-policy.ts';
import { message, newRecord } from '../../scheduler/testing/cluster.ts';
import type {
  RetainedParts,
  UnfinishedAttempt,
} from '../../task-files/ports/attempt-directories.ts';
import { type AttemptHook, InitFailure, type StartedAttempt } from './attempt-hook.ts';
import { withReason, withUnstoredFiles } from './attempt-report.ts';
import { Worker } from './worker.ts';
import type { WorkerDeps } from './worker-deps.ts';

const key = { taskId: 't', attempt: 1 };
const leftBehind: UnfinishedAttempt = {
  assignment: { ...key, spec: { command: ['true'] }, leaseMs: 30_000 },
  directory: '/t',
  pauses: { totalMs: 0, ranMs: null },
  isInSetup: false,
};

/**
 * Starts a worker with the hooks `a` and `b`. `calls` records their steps and the worker's I/O. The fakes
 * never wait, so one turn of the event loop completes everything that an event causes.
 */
async function startWorker(
  t: TestContext,
  steps: { a?: Partial<AttemptHook>; b?: Partial<AttemptHook> } = {},
  unfinished: readonly UnfinishedAttempt[] = [],
) {
  const calls: string[] = [];
  const warnings: unknown[] = [];
  const logged: string[] = [];
  const sent: OutgoingMessage[] = [];
  const launches: Launch[] = [];
  const retired: RetainedParts[] = [];
  let events: DriverEvents | undefined;
  const record = <Result>(call: string, result: Result) => {
    calls.push(call);
    return result;
  };
  const hook = (name: 'a' | 'b'): AttemptHook => ({
    name,
    reserve: async (assignment) => record(`${name}.reserve`, assignment),
    prepare: async () => record(`${name}.prepare`, undefined),
    launched: () => record(`${name}.launched`, undefined),
    adopt: async () => record(`${name}.adopt`, undefined),
    started: () => record(`${name}.started`, undefined),
    exited: async (_attempt, report) => record(`${name}.exited`, report),
    ...steps[name],
  });
  const ignore = () => {};
  const fakes = {
    driver: {
      async start(handlers: DriverEvents) {
        events = handlers;
        return {
          driver: 'exec',
          isolationLevels: ['none'],
          ownUid: false,
          limits: 'none',
          limitations: [],
        };
      },
      stop: ignore,
      launch: async (launch: Launch) => record('launch', void launches.push(launch)),
      adopt: async () => record('adopt', 'running'),
      signal: async (_key: unknown, signal: string) => record(signal, undefined),
    },
    directories: {
      start: ignore,
      stop: ignore,
      saveEnding: async () => {},
      isWritable: true,
      unfinished: async () => unfinished,
      create: async () => record('create', '/t'),
      summarize: async () => {
        const empty = { size_bytes: 0, tail_base64: '' };
        const written = { files: [], count: 0, diskBytes: 0 };
        return { stdout: empty, stderr: empty, written, hasRoom: true };
      },
      retire: async (_key: unknown, parts: RetainedParts) => void retired.push(parts),
    },
    workFiles: { stop: ignore, explainStartFailure: async () => undefined },
    replicaStore: { load: async () => [], save: async () => {}, remove: async () => {} },
    clock: { now: () => 0, wallNow: () => 0, after: () => ignore },
  };
  const worker = new Worker({
    housekeeping: { containerLevel: async () => 'container' },
    readLog: () => Promise.reject(new Error('these tests read no log')),
    // The worker calls no other method in these tests.
    ...(fakes as unknown as Pick<WorkerDeps, keyof typeof fakes | 'files'>),
    hooks: [hook('a'), hook('b')],
    log: {
      debug: ignore,
      info: (text) => void logged.push(text),
      warn: (_text, fields) => void warnings.push(fields),
      error: (text, fields) => assert.fail(`${text}: ${JSON.stringify(fields)}`),
    },
    gpus: { access: () => ({ devices: [], env: {} }) },
    baseEnv: {},
    clusterAccess: async () => ({ caPem: '' }),
    nodeName: () => 'nas',
    sharedDirectory: async ({ source }) => ({ path: source }),
    lend: ({ isolationLevels }) => ({
      capacity: { milliCpus: 4000, memoryBytes: 2 ** 32 },
      closedReason: null,
      whenClosed: 'finish',
      drivers: new Set(['exec']),
      isolationLevels: new Set(isolationLevels),
      policy: { ...defaultPolicy, allow_unisolated: true },
    }),
    onDiskUnwritable: ignore,
    onServingChanged: ignore,
    register: ignore,
    send: (draft) => sent.push(draft) > 0,
  });
  t.after(() => worker.stop());
  await worker.start();
  const receive = async (draft: OutgoingMessage) => {
    worker.message(message(draft));
    await settle();
  };
  return {
    worker,
    warnings,
    logged,
    launches,
    retired,
    /** Returns the calls since the last time. */
    calls: () => calls.splice(0),
    assign: (spec: Partial<TaskSpec> = {}) =>
      receive(
        assignDraft(
          { ...newRecord('t', spec), attempt: 1 },
          { leaseMs: 30_000, account: 'ada', gpus: [] },
        ),
      ),
    cancel: () => receive(cancelDraft({ task_id: 't', attempt: 1 }, 'SIGTERM', false)),
    recall: () => receive(recallDraft({ task_id: 't', attempt: 1 }, 'moved')),
    acknowledge: () =>
      receive({ message_type: 'ack', data: { original_message_id: 't/1/result' } }),
    start: (ageMs = 0) => events?.started(key, 0, ageMs),
    async exit(exit: Partial<DriverExit> = {}) {
      const times = { startedAt: 0, endedAt: 1 };
      events?.exited(key, {
        exitCode: 0,
        interrupted: false,
        usage: {},
        isolationLevel: 'none',
        ...times,
        ...exit,
      });
      await settle();
    },
    /** The status and the reason of each result that was sent. */
    outcomes: () =>
      sent.flatMap(({ message_type: type, data }) => (type === 'task_result' ? [data.result] : [])),
    results: () =>
      sent.flatMap(({ message_type: type, data }) =>
        type === 'task_result' ? [[data.status, data.result.reason]] : [],
      ),
  };
}

test('hooks run in list order at each step of an attempt', async (t) => {
  const rig = await startWorker(t);
  await rig.assign();
  assert.deepEqual(rig.calls(), [
    ...['a.reserve', 'b.reserve', 'create', 'a.prepare', 'b.prepare'],
    ...['launch', 'a.launched', 'b.launched'],
  ]);
  rig.start();
  assert.deepEqual(rig.calls(), ['a.started', 'b.started']);
  await rig.exit();
  assert.deepEqual(rig.calls(), ['a.exited', 'b.exited']);
  assert.deepEqual(rig.results(), [['completed', undefined]]);
});

test('the results of a hook reach later hooks and the launch', async (t) => {
  const rig = await startWorker(t, {
    a: {
      reserve: async (assignment) => ({ ...assignment, ports: { http: 8000 } }),
      prepare: async () => ({ image: 'id' }),
    },
    b: { prepare: async (_attempt, { image }) => ({ secrets: { SEEN: image ?? '' } }) },
  });
  await rig.assign();
  const [{ image, secrets, env } = assert.fail()] = rig.launches;
  assert.deepEqual([image, secrets, env['PORT']], ['id', { SEEN: 'id' }, '8000']);
});

for (const step of ['reserve', 'prepare'] as const) {
  for (const [code, status] of [
    ['INVALID_ARGUMENT', 'failed'],
    ['UNAVAILABLE', 'lost'],
  ] as const) {
    test(`${code} in ${step} prevents the launch, and the attempt is ${status}`, async (t) => {
      const reject = () => Promise.reject(new MusterError(code, 'no input'));
      const rig = await startWorker(t, { a: { [step]: reject } });
      await rig.assign();
      assert.deepEqual(rig.calls(), step === 'reserve' ? [] : ['a.reserve', 'b.reserve', 'create']);
      assert.deepEqual(rig.results(), [[status, 'no input']]);
    });
  }
}

for (const name of ['a', 'b'] as const) {
  test(`cancelling a task while hook ${name} prepares it prevents all later steps`, async (t) => {
    const rig = await startWorker(t, {
      [name]: {
        prepare: async ({ abort }) => void (await once(abort, 'abort')),
      } satisfies Partial<AttemptHook>,
    });
    await rig.assign();
    rig.calls();
    await rig.cancel();
    assert.deepEqual(rig.calls(), ['SIGTERM']);
    assert.equal(rig.results()[0]?.[0], 'cancelled');
  });
}

test('a hook that fails after the launch is logged, and affects neither other hooks nor the result', async (t) => {
  const fail = () => {
    throw new MusterError('INTERNAL', 'broken');
  };
  const rig = await startWorker(t, { a: { launched: fail, started: fail, exited: fail } });
  await rig.assign();
  rig.start();
  await rig.exit();
  assert.deepEqual(rig.calls().slice(-3), ['b.launched', 'b.started', 'b.exited']);
  assert.deepEqual(rig.results(), [['completed', undefined]]);
  const warning = { hook: 'a', ...key, problem: 'broken' };
  assert.deepEqual(rig.warnings, [warning, warning, warning]);
});

test('each hook adds to the report of the previous one, which decides what is retained', async (t) => {
  const where = { nodeName: 'nas', taskId: 't' };
  const rig = await startWorker(t, {
    a: { exited: async (_attempt, report) => withUnstoredFiles(report, 'first', where) },
    b: { exited: async (_attempt, report) => withReason(report, `${report.outcome.reason}!`) },
  });
  await rig.assign();
  await rig.exit();
  const reason = 'first; its files are retained on nas: muster fetch t!';
  assert.deepEqual(rig.results(), [['failed', reason]]);
  await rig.acknowledge();
  assert.deepEqual(rig.retired, [
    { output: false, work: true, undeclaredBytes: 0, isOnlyCopy: true },
  ]);
});

for (const cause of ['the command exits', 'the worker stops']) {
  test(`background work is started once, and ends when ${cause}`, async (t) => {
    const started: StartedAttempt[] = [];
    const rig = await startWorker(t, { a: { started: (attempt) => void started.push(attempt) } });
    await rig.assign();
    rig.start();
    rig.start();
    const states = () => started.map(({ finished }) => finished.aborted);
    assert.deepEqual(states(), [false]);
    await (cause === 'the command exits' ? rig.exit() : rig.worker.stop());
    assert.deepEqual(states(), [true]);
  });
}

test('a worker that stops logs that tasks keep running, if it has any', async (t) => {
  for (const hasTask of [true, false]) {
    const rig = await startWorker(t);
    await rig.assign();
    rig.start();
    if (!hasTask) await rig.exit();
    await rig.worker.stop();
    assert.equal(rig.logged.join().includes('tasks keep running'), hasTask);
  }
});

test('a hook decides when an attempt serves requests, and can fail it', async (t) => {
  let attempt: StartedAttempt | undefined;
  const rig = await startWorker(t, { a: { started: (started) => void (attempt = started) } });
  await rig.assign();
  rig.start();
  assert.equal(rig.worker.find(key)?.serving, 'no');
  const readiness = { is_ready: true, ports: {} };
  attempt?.reportReadiness(readiness);
  assert.equal(rig.worker.find(key)?.serving, 'ready');
  assert.deepEqual(rig.worker.attempts()[0]?.readiness, readiness);
  attempt?.fail('no response');
  assert.equal(rig.calls().at(-1), 'SIGTERM');
  await rig.exit();
  assert.equal(rig.worker.find(key)?.serving, 'no');
  assert.deepEqual(rig.results(), [['failed', 'no response']]);
});

const initHook: Partial<AttemptHook> = {
  async prepare(attempt, prepared) {
    const exit = await attempt.runInit({ command: ['init'] }, prepared);
    if (exit.exitCode !== 0) throw new InitFailure(exit, 'setup_failed', 'init failed');
  },
};

test('an init command runs before later hooks, which do not see its start or exit', async (t) => {
  const rig = await startWorker(t, { a: initHook });
  await rig.assign({ lifetime: 'service' });
  rig.calls();
  rig.start();
  assert.equal(rig.worker.attempts()[0]?.state, 'starting');
  await rig.exit();
  assert.deepEqual(rig.calls(), ['b.prepare', 'launch', 'a.launched', 'b.launched']);
  assert.deepEqual(
    rig.launches.map(({ command }) => command),
    [['init'], ['true']],
  );
  rig.start();
  assert.deepEqual(rig.calls(), ['a.started', 'b.started']);
  assert.equal(rig.worker.attempts()[0]?.state, 'running');
});

test('a recall gives back an attempt that waits in a hook or runs an init command', async (t) => {
  const waiting = await startWorker(t, {
    b: { prepare: async ({ abort }) => void (await once(abort, 'abort')) },
  });
  const building = await startWorker(t, { a: initHook });
  await Promise.all([waiting.assign(), building.assign()]);
  building.start();
  await Promise.all([waiting.recall(), building.recall()]);
  await building.exit();
  for (const rig of [waiting, building]) {
    assert.deepEqual(rig.results(), [['returned', 'moved']]);
    assert.equal(rig.outcomes()[0]?.reason_code, 'given_back');
    assert.ok(rig.launches.every(({ command }) => command[0] === 'init'));
  }
});

test('a recall is ignored once the command has been launched, even before it has started', async (t) => {
  const rig = await startWorker(t);
  await rig.assign();
  rig.calls();
  await rig.recall();
  assert.deepEqual([rig.calls(), rig.results()], [[], []]);
});

test('the failure of an init command is the result of the attempt', async (t) => {
  const rig = await startWorker(t, { a: initHook });
  await rig.assign();
  rig.calls();
  rig.start();
  await rig.exit({ exitCode: 3 });
  assert.deepEqual([rig.calls(), rig.results()], [[], [['failed', 'init failed']]]);
  assert.equal(rig.outcomes()[0]?.reason_code, 'setup_failed');
});

test('a command that never ran is reported with a reason code', async (t) => {
  const rig = await startWorker(t);
  await rig.assign();
  await rig.exit({ exitCode: 127, neverRan: true });
  assert.equal(rig.outcomes()[0]?.reason_code, 'not_started');
});

test('an attempt is reported as never launched only if none of its commands can have run', async (t) => {
  const fail = () => Promise.reject(new MusterError('UNAVAILABLE', 'no input'));
  const fresh = await startWorker(t, { b: { prepare: fail } });
  await fresh.assign();
  const afterInit = await startWorker(t, { a: initHook, b: { prepare: fail } });
  await afterInit.assign();
  await afterInit.exit();
  const adopted = await startWorker(t, { a: { adopt: fail } }, [leftBehind]);
  await adopted.exit();
  assert.deepEqual(
    [fresh, afterInit, adopted].map((rig) => rig.outcomes().map((it) => it.never_launched)),
    [[true], [undefined], [undefined]],
  );
});

test('a refusal for the VOLUME paths of an image reports the paths as data', async (t) => {
  const reason = { code: 'image_volumes', paths: ['/db'] } as const;
  const prepare = () => Promise.reject(new MusterError('UNAVAILABLE', 'any text', { reason }));
  const rig = await startWorker(t, { a: { prepare } });
  await rig.assign();
  assert.deepEqual(rig.outcomes()[0]?.volume_paths, ['/db']);
});

test('an adopted attempt is not prepared again, and keeps serving requests', async (t) => {
  let ageMs = 0;
  const rig = await startWorker(t, { b: { started: (attempt) => void (ageMs = attempt.ageMs) } }, [
    leftBehind,
  ]);
  rig.start(7000);
  assert.deepEqual([ageMs, rig.worker.find(key)?.serving], [7000, 'ready']);
  await rig.exit();
  assert.deepEqual(rig.calls(), [
    'a.adopt',
    'b.adopt',
    'adopt',
    'a.started',
    'a.exited',
    'b.exited',
  ]);
  assert.deepEqual(rig.results(), [['completed', undefined]]);
});

for (const order of ['before', 'after'])
  test(`a superseded attempt that is found ${order} its successor is retired`, async (t) => {
    const assignment = { ...leftBehind.assignment, attempt: 2 };
    const found = [leftBehind, { ...leftBehind, assignment, directory: '/t.2' }];
    const rig = await startWorker(t, {}, order === 'before' ? found : found.toReversed());
    assert.equal(rig.worker.find(assignment)?.directory, '/t.2');
    assert.deepEqual(rig.retired, [{ output: true, work: false }]);
    assert.deepEqual(rig.calls(), ['a.adopt', 'b.adopt', 'adopt']);
  });

test('an attempt that a hook cannot adopt is killed and lost', async (t) => {
  const adopt = () => Promise.reject(new MusterError('UNAVAILABLE', 'cannot resume'));
  const rig = await startWorker(t, { a: { adopt } }, [leftBehind]);
  rig.start();
  assert.equal(rig.worker.find(key)?.serving, 'no');
  await rig.exit();
  assert.deepEqual(rig.calls(), ['adopt', 'SIGKILL']);
  assert.deepEqual(rig.results(), [['lost', 'cannot resume']]);
});

test('a container that may no longer run in the engine gets advice that needs no owner', async (t) => {
  const rig = await startWorker(t);
  await rig.assign({ container_id: 'kept' });
  assert.match(String(rig.results()), /outside the engine.*muster deploy --force-recreate/);
});
