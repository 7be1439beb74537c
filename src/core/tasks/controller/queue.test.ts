/** Tests for the task queue, with an in-memory store and a fake node. */

import assert from 'node:assert/strict';
import { afterEach, beforeEach, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { admitted } from '../../../domain/testing.ts';
import { MusterError } from '../../../lib/errors.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import type { DataOf, OutgoingMessage } from '../../../platform/link/model/messages.ts';
import {
  createMemoryStore,
  type MemoryStore,
} from '../../../platform/store/testing/memory-store.ts';
import type { NodeDirectory } from '../../nodes/controller/directory.ts';
import { checkQueueCapacity, queueCapacityFor } from '../../scheduler/active-tasks.ts';
import { registration as testRegistration } from '../../scheduler/testing/cluster.ts';
import { createScheduler } from '../../scheduler/testing/scheduler.ts';
import type { Queue } from './queue.ts';

const nodeId = 'a'.repeat(32);
const spec = admitted({ command: ['true'] });

const registration = {
  ...testRegistration({ cpus: 2, memoryBytes: 2 ** 31, tags: ['fast'] }),
  https_port: 7443,
};

/** A fake node with an open control link. */
class FakeNode {
  readonly sent: OutgoingMessage[] = [];
  #wakeUp = () => {};

  constructor(attempts: DataOf<'register'>['attempts'] = []) {
    const session = {
      id: 1,
      address: '127.0.0.1',
      send: (draft: OutgoingMessage) => {
        this.sent.push(draft);
        this.#wakeUp();
      },
      close: () => {},
    };
    assert.equal(nodeDirectory.register(nodeId, session, { ...registration, attempts }), true);
  }

  async next<Kind extends OutgoingMessage['message_type']>(kind: Kind) {
    for (;;) {
      const at = this.sent.findIndex((draft) => draft.message_type === kind);
      const [found] = at < 0 ? [] : this.sent.splice(at, 1);
      if (found) return found as Extract<OutgoingMessage, { message_type: Kind }>;
      await new Promise<void>((resolve) => {
        this.#wakeUp = resolve;
      });
    }
  }

  send(draft: OutgoingMessage): void {
    const envelope = { sender_id: nodeId, target_id: 'c', message_id: 'm', timestamp: '' };
    nodeDirectory.message(nodeId, 1, { ...envelope, ...draft });
  }

  complete(taskId: string, attempt: number): void {
    const result = { exit_code: 0, execution_ms: 5 };
    const data = {
      task_id: taskId,
      attempt,
      status: 'completed' as const,
      execution_time: 0,
      result,
    };
    this.send({ message_type: 'task_result', data });
  }
}

let fault: (() => MusterError | undefined) | null = null;
let store: MemoryStore;
let queue: Queue;
let nodeDirectory: NodeDirectory;

beforeEach(async () => {
  fault = null;
  store = createMemoryStore({ commitFault: () => fault?.() });
  await store.open();
  const body = {
    id: nodeId,
    name: 'nas',
    state: 'active',
    roles: ['worker'],
    draining: false,
    addresses: [],
    joinedAt: 1,
  };
  await store.commit([{ kind: 'document.put', collection: 'nodes', id: nodeId, body }]);
  await startQueue();
});

afterEach(() => queue.stop());

/** A simulated process stall, which is added to the monotonic clock. */
let stalledMs = 0;

async function startQueue(overrides: Partial<Parameters<typeof createScheduler>[0]> = {}) {
  stalledMs = 0;
  const system = createSystemClock();
  const clock = { ...system, now: () => system.now() + stalledMs };
  const scheduler = createScheduler({ store, clock, random: createSystemRandom(), ...overrides });
  ({ queue, nodeDirectory } = scheduler);
  await scheduler.start();
}

const full = () => new MusterError('STORAGE_FULL', 'the disk is full');

function ended(id: string): Promise<void> {
  return new Promise((resolve) => {
    const stop = queue.watch(id, (task) => {
      if (!isTerminal(task.state)) return;
      stop();
      resolve();
    });
  });
}

async function submitOne(requested: TaskSpec = spec): Promise<string> {
  const [task] = await queue.submit('ada', [admitted(requested)]);
  assert.ok(task);
  return task.id;
}

async function attemptsOf(id: string) {
  const task = await queue.task(id);
  assert.ok(task);
  return await queue.attempts(task);
}

test('a task is assigned to a node, and its result is stored before it is acknowledged', async () => {
  const node = new FakeNode();
  const id = await submitOne();
  const { data } = await node.next('task_assign');
  assert.deepEqual([data.task.task_id, data.task.attempt], [id, 1]);
  node.complete(id, 1);
  const ack = await node.next('ack');
  assert.deepEqual(ack.data.result, { accepted: true });
  assert.equal((await store.task(id))?.state, 'completed');
  assert.equal((await attemptsOf(id))[0]?.state, 'completed');
});

test('the completing attempt is derived from the task instead of being stored', async () => {
  const node = new FakeNode();
  const id = await submitOne();
  await node.next('task_assign');
  assert.deepEqual(await attemptsOf(id), []);
  node.complete(id, 1);
  await node.next('ack');
  assert.deepEqual(await store.attempts(id), []);
  const [attempt, ...others] = await attemptsOf(id);
  assert.ok(attempt);
  assert.deepEqual([attempt.attempt, attempt.outcome?.exit_code, others], [1, 0, []]);
});

test("a node's last message is handled despite a backlog and a closed link", async () => {
  const node = new FakeNode();
  const id = await submitOne();
  await node.next('task_assign');
  for (let stale = 0; stale < 2000; stale++) node.complete(id, 7);
  node.complete(id, 1);
  nodeDirectory.disconnect(nodeId, 1);
  await ended(id);
  assert.equal((await store.task(id))?.state, 'completed');
});

test('an acknowledged submission survives an immediate crash', async () => {
  const id = await submitOne();
  store.crash(0);
  await store.open();
  assert.equal((await store.activeTasks())[0]?.id, id);
});

test('a submission that cannot be stored is rejected and leaves no state', async () => {
  const node = new FakeNode();
  fault = full;
  await assert.rejects(queue.submit('ada', [spec, spec]), { code: 'STORAGE_FULL' });
  assert.equal(queue.storeHealth().healthy, false);
  fault = null;
  const id = await submitOne();
  assert.equal(queue.storeHealth().healthy, true);
  assert.equal((await node.next('task_assign')).data.task.task_id, id);
  assert.equal(nodeDirectory.list()[0]?.attemptCount, 1);
});

test('a full disk does not end leases, and results wait until they are stored', async () => {
  const node = new FakeNode();
  const id = await submitOne();
  await node.next('task_assign');
  fault = full;
  node.complete(id, 1);
  const heartbeat = {
    system_metrics: {},
    status: 'online' as const,
    active_tasks: 1,
    last_activity: null,
  };
  node.send({ message_type: 'heartbeat', data: heartbeat });
  const lease = await node.next('ack');
  assert.deepEqual(lease.data.result, { lease_ms: 30_000 });
  assert.equal((await store.task(id))?.state, 'assigned');
  fault = null;
  const done = ended(id);
  const result = await node.next('ack');
  assert.deepEqual(result.data.result, { accepted: true });
  await done;
  assert.equal((await store.task(id))?.state, 'completed');
});

test('an unsatisfiable task is rejected with a reason for each node', () => {
  const node = new FakeNode();
  assert.deepEqual(node.sent, []);
  const large = { ...spec, resources: { cpus: 64 } };
  assert.throws(
    () => queue.placement.checkSatisfiable(large, 'ada'),
    (error) => {
      assert.ok(error instanceof MusterError);
      assert.equal(error.code, 'UNSATISFIABLE');
      assert.match(error.details ?? '', /nas: size – needs 64 CPUs/);
      assert.match(error.suggestion ?? '', /^request fewer resources/);
      return true;
    },
  );
  queue.placement.checkSatisfiable({ ...large, queue_if_unsatisfiable: true }, 'ada');
});

test('one owner cannot fill the whole queue', async () => {
  await queue.stop();
  const memoryBytes = 16 * 2 ** 20;
  await startQueue({
    memoryBytes,
  });
  const waiting = admitted({ ...spec, queue_if_unsatisfiable: true });
  const all = Array.from({ length: queueCapacityFor(memoryBytes).perOwner }, () => waiting);
  const [first] = await queue.submit('greedy', all);
  await assert.rejects(queue.submit('greedy', [waiting]), { code: 'RESOURCE_EXHAUSTED' });
  await queue.submit('modest', [waiting]);
  await queue.cancel(first?.id ?? '', 'to make room');
  await queue.submit('greedy', [waiting]);
});

test('a large spec counts as several tasks against the queue limit', () => {
  const env = Object.fromEntries(['A', 'B', 'C'].map((name) => [name, 'x'.repeat(4096)]));
  const left = (places: number) => ({
    usedSlots: 0,
    slotsUsedBy: () => taskLimits.activeTasksPerOwnerMax - places,
  });
  const large = queueCapacityFor(8 * 2 ** 30);
  checkQueueCapacity(left(4), large, 'greedy', [{ ...spec, env }]);
  assert.throws(() => checkQueueCapacity(left(3), large, 'greedy', [{ ...spec, env }]), {
    code: 'RESOURCE_EXHAUSTED',
  });
  checkQueueCapacity(left(3), large, 'greedy', [spec, spec, spec]);
  // A machine with 1 GiB has a lower limit, with the same share per owner.
  assert.deepEqual(queueCapacityFor(2 ** 30), { total: 65_536, perOwner: 58_982 });
});

test('an unknown node name or selector is rejected with a suggestion', () => {
  const node = new FakeNode();
  assert.deepEqual(node.sent, []);
  const assertRejected = (requested: string, message: string, suggestion: RegExp) => {
    const check = () =>
      queue.placement.checkSatisfiable({ ...spec, requirements: { node: requested } }, 'ada');
    assert.throws(check, { code: 'UNSATISFIABLE', message, suggestion });
  };
  assertRejected('nsa', 'no node is named nsa', /^did you mean nas\?$/);
  assertRejected('rack=7', 'no node matches rack=7', /^select by name, .*vram, or a label/);
});

test('a task is queued with an explanation when the cluster is full', async () => {
  const node = new FakeNode();
  const first = await submitOne({ ...spec, resources: { cpus: 2 } });
  const second = await submitOne({ ...spec, resources: { cpus: 2 } });
  await node.next('task_assign');
  assert.equal((await queue.task(second))?.state, 'queued');
  assert.match(
    (await queue.explain(second)).summary,
    /all 2 CPUs of nas are reserved: held by true \(ada\)/,
  );
  node.complete(first, 1);
  assert.equal((await node.next('task_assign')).data.task.task_id, second);
});

test('a task in backoff reports when its next attempt is due', async () => {
  const node = new FakeNode();
  const id = await submitOne({ ...spec, max_retries: 1, retry_delay_ms: 3_000_000 });
  await node.next('task_assign');
  const result = { exit_code: 1, execution_ms: 5 };
  const data = { task_id: id, attempt: 1, status: 'failed' as const, execution_time: 0, result };
  node.send({ message_type: 'task_result', data });
  await node.next('ack');
  assert.match(
    (await queue.explain(id)).summary,
    /^the task is pending: .* status 1; attempt 1 has ended, and the next is due in \d+m/,
  );
});

test('cancelling a queued task ends it immediately, and cancelling it again is a conflict', async () => {
  const id = await submitOne();
  assert.equal((await queue.cancel(id, 'by ada')).state, 'cancelled');
  await assert.rejects(queue.cancel(id, 'again'), { code: 'CONFLICT' });
  await assert.rejects(queue.cancel('nothing', 'x'), { code: 'NOT_FOUND' });
});

test('cancelling a running task signals its node and survives a controller restart', async () => {
  const node = new FakeNode();
  const id = await submitOne();
  await node.next('task_assign');
  await queue.cancel(id, 'by ada');
  assert.equal((await node.next('task_cancel')).data.signal, 'SIGTERM');
  await queue.stop();
  await startQueue();
  const again = new FakeNode([{ task_id: id, attempt: 1, state: 'running' }]);
  assert.equal((await again.next('task_cancel')).data.task_id, id);
});

test('a restarted controller adopts running attempts instead of running them twice', async () => {
  const node = new FakeNode();
  const id = await submitOne();
  await node.next('task_assign');
  await queue.stop();
  await startQueue();
  const again = new FakeNode([{ task_id: id, attempt: 1, state: 'running' }]);
  again.complete(id, 1);
  await again.next('ack');
  const task = await store.task(id);
  assert.deepEqual([task?.state, task?.attempt], ['completed', 1]);
});

test('a removed node loses its link, and its tasks are requeued', async () => {
  const node = new FakeNode();
  const id = await submitOne();
  await node.next('task_assign');
  const [record] = (await store.documents('nodes')).map(({ body }) => body as { id: string });
  nodeDirectory.update({ ...record, state: 'removed' } as NodeRecord);
  assert.deepEqual(nodeDirectory.list(), []);
  assert.equal((await queue.task(id))?.state, 'queued');
  const session = { id: 2, address: '', send: () => {}, close: () => {} };
  assert.equal(nodeDirectory.register(nodeId, session, registration), false);
});

test('a stopped queue rejects submissions and keeps acknowledged tasks', async () => {
  const id = await submitOne();
  await queue.stop();
  await queue.stop();
  await assert.rejects(queue.submit('ada', [spec]), { code: 'UNAVAILABLE' });
  assert.equal((await store.task(id))?.state, 'queued');
});

test('a controller stall does not mark nodes as lost', async () => {
  const node = new FakeNode();
  await submitOne({ ...spec, requirements: { node: 'other' }, queue_if_unsatisfiable: true });
  stalledMs = 600_000;
  assert.deepEqual(
    nodeDirectory.list().map(({ state }) => state),
    ['online'],
  );
  nodeDirectory.disconnect(nodeId, 1);
  assert.equal(nodeDirectory.list()[0]?.cause, 'control link closed');
  assert.equal(node.sent.length, 0);
});

test('node and task events are emitted in order with their causes', async () => {
  const emitted: string[] = [];
  await queue.stop();
  await startQueue({
    onEvents: (events) => {
      for (const { kind, what, cause } of events) emitted.push(`${kind} ${what}: ${cause}`);
    },
  });
  const node = new FakeNode();
  const [task] = await queue.submit('ada', [spec]);
  await node.next('task_assign');
  node.complete(task?.id ?? '', 1);
  await node.next('ack');
  nodeDirectory.disconnect(nodeId, 1);
  await queue.stop();
  assert.deepEqual(emitted, [
    'node online: control link is open',
    'task assigned: null',
    'task completed: null',
    'node suspect: control link closed',
  ]);
});

test('an unexpected error aborts one turn, and the queue keeps working', async () => {
  const failures: unknown[] = [];
  let isBroken = true;
  await queue.stop();
  await startQueue({
    onEvents: (events) => {
      if (isBroken && events.some(({ kind }) => kind === 'task')) throw new Error('a defect');
    },
    failed: (error) => failures.push(error),
  });
  await queue.submit('o', [admitted({ ...spec, queue_if_unsatisfiable: true })]);
  await until('the error is reported', () => failures.length > 0);
  isBroken = false;
  const [task] = await queue.submit('o', [admitted({ ...spec, queue_if_unsatisfiable: true })]);
  assert.ok(task && (await queue.task(task.id)));
});
