/** Driver conformance tests for lease expiry. */

import assert from 'node:assert/strict';
import test from 'node:test';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { type DriverSubject, launchAt, needsLevel, sharedWorld } from './driver-world.ts';

/** Registers the lease tests at one isolation level. */
export function leaseTests(subject: DriverSubject, level: IsolationLevel): void {
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;
  const atLevel: Partial<Launch> = { ...launchAt(level), leased: true };

  test(title('a leased attempt is killed when its lease expires, and not earlier'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const attempt = await world.launch(['sleep', '30'], atLevel);
    await world.driver.renewLease(attempt.key, 60_000);
    await attempt.started;
    // The next renewal must replace this earlier deadline.
    await world.driver.renewLease(attempt.key, 1000);
    const renewedAt = performance.now();
    await world.driver.renewLease(attempt.key, 2000);
    const exit = await attempt.exited;
    const lastedMs = performance.now() - renewedAt;
    assert.ok(lastedMs > 1950, `ended after ${lastedMs} ms`);
    assert.deepEqual([exit.exitCode, exit.signal], [null, undefined]);
    assert.deepEqual([exit.reason, exit.interrupted], ['the lease of the attempt expired', true]);
    assert.equal((await world.run(['true'], atLevel)).exit.exitCode, 0);
  });

  test(title('a command does not start if its lease has already expired'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    // Run many attempts: in a single one, the lease guard might win the race against the command by
    // chance.
    const runs = Array.from({ length: 10 }, () =>
      world.run(['sh', '-c', 'echo begun; sleep 5'], { ...atLevel, leaseMs: 0 }),
    );
    for (const { exit, stdout } of await Promise.all(runs)) {
      assert.equal(stdout, '');
      assert.deepEqual([exit.reason, exit.interrupted], ['the lease of the attempt expired', true]);
    }
  });
}
