/**
 * Driver conformance tests for attempts that outlive their daemon and are adopted by its successor.
 */

import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { adoptedPollMs } from '../../src/execution/exec-driver/attempt-watch.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { until } from '../support/until.ts';
import { DaemonProcess } from './driver-daemon-process.ts';
import { journalLinesOf } from './driver-exec.ts';
import { memoryEater } from './driver-limits.ts';
import {
  addSharedCleanup,
  type DriverSubject,
  DriverWorld,
  type LaunchedAttempt,
  launchAt,
  makeRoot,
  makeWorld,
  pidsWith,
  removeRoot,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';

/** Creates a daemon in a child process, and a second driver to adopt its attempts. */
async function makeDaemonAndSuccessor(
  t: { after(clean: () => Promise<void>): void },
  subject: DriverSubject,
) {
  const root = await makeRoot();
  const daemon = new DaemonProcess(subject, root);
  const successor = new DriverWorld(root, subject.create(root));
  t.after(async () => {
    await daemon.kill();
    await successor.end();
    await removeRoot(root);
  });
  return { root, daemon, successor };
}

function launchOf(
  { key, directory }: Pick<Launch, 'key' | 'directory'>,
  script: string,
  extra: Partial<Launch>,
): Launch {
  return {
    key,
    directory,
    command: ['sh', '-c', script],
    env: { PATH: '/usr/bin:/bin' },
    stdin: false,
    isolationLevel: 'none',
    network: 'none',
    outputBytes: 1 << 20,
    leased: false,
    ...extra,
  };
}

type AttemptRef = Pick<Launch, 'key' | 'directory'>;

/** A test case whose attempt outlives its daemon. */
interface RestartCase {
  readonly title: string;
  readonly script: string;
  readonly more?: Partial<Launch>;
  /**
   * Resolves when the daemon may be killed. Defaults to waiting for the attempt's `started` event.
   */
  readonly ready?: (ref: AttemptRef, daemon: DaemonProcess) => Promise<unknown>;
  /** Runs once all attempts are ready, just before the daemon is killed. */
  readonly beforeKill?: (ref: AttemptRef, daemon: DaemonProcess) => Promise<unknown>;
  /** Runs while no daemon is running. */
  readonly whileDown?: (ref: AttemptRef) => Promise<void>;
  /** Checks what the next daemon reports after adopting the attempt. */
  readonly check: (next: DriverWorld, attempt: LaunchedAttempt) => Promise<void>;
}

/**
 * Registers the cases. They share one restart, because starting two daemons takes longer than a
 * case.
 */
function registerRestartCases(
  subject: DriverSubject,
  level: IsolationLevel,
  all: readonly RestartCase[],
): void {
  let prepared: Promise<readonly [DriverWorld, readonly LaunchedAttempt[]] | null> | undefined;
  for (const [index, { title, check }] of all.entries()) {
    test(`${subject.name}, level ${level}: ${title}`, async (t) => {
      prepared ??= restartDaemon(subject, level, all);
      const [next, attempts = []] = (await prepared) ?? [];
      const attempt = attempts[index];
      if (!next || !attempt) return t.skip(`isolation level ${level} is not available`);
      await check(next, attempt);
    });
  }
}

async function restartDaemon(
  subject: DriverSubject,
  level: IsolationLevel,
  all: readonly RestartCase[],
) {
  const { daemon, successor } = await makeDaemonAndSuccessor({ after: addSharedCleanup }, subject);
  const levels = await daemon.waitForEvent('ready');
  if (!Array.isArray(levels) || !levels.includes(level)) return null;
  const prepared = await Promise.all(
    all.map(async (attempt) => ({ ...attempt, place: await successor.makeDirectory() })),
  );
  for (const { place: ref, script, more } of prepared) {
    daemon.send({ launch: launchOf(ref, script, { ...launchAt(level), ...more }) });
  }
  const hasStarted = ({ key }: AttemptRef) => daemon.waitForEvent('started', key.taskId);
  await Promise.all(prepared.map(({ place: ref, ready = hasStarted }) => ready(ref, daemon)));
  await Promise.all(
    prepared.map(async ({ place: ref, beforeKill }) => await beforeKill?.(ref, daemon)),
  );
  await daemon.kill();
  await Promise.all(prepared.map(async ({ place: ref, whileDown }) => await whileDown?.(ref)));
  await successor.start();
  const attempts: LaunchedAttempt[] = [];
  for (const { place: ref } of prepared) {
    assert.equal(await successor.driver.adopt(ref.key, ref.directory), 'running');
    attempts.push(successor.attempt(ref.key, ref.directory));
  }
  return [successor, attempts] as const;
}

const go = ({ directory }: AttemptRef) => writeFile(join(directory, 'work', 'go'), '');
const untilGo = 'until [ -e go ]; do sleep 0.1; done';
const stdoutOf = ({ directory }: AttemptRef) =>
  readFile(join(directory, 'stdout'), 'utf8').catch(() => '');
const hasPrinted = (ref: AttemptRef) =>
  until('the attempt has printed output', async () => (await stdoutOf(ref)) !== '');
const countWith = async (text: string) => (await pidsWith(text)).length;

async function finishWithoutDaemon(ref: AttemptRef): Promise<void> {
  await go(ref);
  await until('the exit status is written', () => hasStatus(ref.directory));
}

/** Registers tests that attempts survive a daemon crash, at one isolation level. */
export function restartTests(subject: DriverSubject, level: IsolationLevel): void {
  const lost = uniqueSeconds();
  const fed = uniqueSeconds();
  const leased = uniqueSeconds();
  const lone = uniqueSeconds();
  const killRunner = async ({ directory }: AttemptRef) => {
    process.kill(await subject.runnerPid(directory), 'SIGKILL');
  };
  const times = { wentAt: 0, endedBy: 0 };
  const gracefulScript = "trap 'echo bye; exit 8' TERM; echo ready; while :; do sleep 0.2; done";
  // Enough children that some are still being killed after the command itself has exited.
  const children = 40;
  registerRestartCases(subject, level, [
    {
      title: 'an attempt survives a daemon crash, and the next daemon reports its exit',
      script: `seq 1000; ${untilGo}; seq 1000; exit 7`,
      async check(next, attempt) {
        const startedAt = await attempt.started;
        assert.ok(startedAt <= Date.now() && startedAt > Date.now() - 600_000);
        const other = await next.run(['sh', '-c', 'exit 2'], launchAt(level));
        assert.equal(other.exit.exitCode, 2);
        await go(attempt);
        const exit = await attempt.exited;
        assert.deepEqual([exit.exitCode, exit.interrupted, exit.isolationLevel], [7, false, level]);
        assert.equal((await attempt.stdout()).trim().split('\n').length, 2000);
        assert.equal(next.exitsOf(attempt.key), 1);
      },
    },
    {
      title: 'an exit while the daemon is down is reported by the next daemon',
      script: `${untilGo}; exit 3`,
      async whileDown(ref) {
        times.wentAt = Date.now();
        await finishWithoutDaemon(ref);
        times.endedBy = Date.now();
      },
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.interrupted], [3, false]);
        assert.ok(exit.endedAt >= times.wentAt - 10 && exit.endedAt <= times.endedBy + 10);
      },
    },
    {
      title: 'usage and limit violations while the daemon is down are reported',
      script: `${untilGo}; ${memoryEater}`,
      more: { memoryBytes: 16 << 20 },
      whileDown: finishWithoutDaemon,
      async check(next, { exited }) {
        const exit = await exited;
        if (next.capabilities?.limits === 'rlimit') return;
        assert.match(exit.reason ?? '', /^OOM killed/);
        assert.ok((exit.usage.memory_peak_bytes ?? 0) >= 15 << 20);
      },
    },
    {
      title: 'SIGTERM reaches an adopted attempt',
      script: gracefulScript,
      ready: hasPrinted,
      async check(next, { key, exited }) {
        await next.driver.signal(key, 'SIGTERM');
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.signal], [8, undefined]);
      },
    },
    {
      title: 'SIGKILL reaches an adopted attempt',
      script: gracefulScript,
      ready: hasPrinted,
      async check(next, { key, exited }) {
        await next.driver.signal(key, 'SIGKILL');
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.signal], [null, 'SIGKILL']);
      },
    },
    {
      title: 'the next daemon detects a runner that was killed in the meantime',
      script: `setsid sleep ${lost} & sleep ${lost}`,
      ready: () =>
        until('both processes run', async () => (await countWith(`sleep\0${lost}`)) >= 2),
      whileDown: killRunner,
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.interrupted], [null, true]);
        assert.equal(exit.reason, 'the runner process was killed');
        await untilNoneWith(lost);
      },
    },
    {
      title: 'a restart that disconnects stdin interrupts the attempt',
      script: `sleep ${fed} & cat`,
      more: { stdin: true },
      async ready(ref, daemon) {
        daemon.send({ stdin: ref.key.taskId, text: 'the first half' });
        await hasPrinted(ref);
      },
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.interrupted], [null, true]);
        assert.equal(exit.reason, 'standard input was disconnected by a restart');
        await untilNoneWith(fed);
      },
    },
    {
      title: 'a lease is enforced while the daemon is down',
      script: `${`setsid sleep ${leased} & `.repeat(children)}sleep ${leased}`,
      more: { leased: true, leaseMs: 600_000 },
      ready: () =>
        until('all children run', async () => (await countWith(`sleep\0${leased}`)) > children),
      async beforeKill({ key }, daemon) {
        daemon.send({ lease: key.taskId, ms: 800 });
        await daemon.waitForEvent('leased', key.taskId);
      },
      whileDown: () => untilNoneWith(`sleep\0${leased}`),
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual(
          [exit.reason, exit.interrupted],
          ['the lease of the attempt expired', true],
        );
      },
    },
    {
      title: 'a leased attempt is killed when both its daemon and its runner die',
      script: `setsid sleep ${lone} & sleep ${lone}`,
      more: { leased: true, leaseMs: 600_000 },
      ready: () =>
        until('both processes run', async () => (await countWith(`sleep\0${lone}`)) >= 2),
      async whileDown(ref) {
        await killRunner(ref);
        await untilNoneWith(`sleep\0${lone}`);
      },
      async check(_next, { exited }) {
        assert.equal((await exited).interrupted, true);
      },
    },
  ]);
}

/** Registers tests of the adoption guarantees, which hold no matter when the daemon is killed. */
export function adoptionTests(subject: DriverSubject): void {
  const title = (text: string) => `${subject.name}: ${text}`;

  test(
    title('an attempt that was never launched is unknown and can still be launched'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      const { key, directory } = await world.makeDirectory();
      assert.equal(await world.driver.adopt(key, directory), 'unknown');
      assert.equal(await world.driver.adopt(key, join(world.root, 'missing')), 'unknown');
      const attempt = await world.launchIn(key, directory, ['echo', 'now']);
      assert.equal((await attempt.exited).exitCode, 0);
      assert.equal(await attempt.stdout(), 'now\n');
    },
  );

  test(
    title('attempts keep running after the driver stops, and another driver adopts them'),
    async (t) => {
      const world = await makeWorld(t, subject);
      const script = 'until [ -e go ]; do sleep 0.1; done; exit 6';
      const { key, directory, started } = await world.launch(['sh', '-c', script]);
      await started;
      await world.driver.stop();
      const next = new DriverWorld(world.root, subject.create(world.root));
      t.after(() => next.driver.stop());
      await next.start();
      assert.equal(await next.driver.adopt(key, directory), 'running');
      await assert.rejects(next.driver.adopt(key, directory), { code: 'CONFLICT' });
      await writeFile(join(directory, 'work', 'go'), '');
      assert.equal((await next.attempt(key, directory).exited).exitCode, 6);
      assert.equal(world.exitsOf(key), 0);
    },
  );

  test(title('an exit after truncated stdin is not a result, also on a busy node'), async (t) => {
    const { daemon, successor } = await makeDaemonAndSuccessor(t, subject);
    const other = await successor.makeDirectory();
    const ref = await successor.makeDirectory();
    daemon.send({ launch: launchOf(other, 'true', {}) });
    daemon.send({ launch: launchOf(ref, 'cat', { ...launchAt('sandbox'), stdin: true }) });
    await daemon.waitForEvent('started', ref.key.taskId);
    await daemon.kill();
    await until('the command has exited', () => hasStatus(ref.directory));
    await successor.start();
    // Make the driver's poll due, and adopt from the timer before it. The poll then finds the exit
    // status before anything that the adoption has deferred can run.
    await successor.driver.adopt(other.key, other.directory);
    const adopting = delay(1).then(() => successor.driver.adopt(ref.key, ref.directory));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * adoptedPollMs);
    await adopting;
    const exit = await successor.attempt(ref.key, ref.directory).exited;
    assert.deepEqual([exit.exitCode, exit.interrupted], [null, true]);
  });

  test(title('a daemon crash during launches neither duplicates nor loses attempts'), async (t) => {
    const { root, daemon, successor } = await makeDaemonAndSuccessor(t, subject);
    const refs = await Promise.all(Array.from({ length: 40 }, () => successor.makeDirectory()));
    const script = 'echo ran >>ran; sleep 0.1; exit 5';
    for (const ref of refs) daemon.send({ launch: launchOf(ref, script, {}) });
    const tenth = refs[9];
    assert.ok(tenth);
    await daemon.waitForEvent('started', tenth.key.taskId);
    await daemon.kill();
    await successor.start();
    const known: string[] = [];
    const unknown: string[] = [];
    for (const { key, directory } of refs) {
      const found = await successor.driver.adopt(key, directory);
      if (found === 'running') {
        known.push(directory);
        const exit = await successor.attempt(key, directory).exited;
        assert.deepEqual([exit.exitCode, exit.interrupted], [5, false], JSON.stringify(exit));
      }
      if (found === 'unknown') unknown.push(directory);
      assert.equal(await runs(directory), found === 'running' ? 'ran\n' : '');
    }
    for (const directory of unknown) assert.equal(await runs(directory), '');
    assert.ok(known.includes(tenth.directory), `${known.length} of 40 in ${root}`);
  });
}

/** Reads the file to which each run of the attempt appends one line. */
async function runs(directory: string): Promise<string> {
  return readFile(join(directory, 'work', 'ran'), 'utf8').catch(() => '');
}

async function hasStatus(directory: string): Promise<boolean> {
  return (await journalLinesOf(directory)).includes('\nexit ');
}
