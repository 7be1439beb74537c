/** Driver conformance tests for signal delivery, process tree cleanup and usage reporting. */

import assert from 'node:assert/strict';
import test from 'node:test';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { until } from '../support/until.ts';
import {
  type DriverSubject,
  type LaunchedAttempt,
  launchAt,
  needsLevel,
  pidsWith,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';

/** Starts four `sleep` processes: two ordinary children, and two daemonised in a new session. */
function processTreeScript(seconds: string): string {
  return `sleep ${seconds} & (setsid sh -c 'sleep ${seconds} & sleep ${seconds}' &) ; sleep ${seconds} & `;
}

/** Registers the process tests at one isolation level. */
export function processTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(
    title('cancelling kills the whole process tree, including daemonised grandchildren'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const seconds = uniqueSeconds();
      const attempt = await world.launch(
        ['sh', '-c', `${processTreeScript(seconds)} wait`],
        atLevel,
      );
      await until('all descendants have started', async () => (await sleepers(seconds)) === 4);
      await world.driver.signal(attempt.key, 'SIGKILL');
      const exit = await attempt.exited;
      assert.deepEqual([exit.exitCode, exit.signal, exit.interrupted], [null, 'SIGKILL', false]);
      await until('all descendants have exited', async () => (await sleepers(seconds)) === 0);
    },
  );

  test(title('background processes are killed when the command exits'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const seconds = uniqueSeconds();
    const { exit } = await world.run(['sh', '-c', `${processTreeScript(seconds)} exit 3`], atLevel);
    assert.equal(exit.exitCode, 3);
    await until('all descendants have exited', async () => (await sleepers(seconds)) === 0);
  });

  test(title('SIGTERM reaches every process and lets each shut down gracefully'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const child = "trap 'echo child; exit' TERM; echo ready; while :; do sleep 0.2; done";
    const script = `sh -c "${child}" & trap 'wait; echo parent; exit 5' TERM; echo ready; while :; do sleep 0.2; done`;
    const attempt = await world.launch(['sh', '-c', script], atLevel);
    await hasWritten(attempt, 'ready\nready\n');
    await world.driver.signal(attempt.key, 'SIGTERM');
    const exit = await attempt.exited;
    assert.deepEqual([exit.exitCode, exit.signal], [5, undefined]);
    assert.equal(await attempt.stdout(), 'ready\nready\nchild\nparent\n');
  });

  test(
    title("a wrapper script's exit does not interrupt its child's graceful shutdown"),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const program =
        "trap 'sleep 0.3; echo saved; exit' TERM INT; echo ready; while :; do sleep 0.2; done";
      const scripts = [
        ['sh', 'sh -c "$0" | cat; echo next'],
        ['bash', 'trap "echo cleared" EXIT; sh -c "$0"; echo next'],
      ] as const;
      const attempts = await Promise.all(
        scripts.map(([shell, script]) => world.launch([shell, '-c', script, program], atLevel)),
      );
      for (const [index, attempt] of attempts.entries()) {
        await hasWritten(attempt, 'ready\n');
        const signal = index === 0 ? 'SIGINT' : 'SIGTERM';
        await world.driver.signal(attempt.key, signal);
        assert.equal((await attempt.exited).signal, signal);
      }
      // A signal to a process group reaches the wrapper and `cat` at once, as Ctrl-C does in a terminal.
      if (subject.isPortable) return assert.match((await attempts[1]?.stdout()) ?? '', /^saved$/m);
      assert.equal(await attempts[0]?.stdout(), 'ready\nsaved\n');
      assert.equal(await attempts[1]?.stdout(), 'ready\nsaved\ncleared\n');
    },
  );

  test(title('SIGINT, SIGHUP, SIGUSR1 and SIGUSR2 are delivered'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    for (const signal of ['SIGINT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2'] as const) {
      const script = `trap 'echo ${signal}; exit 6' ${signal.slice(3)}; echo ready; while :; do sleep 0.2; done`;
      const attempt = await world.launch(['sh', '-c', script], atLevel);
      await hasWritten(attempt, 'ready\n');
      await world.driver.signal(attempt.key, signal);
      assert.equal((await attempt.exited).exitCode, 6);
      assert.equal(await attempt.stdout(), `ready\n${signal}\n`);
    }
  });

  test(
    title('a signal sent right after launch is delivered and leaves no processes'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const seconds = uniqueSeconds();
      for (const signal of ['SIGTERM', 'SIGKILL', 'SIGTERM', 'SIGKILL', 'SIGKILL'] as const) {
        const attempt = await world.launch(['sleep', seconds], atLevel);
        await world.driver.signal(attempt.key, signal);
        assert.equal((await attempt.exited).signal, signal);
      }
      await untilNoneWith(seconds);
    },
  );

  test(title('killing the runner ends the attempt and marks it interrupted'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const seconds = uniqueSeconds();
    const attempt = await world.launch(['sh', '-c', `${processTreeScript(seconds)} wait`], atLevel);
    await until('all descendants have started', async () => (await sleepers(seconds)) === 4);
    process.kill(await subject.runnerPid(attempt.directory), 'SIGKILL');
    const exit = await attempt.exited;
    assert.equal(exit.interrupted, true);
    assert.equal(exit.exitCode, null);
    assert.equal(exit.reason, 'the runner process was killed');
    await until('all descendants have exited', async () => (await sleepers(seconds)) === 0);
    assert.equal((await world.run(['sh', '-c', 'exit 4'], atLevel)).exit.exitCode, 4);
  });

  test(title('the runner survives termination signals other than SIGKILL'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'echo ready; read line; echo "$line"; exit 9';
    const attempt = await world.launch(['sh', '-c', script], { ...atLevel, stdin: true });
    await hasWritten(attempt, 'ready\n');
    const runner = await subject.runnerPid(attempt.directory);
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGPIPE'] as const) {
      process.kill(runner, signal);
    }
    (await world.driver.stdin(attempt.key)).end('go on\n');
    assert.equal((await attempt.exited).exitCode, 9);
    assert.equal(await attempt.stdout(), 'ready\ngo on\n');
  });

  test(title('usage reports CPU time and peak memory while running and after exit'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'x = b"x" * 30_000_000\nwhile True: pass';
    const attempt = await world.launch(['python3', '-c', script], atLevel);
    await until('the attempt has used 200 ms of CPU time', async () => {
      const usage = await world.driver.usage(attempt.key);
      return (usage.cpu_ms ?? 0) >= 200 && (usage.memory_peak_bytes ?? 0) > 30e6;
    });
    await world.driver.signal(attempt.key, 'SIGKILL');
    const { usage, startedAt, endedAt } = await attempt.exited;
    // The final CPU time comes from a different source, so only its order of magnitude must match.
    assert.ok((usage.cpu_ms ?? 0) >= 100, `cpu_ms ${usage.cpu_ms}`);
    assert.ok((usage.cpu_ms ?? 0) <= (endedAt - startedAt) * 10, `cpu_ms ${usage.cpu_ms}`);
    assert.ok((usage.memory_peak_bytes ?? 0) > 30e6);
  });
}

async function sleepers(seconds: string): Promise<number> {
  const pids = await pidsWith(`sleep\0${seconds}\0`);
  return pids.length;
}

async function hasWritten(attempt: LaunchedAttempt, text: string): Promise<void> {
  await until(`stdout is ${JSON.stringify(text)}`, async () => {
    return (await attempt.stdout().catch(() => '')) === text;
  });
}
