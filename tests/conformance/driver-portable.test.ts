/** Runs the driver conformance tests against the portable driver, with the process groups of macOS. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { claimFile } from '../../src/execution/runtimes/portable/model/protocol.ts';
import { PortableDriver } from '../../src/execution/runtimes/portable/portable-driver.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { callTests, commandTests, stdinTests } from './driver-basics.ts';
import { leaseTests } from './driver-leases.ts';
import { pauseTests } from './driver-pauses.ts';
import { processTests } from './driver-processes.ts';
import {
  type DriverSubject,
  DriverWorld,
  endSharedWorlds,
  makeWorld,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';

const subject: DriverSubject = {
  name: 'portable',
  create: (attemptsDirectory) =>
    Object.assign(new PortableDriver({ attemptsDirectory, clock: createSystemClock(), env: {} }), {
      pullImage: () => assert.fail('this driver runs no images'),
    }),
  runnerPid: async (directory) =>
    Number(JSON.parse(await readFile(join(directory, claimFile), 'utf8')).pid),
  daemonCommand: ['false'],
  isPortable: true,
};

describe('the portable driver', () => {
  after(endSharedWorlds);
  callTests(subject);
  for (const register of [commandTests, stdinTests, processTests, pauseTests, leaseTests])
    register(subject, 'none');

  test('output beyond the limit ends the attempt, and is not stored', async (t) => {
    const world = await sharedWorld(t, subject);
    for (const command of [['yes'], ['seq', '1000']]) {
      const { exit, stdout } = await world.run(command, { outputBytes: 100 });
      assert.deepEqual([exit.reason, stdout.length], ['output limit of 100 bytes exceeded', 100]);
    }
  });

  test('another driver adopts running and finished attempts, and leases expire in between', async (t) => {
    const world = await makeWorld(t, subject);
    const seconds = uniqueSeconds();
    const running = await world.launch(['sleep', '600']);
    const fed = await world.launch(['cat'], { stdin: true });
    const leased = await world.launch(['sleep', seconds], { leased: true, leaseMs: 600_000 });
    const unlaunched = await world.makeDirectory();
    await world.driver.renewLease(leased.key, 500);
    await world.driver.stop();
    await untilNoneWith(seconds);

    const next = new DriverWorld(world.root, subject.create(world.root));
    t.after(() => next.end());
    await next.start();
    assert.equal(await next.driver.adopt(unlaunched.key, unlaunched.directory), 'unknown');
    const exits = [];
    for (const { key, directory } of [running, fed, leased]) {
      assert.equal(await next.driver.adopt(key, directory), 'running');
      if (key === running.key) await next.driver.signal(key, 'SIGTERM');
      const { signal, reason } = await next.attempt(key, directory).exited;
      exits.push(reason ?? signal);
    }
    assert.deepEqual(exits, [
      'SIGTERM',
      'standard input was disconnected by a restart',
      'the lease of the attempt expired',
    ]);
  });
});
