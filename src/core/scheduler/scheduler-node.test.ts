/** Tests of a node's liveness, reservations and loss deadlines. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { defaultTiming } from '../../domain/tasks/timing.ts';
import { ActiveTask } from './active-task.ts';
import { lossMs } from './after-attempt.ts';
import { demandOf } from './placement/demand.ts';
import { SchedulerNode } from './scheduler-node.ts';
import { newRecord, registration } from './testing/cluster.ts';

const { leaseMs, silentMs, reconnectMs } = defaultTiming;

function node(): SchedulerNode {
  return new SchedulerNode({ id: 'a', name: 'nas', draining: false }, 1000, defaultTiming, false);
}

function connected(): SchedulerNode {
  const fresh = node();
  fresh.contact.session = 1;
  fresh.markSeen(1000, 5000);
  return fresh;
}

test('a node that has not connected is suspect, and offline after 45 s', () => {
  const fresh = node();
  assert.equal(fresh.contact.liveness(1000).state, 'suspect');
  assert.equal(fresh.contact.nextChangeMs(1000), 1000 + reconnectMs);
  assert.equal(fresh.contact.liveness(1000 + reconnectMs).state, 'offline');
  assert.equal(fresh.contact.nextChangeMs(1000 + reconnectMs), Number.POSITIVE_INFINITY);
});

test('a connected node is online, suspect when silent or disconnected, and offline after its lease', () => {
  const fresh = connected();
  assert.equal(fresh.contact.liveness(1000 + silentMs).state, 'online');
  assert.equal(fresh.contact.liveness(1001 + silentMs).state, 'suspect');
  assert.equal(fresh.contact.liveness(1000 + leaseMs).state, 'offline');
  fresh.contact.session = null;
  assert.equal(fresh.contact.liveness(1001).state, 'suspect');
  assert.equal(fresh.contact.lastContactWallMs, 5000);
});

test('nextChangeMs is exactly when the liveness changes', () => {
  for (const fresh of [node(), connected()]) {
    let nowMs = 1000;
    for (let changes = 0; changes < 5; changes++) {
      const nextMs = fresh.contact.nextChangeMs(nowMs);
      if (!Number.isFinite(nextMs)) break;
      const before = fresh.contact.liveness(nowMs).state;
      assert.equal(fresh.contact.liveness(nextMs - 1).state, before);
      assert.notEqual(fresh.contact.liveness(nextMs).state, before);
      nowMs = nextMs;
    }
    assert.equal(fresh.contact.liveness(nowMs).state, 'offline');
  }
});

test('the registration sets the capacity, GPUs, tags and disk space', () => {
  const fresh = node();
  fresh.register(
    registration({ cpus: 1.5, memoryBytes: 7, gpus: 2, tags: ['x'], diskBytes: 9 }),
    defaultTiming,
  );
  assert.deepEqual(fresh.capacity, { milliCpus: 1500, memoryBytes: 7 });
  assert.equal(fresh.gpus.count, 2);
  assert.deepEqual([...fresh.tags], ['x']);
  assert.equal(fresh.diskFreeBytes, 9);
});

test('resources are reserved on hold, and a second release has no effect', () => {
  const fresh = node();
  fresh.register(registration({ gpus: 2 }), defaultTiming);
  const demand = demandOf({
    command: ['x'],
    resources: { cpus: 2, memory_bytes: 2 ** 30, gpus: 1 },
  });
  fresh.hold('t', demand, 1000);
  assert.deepEqual(fresh.reserved, { milliCpus: 2000, memoryBytes: 2 ** 30 });
  assert.deepEqual(fresh.gpus.reservations.of('t'), ['GPU-0']);
  assert.equal(fresh.attemptCount, 1);
  fresh.release('t', demand);
  fresh.release('t', demand);
  assert.deepEqual(fresh.reserved, { milliCpus: 0, memoryBytes: 0 });
  assert.equal(fresh.gpus.heldCount, 0);
  assert.equal(fresh.attemptCount, 0);
});

const taskOf = (spec: Partial<TaskSpec>) => new ActiveTask(newRecord('t', spec), true);

test('an attempt on a node that was never seen is lost after the reconnect time', () => {
  const fresh = node();
  const times = (['reschedule', 'exclusive', 'wait'] as const).map((onDisconnect) =>
    lossMs(fresh, taskOf({ on_disconnect: onDisconnect }), defaultTiming),
  );
  assert.deepEqual(times, [46_000, 56_000, Number.POSITIVE_INFINITY]);
  const impatient = taskOf({ replace_after_ms: 1000 });
  assert.equal(lossMs(fresh, impatient, defaultTiming), 46_000);
});

test('an attempt on a removed node is lost already, an exclusive one after its lease', () => {
  const fresh = connected();
  fresh.contact.removed = true;
  for (const onDisconnect of ['reschedule', 'wait'] as const) {
    const record = taskOf({ on_disconnect: onDisconnect });
    assert.equal(lossMs(fresh, record, defaultTiming), Number.NEGATIVE_INFINITY);
  }
  const exclusive = taskOf({ on_disconnect: 'exclusive' });
  assert.equal(lossMs(fresh, exclusive, defaultTiming), 41_000);
});

test('a clean shutdown extends the loss deadline past replace_after and the lease', () => {
  const fresh = connected();
  fresh.contact.stopping = true;
  const record = taskOf({ replace_after_ms: 1000 });
  assert.equal(lossMs(fresh, record, defaultTiming), 31_000);
  fresh.contact.session = null;
  fresh.contact.disconnectedMs = 2000;
  assert.equal(lossMs(fresh, record, defaultTiming), 302_000);
});

test('three lost attempts in a row are a fault, until another attempt has a result', () => {
  const subject = connected();
  const faults = ['a', 'b', 'c', null].map((lost) => {
    subject.recordResult(lost);
    return subject.fault;
  });
  assert.deepEqual(faults.map(Boolean), [false, false, true, false]);
});
