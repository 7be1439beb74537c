import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'node:test';
import type { Launch } from '../../src/drivers/ports.ts';
import { until } from '../support/until.ts';
import { DaemonProcess } from './driver-daemon-process.ts';
import { memoryEater } from './driver-limits.ts';
import {
  type DriverSubject,
  DriverWorld,
  endWithSharedWorlds,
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

/** A daemon in a process of its own, and a second driver that takes over from it. */
async function makeSuccession(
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
    isolationLevel: 0,
    network: false,
    outputBytes: 1 << 20,
    leased: false,
    ...extra,
  };
}

type Place = Pick<Launch, 'key' | 'directory'>;

/** An attempt that outlives its daemon. */
interface LeftAttempt {
  readonly title: string;
  readonly script: string;
  readonly more?: Partial<Launch>;
  /** Resolves when its daemon may be killed; default: when that has told of its start. */
  readonly ready?: (place: Place, daemon: DaemonProcess) => Promise<unknown>;
  /** When all others are ready, too. */
  readonly lastly?: (place: Place, daemon: DaemonProcess) => Promise<unknown>;
  /** While there is no daemon. */
  readonly alone?: (place: Place) => Promise<void>;
  /** What the next daemon, which has taken it up, hears of it. */
  readonly check: (next: DriverWorld, attempt: LaunchedAttempt) => Promise<void>;
}

/** They share a daemon and the next one: to start two for each takes longer than they do. */
function leftTests(subject: DriverSubject, level: number, all: readonly LeftAttempt[]): void {
  let left: Promise<readonly [DriverWorld, readonly LaunchedAttempt[]] | null> | undefined;
  for (const [index, { title, check }] of all.entries()) {
    test(`${subject.name}, level ${level}: ${title}`, async (t) => {
      left ??= leave(subject, level, all);
      const [next, attempts = []] = (await left) ?? [];
      const attempt = attempts[index];
      if (!next || !attempt) return t.skip(`isolation level ${level} is missing`);
      await check(next, attempt);
    });
  }
}

async function leave(subject: DriverSubject, level: number, all: readonly LeftAttempt[]) {
  const { daemon, successor } = await makeSuccession({ after: endWithSharedWorlds }, subject);
  const levels = await daemon.heard('ready');
  if (!Array.isArray(levels) || !levels.includes(level)) return null;
  const left = await Promise.all(
    all.map(async (attempt) => ({ ...attempt, place: await successor.makeDirectory() })),
  );
  for (const { place, script, more } of left) {
    daemon.tell({ launch: launchOf(place, script, { ...launchAt(level), ...more }) });
  }
  const hasStarted = ({ key }: Place) => daemon.heard('started', key.taskId);
  await Promise.all(left.map(({ place, ready = hasStarted }) => ready(place, daemon)));
  await Promise.all(left.map(async ({ place, lastly }) => await lastly?.(place, daemon)));
  await daemon.kill();
  await Promise.all(left.map(async ({ place, alone }) => await alone?.(place)));
  await successor.start();
  const attempts: LaunchedAttempt[] = [];
  for (const { place } of left) {
    assert.equal(await successor.driver.adopt(place.key, place.directory), 'running');
    attempts.push(successor.attempt(place.key, place.directory));
  }
  return [successor, attempts] as const;
}

const go = ({ directory }: Place) => writeFile(join(directory, 'work', 'go'), '');
const untilGo = 'until [ -e go ]; do sleep 0.1; done';
const stdoutOf = ({ directory }: Place) =>
  readFile(join(directory, 'stdout'), 'utf8').catch(() => '');
const hasPrinted = (place: Place) =>
  until('it has printed', async () => (await stdoutOf(place)) !== '');
const countWith = async (text: string) => (await pidsWith(text)).length;

async function endAlone(place: Place): Promise<void> {
  await go(place);
  await until('its status is written', () => hasStatus(place.directory));
}

/** What the death of a daemon does to its attempts, at one level: nothing. */
export function restartTests(subject: DriverSubject, level: number): void {
  const lost = uniqueSeconds();
  const fed = uniqueSeconds();
  const leased = uniqueSeconds();
  const lone = uniqueSeconds();
  const killSupervisor = async ({ directory }: Place) => {
    process.kill(await subject.supervisorPid(directory), 'SIGKILL');
  };
  const times = { wentAt: 0, endedBy: 0 };
  const patient = "trap 'echo bye; exit 8' TERM; echo ready; while :; do sleep 0.2; done";
  // So many that they are still being ended when the command itself is gone.
  const children = 40;
  leftTests(subject, level, [
    {
      title: 'an attempt goes on when its daemon is killed, and the next daemon hears its end',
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
      title: 'an attempt that ends while there is no daemon is told of by the next',
      script: `${untilGo}; exit 3`,
      async alone(place) {
        times.wentAt = Date.now();
        await endAlone(place);
        times.endedBy = Date.now();
      },
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.interrupted], [3, false]);
        assert.ok(exit.endedAt >= times.wentAt - 10 && exit.endedAt <= times.endedBy + 10);
      },
    },
    {
      title: 'what an attempt used and exceeded without a daemon is told, too',
      script: `${untilGo}; ${memoryEater}`,
      more: { memoryBytes: 16 << 20 },
      alone: endAlone,
      async check(next, { exited }) {
        const exit = await exited;
        if (next.capabilities?.limits === 'rlimit') return;
        assert.match(exit.reason ?? '', /^OOM killed/);
        assert.ok((exit.usage.memory_peak_bytes ?? 0) >= 15 << 20);
      },
    },
    {
      title: 'SIGTERM reaches an adopted attempt',
      script: patient,
      ready: hasPrinted,
      async check(next, { key, exited }) {
        await next.driver.signal(key, 'SIGTERM');
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.signal], [8, undefined]);
      },
    },
    {
      title: 'SIGKILL reaches an adopted attempt',
      script: patient,
      ready: hasPrinted,
      async check(next, { key, exited }) {
        await next.driver.signal(key, 'SIGKILL');
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.signal], [null, 'SIGKILL']);
      },
    },
    {
      title: 'a supervisor killed while there is no daemon is found by the next',
      script: `setsid sleep ${lost} & sleep ${lost}`,
      ready: () => until('it sleeps', async () => (await countWith(`sleep\0${lost}`)) >= 2),
      alone: killSupervisor,
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.interrupted], [null, true]);
        assert.equal(exit.reason, 'its supervisor was killed');
        await untilNoneWith(lost);
      },
    },
    {
      title: 'a stdin that a restart cut off interrupts the attempt',
      script: `sleep ${fed} & cat`,
      more: { stdin: true },
      async ready(place, daemon) {
        daemon.tell({ stdin: place.key.taskId, text: 'the first half' });
        await hasPrinted(place);
      },
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual([exit.exitCode, exit.interrupted], [null, true]);
        assert.equal(exit.reason, 'its standard input was disconnected by a restart');
        await untilNoneWith(fed);
      },
    },
    {
      title: 'a lease is kept although the daemon is dead',
      script: `${`setsid sleep ${leased} & `.repeat(children)}sleep ${leased}`,
      more: { leased: true, leaseMs: 600_000 },
      ready: () => until('it runs', async () => (await countWith(`sleep\0${leased}`)) > children),
      async lastly({ key }, daemon) {
        daemon.tell({ lease: key.taskId, ms: 800 });
        await daemon.heard('leased', key.taskId);
      },
      alone: () => untilNoneWith(`sleep\0${leased}`),
      async check(_next, { exited }) {
        const exit = await exited;
        assert.deepEqual([exit.reason, exit.interrupted], ['its lease ended', true]);
      },
    },
    {
      title: 'a leased attempt does not outlive daemon and supervisor',
      script: `setsid sleep ${lone} & sleep ${lone}`,
      more: { leased: true, leaseMs: 600_000 },
      ready: () => until('it runs', async () => (await countWith(`sleep\0${lone}`)) >= 2),
      async alone(place) {
        await killSupervisor(place);
        await untilNoneWith(`sleep\0${lone}`);
      },
      async check(_next, { exited }) {
        assert.equal((await exited).interrupted, true);
      },
    },
  ]);
}

/** What an adoption never gets wrong, whenever the daemon was killed. */
export function adoptionTests(subject: DriverSubject): void {
  const title = (text: string) => `${subject.name}: ${text}`;

  test(
    title('an attempt that was never launched is unknown, and can be launched then'),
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

  test(title('a stopped driver lets its attempts run, and another takes them up'), async (t) => {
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
  });

  test(
    title('whenever a daemon is killed, nothing runs twice and nothing is forgotten'),
    async (t) => {
      const { root, daemon, successor } = await makeSuccession(t, subject);
      const places = await Promise.all(Array.from({ length: 40 }, () => successor.makeDirectory()));
      const script = 'echo ran >>ran; sleep 0.1; exit 5';
      for (const place of places) daemon.tell({ launch: launchOf(place, script, {}) });
      const tenth = places[9];
      assert.ok(tenth);
      await daemon.heard('started', tenth.key.taskId);
      await daemon.kill();
      await successor.start();
      const known: string[] = [];
      const unknown: string[] = [];
      for (const { key, directory } of places) {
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
    },
  );
}

/** What the attempt's runs have each added a line to. */
async function runs(directory: string): Promise<string> {
  return readFile(join(directory, 'work', 'ran'), 'utf8').catch(() => '');
}

async function hasStatus(directory: string): Promise<boolean> {
  return (await readFile(join(directory, 'runner', 'status'), 'utf8').catch(() => '')).includes(
    'exit ',
  );
}
