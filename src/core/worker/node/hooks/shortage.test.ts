/** Tests which job a node stops when its memory runs out, and which failures it blames on the machine. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { ManualClock } from '../../../../cluster/membership/enrolment/testing.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import type { DriverExit } from '../../../../execution/ports.ts';
import type { ExitedAttempt, StartedAttempt } from '../attempt-hook.ts';
import type { AttemptReport } from '../attempt-report.ts';
import { shortageHook } from './shortage.ts';

const mib = 2 ** 20;

function machine() {
  const clock = new ManualClock();
  const state = {
    totalBytes: 4096 * mib,
    availableBytes: 2048 * mib,
    oomKills: 0,
    diskBytes: 2 ** 40,
  };
  const sizes = new Map<string, number>();
  const killed: string[] = [];
  const ignore = () => {};
  const hook = shortageHook({
    clock,
    log: { debug: ignore, info: ignore, warn: (text) => assert.fail(text), error: ignore },
    probe: { memory: () => ({ ...state }), diskFreeBytes: async () => state.diskBytes },
    driver: {
      usage: async ({ taskId }) => ({ anon_peak_bytes: sizes.get(taskId) ?? 0 }),
      signal: async ({ taskId }) => void killed.push(taskId),
    },
  });

  /** Starts a job, and returns a function that fails it and resolves with the code of its failure. */
  function start(taskId: string, spec: Partial<TaskSpec> = {}, bytes = 900 * mib, account = 'ada') {
    const finished = new AbortController();
    const assignment = {
      taskId,
      attempt: 1,
      leaseMs: 0,
      account,
      spec: { command: ['work'], ...spec },
    };
    sizes.set(taskId, bytes);
    clock.advance(1);
    // The hook reads no other field of an attempt or its report.
    hook.started?.({
      assignment,
      finished: finished.signal,
      ageMs: 0,
    } as unknown as StartedAttempt);
    return async (exit: Partial<DriverExit> = {}, stderr = '') => {
      finished.abort();
      const attempt = { assignment, exit: { usage: {}, ...exit } } as unknown as ExitedAttempt;
      const outcome = { stderr: { tail_base64: btoa(stderr) } };
      const report = { outcome, isSuccess: exit.exitCode === 0 } as AttemptReport;
      return (await hook.exited?.(attempt, report))?.outcome.reason_code;
    };
  }

  async function poll(availableMb: number): Promise<readonly string[]> {
    state.availableBytes = availableMb * mib;
    clock.advance(500);
    await setImmediate();
    return killed.splice(0);
  }
  return { state, start, poll };
}

test('a node with little memory left stops its youngest job, one at a time, but never the last', async () => {
  const { start, poll } = machine();
  start('old');
  const endMiddle = start('middle');
  const endYoung = start('young');
  assert.deepEqual(await poll(300), []);
  assert.deepEqual([await poll(100), await poll(100)], [['young'], []]);
  assert.equal(await endYoung(), 'out_of_memory');
  assert.deepEqual(await poll(100), ['middle']);
  await endMiddle();
  assert.deepEqual(await poll(100), []);
});

test('a node stops a job of the account that uses the most memory', async () => {
  const { start, poll } = machine();
  start('first', {}, 1500 * mib, 'ben');
  start('second', {}, 1500 * mib, 'ben');
  start('young', {}, 60 * mib);
  assert.deepEqual(await poll(100), ['second']);
});

for (const [what, jobs, killed] of [
  ['nearly fills the node', [[{}, 3500]], ['bob0']],
  ['must not restart', [[{ restart: 'no' }, 3500]], []],
  ['has a limit', [[{ limits: { memory_bytes: 4000 * mib } }, 3500]], []],
  ['is one of many small ones', Array.from({ length: 100 }, () => [{}, 30] as const), []],
] as const)
  test(`another account does not pay for a job that ${what}`, async () => {
    const { start, poll } = machine();
    for (const [at, [spec, size]] of jobs.entries()) start(`bob${at}`, spec, size * mib, 'bob');
    for (const id of ['first', 'second']) start(id, {}, 150 * mib, 'anna');
    assert.deepEqual(await poll(100), killed);
  });

test('a node stops small jobs before one that nearly fills it, because that one would fail for good', async () => {
  const { start, poll } = machine();
  start('small', {}, 60 * mib);
  start('large', {}, 3800 * mib);
  assert.deepEqual(await poll(100), ['small']);
});

test('a silent failure after an OOM kill is blamed only on a machine that was short of memory', async () => {
  const { state, start, poll } = machine();
  const exit = { exitCode: 1, usage: { anon_peak_bytes: 500 * mib } };
  for (const [availableMb, code] of [
    [2048, undefined],
    [300, 'out_of_memory'],
  ] as const) {
    const end = start('wrapper');
    await poll(availableMb);
    state.oomKills += 1;
    assert.equal(await end(exit), code);
  }
});

test('a node spares services, terminals, small jobs, and jobs with a limit or without a restart', async () => {
  const { start, poll } = machine();
  start('plain');
  start('service', { lifetime: 'service' });
  start('shell', { terminal: true });
  start('limited', { resources: { memory_bytes: 1024 * mib } });
  start('once', { restart: 'no' });
  start('small', {}, mib);
  assert.deepEqual(await poll(100), ['plain']);
});

test('a SIGKILL is the fault of the machine only after an OOM kill, and only without a limit', async () => {
  const { state, start } = machine();
  const killed = { signal: 'SIGKILL' };
  assert.equal(await start('a')(killed), undefined);
  const ends = [start('b'), start('c', { limits: { memory_bytes: mib } }), start('d')];
  state.oomKills += 1;
  assert.deepEqual(
    [await ends[0]?.(killed), await ends[1]?.(killed), await ends[2]?.({ exitCode: 1 })],
    ['out_of_memory', undefined, undefined],
  );
});

test('a script that fails because the kernel has killed its child is blamed on the machine', async () => {
  const { state, start } = machine();
  const end = start('script');
  state.oomKills += 1;
  assert.equal(await end({ exitCode: 1 }, 'sh: line 1: 4 Killed work'), 'out_of_memory');
});

test('a pipeline that exits with 0 is no success if the kernel has killed one of its programs', async () => {
  const large = { usage: { anon_peak_bytes: 900 * mib } };
  const cases: readonly [Partial<TaskSpec>, Partial<DriverExit>, string, mb: number[], boolean][] =
    [
      [{}, {}, 'Killed', [2048, 2048], true],
      // bash prints nothing.
      [{}, large, '', [400, 1300], true],
      // A small program has exceeded the limit of its own cgroup.
      [{}, large, '', [800, 850], false],
      [{}, { usage: { anon_peak_bytes: 5 * mib } }, '', [50, 1300], false],
      [{}, { ...large, countsOomKills: true }, 'Killed', [400, 1300], false],
      [{ on_oom: 'continue' }, large, 'Killed', [400, 1300], false],
    ];
  for (const [spec, exit, stderr, [beforeMb = 0, afterMb = 0], isBlamed] of cases) {
    const { state, start, poll } = machine();
    const end = start('pipeline', spec);
    await poll(beforeMb);
    state.oomKills += 1;
    // The last program runs long after the kill.
    for (let polls = 0; polls < 20; polls++) await poll(afterMb);
    const code = await end({ exitCode: 0, startedAt: 0, endedAt: 10_500, ...exit }, stderr);
    assert.equal(
      code,
      isBlamed ? 'out_of_memory' : undefined,
      JSON.stringify([spec, exit, stderr]),
    );
  }
  const { start } = machine();
  assert.equal(await start('a')({ exitCode: 0, startedAt: 0, endedAt: 1 }, 'Killed'), undefined);
});

test('a job without a sample of its size is no success just after a large kill', async () => {
  for (const [afterMb, code] of [
    [3000, 'out_of_memory'],
    [1100, undefined],
  ] as const) {
    const { state, start, poll } = machine();
    const end = start('pipeline');
    await poll(1000);
    state.oomKills += 1;
    state.availableBytes = afterMb * mib;
    assert.equal(await end({ exitCode: 0, startedAt: 0, endedAt: 900 }), code);
  }
});

test('a failure is the fault of the disk only if the disk of the node is nearly full', async () => {
  const { state, start } = machine();
  const error = 'write error: No space left on device';
  assert.equal(await start('a')({}, error), undefined);
  state.diskBytes = 100 * mib;
  assert.deepEqual([await start('b')({}, error), await start('c')()], ['disk_full', undefined]);
});
