/**
 * Chaos test: submits many tasks while faults are injected, then checks that each task ended
 * exactly once with the expected result.
 */
import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterClient } from '../../../src/client/muster-client.ts';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import { isTerminal } from '../../../src/domain/tasks/states.ts';
import { MusterError } from '../../../src/lib/errors.ts';
import { isSoak, seed } from '../../support/soak.ts';
import { until } from '../../support/until.ts';
import { Chaos } from '../support/chaos.ts';
import { workloadTask } from '../support/chore.ts';
import { addFollowers, describeForControllers, untilRedundant } from '../support/controllers.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

/** By the number of controllers. */
const taskCounts = { 1: isSoak ? 10_000 : 240, 3: 1000 };
const batchSize = isSoak ? 50 : 24;
/** Paces the submissions. Faults are injected for about as long as the submissions last. */
const batchEveryMs = 1500;
/** Duration of the single network partition that outlasts a lease. */
const longCutMs = 33_000;

describeForControllers('tasks while daemons, runners and links fail', (controllerCount) => {
  const taskCount = taskCounts[controllerCount];
  let bed: TestBed;
  let controller: MusterNode;
  let directory: string;
  /** Maps each acknowledged task ID to the task's number. */
  const acknowledged = new Map<string, number>();
  /** IDs of tasks whose stdin was stored completely. */
  const stdinUploaded = new Set<string>();
  const uploads: Promise<unknown>[] = [];

  useTestBed(async (testBed) => {
    bed = testBed;
    directory = await bed.sharedDirectory('begun');
  });

  /**
   * Retries until the batch is acknowledged. A lost response leaves tasks whose IDs the test never
   * learns.
   */
  const submit = async (numbers: readonly number[]): Promise<void> => {
    const chores = numbers.map((number) => workloadTask(number, directory));
    const specs = chores.map(({ spec }) => spec);
    const ids = await until('a batch is acknowledged', async () =>
      (await controller.client()).submitTasks(specs),
    );
    for (const [at, id] of ids.entries()) {
      acknowledged.set(id, numbers[at] ?? Number.NaN);
      const stdin = chores[at]?.stdin;
      if (typeof stdin !== 'string') continue;
      const upload = uploadStdin(id, stdin);
      // `untilAllHaveEnded` awaits this promise and reports its failure.
      upload.catch(() => {});
      uploads.push(upload);
    }
  };
  /** Uploads a task's stdin. An interrupted upload cannot be retried, and it ends the task. */
  const uploadStdin = (id: string, content: string) =>
    until(`the stdin of ${id} is uploaded`, async () => {
      try {
        await (await controller.client()).sendStdin(id, Readable.from([Buffer.from(content)]));
        stdinUploaded.add(id);
      } catch (error) {
        if (!(error instanceof MusterError) || error.code !== 'CONFLICT') throw error;
      }
      return true;
    });

  /**
   * Cancels unacknowledged tasks that wait for stdin. They never receive it, and they back off
   * after each fault.
   */
  const cancelTasksAwaitingStdin = async (client: MusterClient): Promise<void> => {
    for (const { id } of await client.all('GET /tasks')) {
      if (acknowledged.has(id)) continue;
      const { state, spec } = await client.request('GET /tasks/:id', { id });
      if (spec?.stdin !== 'stream' || isTerminal(state)) continue;
      await client.request('POST /tasks/:id/cancel', { id });
    }
  };

  /**
   * Waits until all tasks have ended and returns them. The timeout restarts whenever a task ends,
   * to allow for slow machines.
   */
  const untilAllHaveEnded = async (): Promise<readonly TaskView[]> => {
    const client = await controller.client();
    await Promise.all(uploads);
    await cancelTasksAwaitingStdin(client);
    for (let left = Number.POSITIVE_INFINITY; left > 0;) {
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

  test(`every submission is eventually acknowledged despite faults (MUSTER_TEST_SEED=${seed})`, async (t) => {
    const storeDisk = join(bed.directory, 'store');
    const [first, left, right] = await bed.cluster(['controller', 'left', 'right'], {}, (node) =>
      keepStoreOn(node, storeDisk),
    );
    controller = first;
    const followers = await addFollowers(bed, controller, controllerCount);
    const chaos = new Chaos(bed, controller, storeDisk, seed);
    // Faults on controllers overlap, so without this wait a majority would almost never be up. It waits
    // for progress, because a new leader on a busy machine needs longer than any fixed pause.
    const untilServing = async () => {
      if (controllerCount === 1) return;
      const goal = Math.min(acknowledged.size + 2 * batchSize, taskCount);
      await until('two more batches are acknowledged', () => acknowledged.size >= goal);
    };
    for (const node of [controller, ...followers]) chaos.injectFaults(node, untilServing);
    chaos.injectFaults(left);
    const longCut = bed.lan
      .cut(right.machine)
      .then(() => delay(longCutMs))
      .then(() => bed.lan.heal(right.machine))
      .then(() => chaos.injectFaults(right));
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

  test('every acknowledged task ends exactly once with the expected result', async (t) => {
    await untilOnline(controller, bed.nodes.length);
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
    assert.equal(problems.length, 0, 'some tasks ended with an unexpected result');
  });

  /** Checks one task's final state, attempts, stdout and output file. */
  const check = async (task: TaskView): Promise<void> => {
    const chore = workloadTask(acknowledged.get(task.id) ?? Number.NaN, directory);
    const description = `${task.id} ${task.name} ${JSON.stringify(task.attempts)}`;
    const wasCut = task.state === 'cancelled' && /stdin was cut off/.test(task.reason ?? '');
    if (chore.stdin !== null && !stdinUploaded.has(task.id) && wasCut) return;
    assert.deepEqual([task.state, task.exit_code], [chore.state, chore.exitCode], description);
    const ends = task.attempts?.filter(({ state }) => state !== 'lost' && state !== 'rejected');
    assert.deepEqual(
      ends?.map(({ attempt }) => attempt),
      [task.attempt],
      description,
    );
    const client = await controller.client();
    assert.equal(
      await text(await client.readLog(task.id, { stream: 'stdout' })),
      chore.stdout,
      description,
    );
    if (chore.result === null) return;
    assert.equal(
      await text(await client.readOutput(task.id, 'out/result')),
      chore.result,
      description,
    );
  };

  if (controllerCount === 3)
    test('the cluster would survive another failure', () => untilRedundant(controller));

  test('no attempt started twice', () => {
    const started = readdirSync(directory);
    assert.ok(started.length >= taskCount / 4);
    // An attempt that was killed before its first write leaves an empty file.
    const twice = started.filter((name) => statSync(join(directory, name)).size > 1);
    assert.deepEqual(twice, []);
  });

  test('no processes or reservations remain', async () => {
    const nodes = await controller.nodes();
    assert.deepEqual(
      nodes.map(({ cpus_reserved, tasks_running }) => [cpus_reserved, tasks_running]),
      nodes.map(() => [0, 0]),
    );
    await until('all runners are idle', () =>
      bed.nodes.every(({ machine }) => machine.busyRunners().length === 0),
    );
  });
});

/** Puts the controller's store on a small dedicated file system. */
async function keepStoreOn({ name, machine, home }: MusterNode, disk: string): Promise<void> {
  if (name !== 'controller') return;
  await machine.expect('mkdir', '-p', disk, home);
  await machine.expect('mount', '-t', 'tmpfs', '-o', 'size=128m', 'none', disk);
  await writeFile(join(home, 'muster.toml'), `store = "sqlite:${join(disk, 'store.sqlite')}"\n`);
}

/** Formats each distinct line with its count, most frequent first. */
function countEach(lines: readonly string[]): readonly string[] {
  return [...Map.groupBy(lines, (line) => line)]
    .toSorted(([, one], [, other]) => other.length - one.length)
    .map(([line, all]) => `${String(all.length).padStart(5)} × ${line}`);
}

/** Describes up to ten unfinished tasks, for the timeout message. */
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
