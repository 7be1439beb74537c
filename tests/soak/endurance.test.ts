import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';

/** The first has seen everything once by now; what grows later grows for ever. */
const baselineMinutes = Number(process.env['SOAK_BASELINE_MINUTES'] ?? 5);
const minutes = Number(process.env['SOAK_MINUTES'] ?? 30);
/** Memory has more headroom because JIT-compiled code keeps accumulating after the baseline. */
const growthMax = { megabytes: 1.25, descriptors: 1.1, threads: 1.1 };

/** What a daemon holds. */
interface Held {
  readonly megabytes: number;
  readonly descriptors: number;
  readonly threads: number;
}

async function heldBy(node: MusterNode): Promise<Held> {
  const pid = await node.pid();
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const read = (name: string) => Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(status)?.[1]);
  return {
    megabytes: read('VmRSS') / 1024,
    threads: read('Threads'),
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
  };
}

/** The middle of a minute of looks, field by field: one look may meet a burst. */
async function measureForMinute(node: MusterNode): Promise<Held> {
  const looks: Held[] = [];
  for (let second = 0; second < 60; second += 3) {
    looks.push(await heldBy(node));
    await delay(3000);
  }
  const middle = (read: (held: Held) => number) =>
    looks.map(read).toSorted((one, other) => one - other)[looks.length >> 1] ?? Number.NaN;
  return {
    megabytes: middle((held) => held.megabytes),
    descriptors: middle((held) => held.descriptors),
    threads: middle((held) => held.threads),
  };
}

async function watch(node: MusterNode): Promise<{ name: string; held: readonly Held[] }> {
  const held: Held[] = [];
  while (held.length < minutes) held.push(await measureForMinute(node));
  return { name: node.name, held };
}

describe(`${minutes} minutes of everything that people do`, () => {
  let bed: TestBed;
  useTestBed(async (made) => {
    bed = made;
  });

  test('leave a controller and a worker with no more memory, descriptors and threads', async (t) => {
    const [controller, worker, guest] = await bed.cluster(['controller', 'worker', 'guest']);
    const ending = new AbortController();
    const again = async (act: () => Promise<unknown>): Promise<void> => {
      while (!ending.signal.aborted) await act();
    };
    const busy = [
      again(() => controller.expect('run', '--on', 'worker', '--', 'sh', '-c', 'seq 2000')),
      again(() => worker.expect('tasks', 'list', '--limit', '50')),
      again(async () => {
        const id = await controller.submit(['--on', 'worker'], 'sh', '-c', 'sleep 5; seq 100');
        const followed = worker.expect('logs', '--follow', id);
        const terminal = controller.startAtTerminal(['attach', id, '--', 'true']);
        await Promise.all([followed, terminal.ended]);
      }),
      // A machine that dies, comes back, leaves for good, and joins as a new one.
      again(async () => {
        await guest.kill();
        await guest.up();
        await guest.expect('leave', '--force', '--yes');
        const { code } = await (await controller.client()).request('POST /join/codes');
        await guest.up({ join: code });
        await delay(5000, undefined, { signal: ending.signal }).catch(() => {});
      }),
    ];
    const failed = Promise.all(busy);
    const watched = Promise.all([watch(controller), watch(worker)]);
    const courses = await Promise.race([watched, failed.then(() => assert.fail())]);
    ending.abort();
    await failed;
    const grown: string[] = [];
    for (const { name, held } of courses) {
      for (const what of ['megabytes', 'descriptors', 'threads'] as const) {
        const course = held.map((one) => one[what]);
        // All of it: a leak and a step look the same from its ends.
        const line = `${name}, ${what} by the minute: ${course.map(Math.round).join(' ')}`;
        t.diagnostic(line);
        const [before = 0, after = Infinity] = [course[baselineMinutes - 1], course.at(-1)];
        // What could not be read is NaN, and fails.
        const isBounded = after <= before * growthMax[what];
        if (!isBounded) grown.push(line);
      }
    }
    assert.deepEqual(grown, [], `usage grew beyond the limit after minute ${baselineMinutes}`);
  });
});
