/** Driver conformance tests for pausing and resuming attempts. */

import assert from 'node:assert/strict';
import test from 'node:test';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { cgroupOf, readControl } from '../../src/lib/linux/cgroups.ts';
import { readProcessStat } from '../../src/lib/system/process-table.ts';
import { until } from '../support/until.ts';
import {
  type DriverSubject,
  launchAt,
  needsLevel,
  pidsWith,
  sharedWorld,
  uniqueSeconds,
} from './driver-world.ts';

export function isPaused(pid: number, hasFreezer = false): boolean {
  if (!hasFreezer) return readProcessStat(pid)?.isStopped === true;
  return readControl(cgroupOf(pid) ?? '', 'cgroup.events')?.includes('frozen 1') === true;
}

/** Registers the pause tests at one isolation level. */
export function pauseTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(
    title('pausing stops all processes of an attempt, and resuming continues them'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const seconds = uniqueSeconds();
      const script = `(setsid sleep ${seconds} &); sleep ${seconds} & echo ready; read line; exit 4`;
      const attempt = await world.launch(['sh', '-c', script], { ...atLevel, stdin: true });
      const sleepers = () => pidsWith(`sleep\0${seconds}`);
      await until('all child processes have started', async () => (await sleepers()).length >= 2);
      await world.driver.setPaused(attempt.key, true);
      const hasFreezer = world.capabilities?.hasFreezer === true;
      const pids = await sleepers();
      await until('all processes are paused', () => pids.every((pid) => isPaused(pid, hasFreezer)));
      if (hasFreezer) await assert.rejects(world.driver.enter(attempt.key, ['true']), /is paused/);
      const stdin = await world.driver.stdin(attempt.key);
      stdin.end('go\n');
      await world.driver.setPaused(attempt.key, false);
      assert.equal((await attempt.exited).exitCode, 4);
    },
  );

  test(title('an attempt that is paused while starting does not keep running'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const lines = async (attempt: { stdout(): Promise<string> }) =>
      (await attempt.stdout()).split('\n').length;
    const command = ['sh', '-c', 'while :; do echo on; sleep 0.05; done'];
    const paused = await world.launch(command, atLevel);
    await world.driver.setPaused(paused.key, true);
    const before = await lines(paused);
    const other = await world.launch(command, atLevel);
    await until('a second attempt has run for a while', async () => (await lines(other)) > 10);
    // Output that was already in flight still arrives.
    assert.ok((await lines(paused)) < before + 5);
  });

  test(title('a paused attempt can be killed, and its lease still expires'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const killed = await world.launch(['sleep', '30'], atLevel);
    await world.driver.setPaused(killed.key, true);
    await world.driver.signal(killed.key, 'SIGKILL');
    assert.equal((await killed.exited).signal, 'SIGKILL');
    const leased = await world.launch(['sleep', '30'], { ...atLevel, leased: true, leaseMs: 1500 });
    await world.driver.setPaused(leased.key, true);
    assert.match((await leased.exited).reason ?? '', /lease/);
  });
}
