import assert from 'node:assert/strict';
import test from 'node:test';
import type { Launch } from '../../src/drivers/ports.ts';
import { type DriverSubject, launchAt, needsLevel, sharedWorld } from './driver-world.ts';

/** How a leased attempt ends with its lease, at one level. */
export function leaseTests(subject: DriverSubject, level: number): void {
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;
  const at: Partial<Launch> = { ...launchAt(level), leased: true };

  test(title('a leased attempt ends when its lease does, not before'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const attempt = await world.launch(['sleep', '30'], at);
    await world.driver.renewLease(attempt.key, 60_000);
    await attempt.started;
    // Over before the next one is.
    await world.driver.renewLease(attempt.key, 1000);
    const renewedAt = performance.now();
    await world.driver.renewLease(attempt.key, 2000);
    const exit = await attempt.exited;
    const lastedMs = performance.now() - renewedAt;
    assert.ok(lastedMs > 1950, `ended after ${lastedMs} ms`);
    assert.deepEqual([exit.exitCode, exit.signal], [null, undefined]);
    assert.deepEqual([exit.reason, exit.interrupted], ['its lease ended', true]);
    assert.equal((await world.run(['true'], at)).exit.exitCode, 0);
  });

  test(title('a command whose lease is over when its turn comes never begins'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    // Many, as the guard could be faster than the command.
    const runs = Array.from({ length: 10 }, () =>
      world.run(['sh', '-c', 'echo begun; sleep 5'], { ...at, leaseMs: 0 }),
    );
    for (const { exit, stdout } of await Promise.all(runs)) {
      assert.equal(stdout, '');
      assert.deepEqual([exit.reason, exit.interrupted], ['its lease ended', true]);
    }
  });
}
