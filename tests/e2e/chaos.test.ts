import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterClient } from '../../src/client/muster-client.ts';
import { MusterError } from '../../src/lib/errors.ts';
import type { TaskView } from '../../src/tasks/api/tasks.ts';
import { isTerminal } from '../../src/tasks/model/states.ts';
import { isSoak, seed } from '../support/soak.ts';
import { until } from '../support/until.ts';
import { Chaos } from './support/chaos.ts';
import { choreOf } from './support/chore.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from './support/test-bed.ts';

const taskCount = isSoak ? 10_000 : 240;
const batchSize = isSoak ? 50 : 24;
/** The faults last about as long as the submissions. */
const batchEveryMs = 1500;
/** One machine is cut off for longer than a lease, once. */
const longCutMs = 33_000;

describe(`${taskCount} tasks on three nodes while daemons, supervisors and links die`, () => {
  let bed: TestBed;
  let controller: MusterNode;
  let directory: string;
  /** Number of the task, by the id that was acknowledged. */
  const acknowledged = new Map<string, number>();
  /** Tasks whose stdin was stored as a whole. */
  const fed = new Set<string>();
  const feedings: Promise<unknown>[] = [];

  useTestBed(async (made) => {
    bed = made;
    directory = await bed.sharedDirectory('begun');
  });

  /** Submits until it is acknowledged: an answer that got lost leaves tasks nobody knows the ids of. */
  const submit = async (numbers: readonly number[]): Promise<void> => {
    const chores = numbers.map((number) => choreOf(number, directory));
    const specs = chores.map(({ spec }) => spec);
    const ids = await until('a batch is acknowledged', async () =>
      (await controller.client()).submitTasks(specs),
    );
    for (const [at, id] of ids.entries()) {
      acknowledged.set(id, numbers[at] ?? Number.NaN);
      const stdin = chores[at]?.stdin;
      if (typeof stdin !== 'string') continue;
      const feeding = feed(id, stdin);
      // Who waits for the end of the tasks hears of it.
      feeding.catch(() => {});
      feedings.push(feeding);
    }
  };
  /** A stream that was cut cannot be sent again, and ends its task. */
  const feed = (id: string, content: string) =>
    until(`${id} has its stdin`, async () => {
      try {
        await (await controller.client()).sendStdin(id, Readable.from([Buffer.from(content)]));
        fed.add(id);
      } catch (error) {
        if (!(error instanceof MusterError) || error.code !== 'CONFLICT') throw error;
      }
      return true;
    });

  /** Their acknowledgement was lost, so nobody feeds them: they wait, and back off after each fault. */
  const cancelUnfed = async (client: MusterClient): Promise<void> => {
    for (const { id } of await client.all('GET /tasks')) {
      if (acknowledged.has(id)) continue;
      const { state, spec } = await client.request('GET /tasks/:id', { id });
      if (spec?.stdin !== 'stream' || isTerminal(state)) continue;
      await client.request('POST /tasks/:id/cancel', { id });
    }
  };

  /** Waits for as long as tasks go on ending, however many a slow machine has left. Resolves with all. */
  const untilAllHaveEnded = async (): Promise<readonly TaskView[]> => {
    const client = await controller.client();
    await Promise.all(feedings);
    await cancelUnfed(client);
    for (let left = Number.POSITIVE_INFINITY; left > 0; ) {
      const before = left;
      left = await until('another task has ended', async () => {
        const { tasks } = await client.request('GET /status');
        const now = tasks.pending + tasks.queued + tasks.assigned + tasks.running;
        if (now >= before) throw new Error(await describeUnfinished(client));
        return now;
      });
    }
    return await client.all('GET /tasks');
  };

  test(`every submission is acknowledged in the end, whatever dies (MUSTER_TEST_SEED=${seed})`, async (t) => {
    const storeDisk = join(bed.directory, 'store');
    const [first, left, right] = await bed.cluster(['controller', 'left', 'right'], {}, (node) =>
      keepStoreOn(node, storeDisk),
    );
    controller = first;
    const chaos = new Chaos(bed, controller, storeDisk, seed);
    chaos.disturb(controller);
    chaos.disturb(left);
    const longCut = bed.lan
      .cut(right.machine)
      .then(() => delay(longCutMs))
      .then(() => bed.lan.heal(right.machine))
      .then(() => chaos.disturb(right));
    const numbers = Array.from({ length: taskCount }, (_, number) => number);
    try {
      for (let at = 0; at < taskCount; at += batchSize) {
        await submit(numbers.slice(at, at + batchSize));
        await delay(batchEveryMs);
      }
      await longCut;
    } finally {
      await chaos.stop();
    }
    t.diagnostic(`${chaos.history.length} faults:`);
    for (const line of countEach(chaos.history)) t.diagnostic(line);
    assert.equal(acknowledged.size, taskCount);
  });

  test('every acknowledged task has ended exactly once, as it should', async (t) => {
    await untilOnline(controller, 3);
    const startedMs = performance.now();
    const tasks = await untilAllHaveEnded();
    t.diagnostic(
      `all ended ${((performance.now() - startedMs) / 1000).toFixed(1)} s after the last fault`,
    );
    const ids = new Set(tasks.map(({ id }) => id));
    assert.deepEqual(
      [...acknowledged.keys()].filter((id) => !ids.has(id)),
      [],
      'lost',
    );
    const client = await controller.client();
    const problems: unknown[] = [];
    const replaced: string[] = [];
    for (const id of acknowledged.keys()) {
      const task = await client.request('GET /tasks/:id', { id });
      for (const { state, reason } of task.attempts?.slice(0, -1) ?? []) {
        replaced.push(`${state}: ${reason}`);
      }
      await check(task).catch((error: unknown) => problems.push(error));
    }
    t.diagnostic(`${tasks.length - taskCount} tasks were stored without acknowledgement`);
    t.diagnostic(`${replaced.length} attempts were replaced:`);
    for (const line of countEach(replaced)) t.diagnostic(line);
    for (const problem of problems.slice(0, 10)) console.log(problem);
    assert.equal(problems.length, 0, 'tasks ended as they should not');
  });

  /** One task: its end, its attempts, what it printed and made. */
  const check = async (task: TaskView): Promise<void> => {
    const chore = choreOf(acknowledged.get(task.id) ?? Number.NaN, directory);
    const about = `${task.id} ${task.name} ${JSON.stringify(task.attempts)}`;
    const wasCut = task.state === 'cancelled' && /its stdin was cut off/.test(task.reason ?? '');
    if (chore.stdin !== null && !fed.has(task.id) && wasCut) return;
    assert.deepEqual([task.state, task.exit_code], [chore.state, chore.exitCode], about);
    const ends = task.attempts?.filter(({ state }) => state !== 'lost' && state !== 'rejected');
    assert.deepEqual(
      ends?.map(({ attempt }) => attempt),
      [task.attempt],
      about,
    );
    const client = await controller.client();
    assert.equal(
      await text(await client.readLog(task.id, { stream: 'stdout' })),
      chore.stdout,
      about,
    );
    if (chore.result === null) return;
    assert.equal(await text(await client.readOutput(task.id, 'out/result')), chore.result, about);
  };

  test('no attempt was begun twice', () => {
    const begun = readdirSync(directory);
    assert.ok(begun.length >= taskCount / 4);
    // One that was killed on its way to its first line has none.
    const twice = begun.filter((name) => statSync(join(directory, name)).size > 1);
    assert.deepEqual(twice, []);
  });

  test('nothing is left: no process, no reservation', async () => {
    const nodes = await controller.nodes();
    assert.deepEqual(
      nodes.map(({ cpus_reserved, tasks_running }) => [cpus_reserved, tasks_running]),
      nodes.map(() => [0, 0]),
    );
    await until('all supervisors are idle', () =>
      bed.nodes.every(({ machine }) => machine.busyRunners().length === 0),
    );
  });
});

/** Gives the store of a controller a small disk of its own. */
async function keepStoreOn({ name, machine, home }: MusterNode, disk: string): Promise<void> {
  if (name !== 'controller') return;
  await machine.expect('mkdir', '-p', disk, home);
  await machine.expect('mount', '-t', 'tmpfs', '-o', 'size=128m', 'none', disk);
  await writeFile(join(home, 'muster.toml'), `store = "sqlite:${join(disk, 'store.sqlite')}"\n`);
}

/** Each different line with how often it is there, the most frequent first. */
function countEach(lines: readonly string[]): readonly string[] {
  return [...Map.groupBy(lines, (line) => line)]
    .toSorted(([, one], [, other]) => other.length - one.length)
    .map(([line, all]) => `${String(all.length).padStart(5)} × ${line}`);
}

/** For who has to find out why they do not end. */
async function describeUnfinished(client: MusterClient): Promise<string> {
  const lines = [];
  for (const state of ['pending', 'queued', 'assigned', 'running'] as const) {
    for (const { id, attempt, node, reason, command } of await client.all('GET /tasks', {
      state,
    })) {
      lines.push(`${id} ${state} attempt ${attempt} on ${node}: ${reason} ${command.join(' ')}`);
    }
  }
  return lines.slice(0, 10).join('\n');
}
