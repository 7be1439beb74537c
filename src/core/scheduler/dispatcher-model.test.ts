/**
 * Property tests that run random event sequences against the dispatcher and check its invariants.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { canTransition, isTerminal, taskTransitions } from '../../domain/tasks/states.ts';
import { addResources, noResources } from './placement/candidate.ts';
import { demandOf } from './placement/demand.ts';
import { failure, registration, success, TestCluster } from './testing/cluster.ts';

/** One event. Tasks and nodes are selected by a number, modulo their count. */
type Step =
  | { readonly kind: 'submit'; readonly spec: Partial<TaskSpec> }
  | { readonly kind: 'cancel' | 'accept' | 'start' | 'reject'; readonly task: number }
  | {
      readonly kind: 'end';
      readonly task: number;
      readonly how: number;
      readonly attemptsBack: number;
    }
  | {
      readonly kind: 'register';
      readonly node: number;
      readonly keeps: number;
      readonly late: boolean;
    }
  | {
      readonly kind: 'disconnect' | 'heartbeat' | 'stopping' | 'remove' | 'admit';
      readonly node: number;
    }
  | { readonly kind: 'drain'; readonly node: number; readonly enabled: boolean }
  | { readonly kind: 'advance'; readonly ms: number }
  | { readonly kind: 'commit' | 'fail' | 'restart' };

const nodeIds = ['a', 'b', 'c'];
const number = fc.nat(1000);
const ends = ['completed', 'failed', 'timeout', 'cancelled', 'lost'] as const;

const spec: fc.Arbitrary<Partial<TaskSpec>> = fc
  .record({
    cpus: fc.constantFrom(0.5, 1, 2, 5),
    on_disconnect: fc.constantFrom('reschedule', 'exclusive', 'wait'),
    max_retries: fc.nat(2),
    priority: fc.constantFrom('low', 'normal', 'high', 'urgent'),
    replaceSoon: fc.boolean(),
    node: fc.constantFrom(null, null, 'a', '-b', 'b -a'),
  })
  .map(({ cpus, replaceSoon, on_disconnect, node, ...rest }) => ({
    ...rest,
    ...(node !== null && { requirements: { node } }),
    on_disconnect,
    resources: { cpus },
    ...(replaceSoon && on_disconnect === 'reschedule' ? { replace_after_ms: 2000 } : {}),
  }));

const anyStep: fc.Arbitrary<Step> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ kind: fc.constant('submit'), spec }) },
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constantFrom('cancel', 'accept', 'start', 'start', 'reject'),
      task: number,
    }),
  },
  {
    weight: 5,
    arbitrary: fc.record({
      kind: fc.constant('end'),
      task: number,
      how: number,
      attemptsBack: fc.constantFrom(0, 0, 0, 1),
    }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('register'),
      node: number,
      keeps: number,
      late: fc.boolean(),
    }),
  },
  {
    weight: 5,
    arbitrary: fc.record({
      kind: fc.constantFrom('disconnect', 'heartbeat', 'heartbeat', 'stopping', 'remove', 'admit'),
      node: number,
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('drain'), node: number, enabled: fc.boolean() }),
  },
  {
    weight: 5,
    arbitrary: fc.record({
      kind: fc.constant('advance'),
      ms: fc.constantFrom(0, 1, 500, 5000, 15_001, 40_000, 400_000),
    }),
  },
  { weight: 8, arbitrary: fc.record({ kind: fc.constant('commit') }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom('fail', 'restart') }) },
);

/** A cluster whose invariants are checked after every step. */
class Walk {
  readonly cluster = new TestCluster();
  readonly #session = new Map<string, number>();
  readonly #before = new Map<string, TaskRecord>();

  constructor() {
    for (const id of nodeIds) this.cluster.join(id, { cpus: 2 });
  }

  do(step: Step): void {
    const { cluster } = this;
    if (step.kind === 'submit') cluster.submit(step.spec);
    else if (step.kind === 'commit') this.#commit();
    else if (step.kind === 'fail') cluster.failCommit();
    else if (step.kind === 'restart') cluster.restart(1000);
    else if (step.kind === 'advance') cluster.advance(step.ms);
    else if ('node' in step) this.#node(step, nodeIds[step.node % nodeIds.length] ?? 'a');
    else if ('task' in step) this.#task(step);
    this.#check();
  }

  /** Commits, and checks that no queued task would fit on a node. */
  #commit(): void {
    const { cluster } = this;
    cluster.commit();
    for (const { id, owner, state, spec: taskSpec } of cluster.dispatcher.view.activeTasks()) {
      if (state !== 'queued') continue;
      const { summary, nodes } = cluster.dispatcher.view.explain(cluster.at.wallMs, taskSpec, {
        id,
        owner,
      });
      assert.ok(!nodes.some(({ fits }) => fits), `${id} waits, though ${summary}`);
    }
  }

  #task(step: Extract<Step, { task: number }>): void {
    const { cluster } = this;
    const tasks = [...cluster.dispatcher.view.activeTasks()];
    const task = tasks[step.task % Math.max(1, tasks.length)];
    if (!task) return;
    const { id: task_id } = task;
    if (step.kind === 'cancel') {
      cluster.handle({ type: 'cancel', taskId: task_id, reason: 'by a test' });
      return;
    }
    const nodeId = task.nodeId ?? 'a';
    const session = cluster.dispatcher.view.node(nodeId)?.contact.session ?? 0;
    const attempt = Math.max(1, task.attempt - (step.kind === 'end' ? step.attemptsBack : 0));
    const ref = { task_id, attempt };
    if (step.kind === 'accept')
      cluster.receiveFrom(nodeId, { message_type: 'task_accepted', data: ref }, session);
    if (step.kind === 'start') {
      const data = { ...ref, started_at: 1 };
      cluster.receiveFrom(nodeId, { message_type: 'task_progress', data }, session);
    }
    if (step.kind === 'reject') {
      const data = { ...ref, reason: 'no' };
      cluster.receiveFrom(nodeId, { message_type: 'task_rejected', data }, session);
    }
    if (step.kind !== 'end') return;
    const status = ends[step.how % ends.length] ?? 'failed';
    const result = status === 'completed' ? success : failure;
    const data = { ...ref, status, execution_time: 0, result };
    cluster.receiveFrom(nodeId, { message_type: 'task_result', data }, session);
  }

  #node(step: Extract<Step, { node: number }>, nodeId: string): void {
    const { cluster } = this;
    const { session } = cluster.dispatcher.view.node(nodeId)?.contact ?? {};
    switch (step.kind) {
      case 'register':
        return this.#register(nodeId, step.keeps, step.late);
      case 'disconnect':
        return cluster.handle({ type: 'disconnect', nodeId, session: session ?? 0 });
      case 'heartbeat':
      case 'stopping': {
        const status = step.kind === 'stopping' ? 'stopping' : 'online';
        const data = { system_metrics: {}, status, active_tasks: 0, last_activity: null } as const;
        return cluster.receiveFrom(nodeId, { message_type: 'heartbeat', data }, session ?? 0);
      }
      case 'drain':
        return cluster.drain(nodeId, step.enabled);
      case 'remove':
        cluster.enrolledNodes.delete(nodeId);
        return cluster.handle({ type: 'remove', nodeId });
      case 'admit': {
        const member = { id: nodeId, name: nodeId, draining: false };
        cluster.enrolledNodes.set(nodeId, member);
        return cluster.handle({ type: 'enrolled', node: member });
      }
    }
  }

  /** Registers a node with a subset of its attempts, plus one that the dispatcher does not know. */
  #register(nodeId: string, keeps: number, late: boolean): void {
    const session = (this.#session.get(nodeId) ?? 10) + (late ? -1 : 1);
    this.#session.set(nodeId, Math.max(session, this.#session.get(nodeId) ?? 10));
    const held = [...(this.cluster.dispatcher.view.node(nodeId)?.allocation.tasks.keys() ?? [])];
    const kept = held.filter((_, index) => (keeps >> index) & 1);
    const attempts = kept.map((task_id) => ({
      task_id,
      attempt: this.cluster.dispatcher.view.task(task_id)?.attempt ?? 1,
      state: 'running' as const,
    }));
    const stray = { task_id: 'stray', attempt: 1, state: 'ended' as const };
    const data = registration({ cpus: 2, attempts: [...attempts, stray] });
    this.cluster.handle({ type: 'register', nodeId, session, data });
  }

  #check(): void {
    const { dispatcher } = this.cluster;
    const placed = new Map<string, string>();
    for (const task of dispatcher.view.activeTasks()) {
      assert.equal(isTerminal(task.state), false);
      if (task.state === 'assigned' || task.state === 'running')
        placed.set(task.id, task.nodeId ?? '');
      assert.equal(task.state === 'pending', task.notBefore !== null);
    }
    for (const node of dispatcher.view.nodes()) {
      let sum = noResources;
      for (const taskId of node.allocation.tasks.keys()) {
        assert.equal(placed.get(taskId), node.id, `${taskId} is held only by its node`);
        placed.delete(taskId);
        const { spec: whole } =
          dispatcher.view.task(taskId) ?? assert.fail('a node holds an unknown task');
        sum = addResources(sum, demandOf(whole).resources);
      }
      assert.deepEqual(node.reserved, sum);
      if (node.registration) assert.ok(sum.milliCpus <= node.capacity.milliCpus);
    }
    assert.deepEqual([...placed], [], 'every placed task is held by its node');
    this.#checkSteps();
    const wakeAt = dispatcher.wakeAt();
    assert.ok(wakeAt === null || Number.isFinite(wakeAt));
  }

  /**
   * Checks that stored tasks follow the transition table and that attempt numbers never decrease.
   */
  #checkSteps(): void {
    for (const task of this.cluster.stored.values()) {
      const before = this.#before.get(task.id);
      if (before === task) continue;
      this.#before.set(task.id, task);
      if (!before) continue;
      assert.ok(task.attempt >= before.attempt);
      assert.equal(isTerminal(before.state), false, `${before.state} is terminal`);
      assert.ok(reachable(before.state).has(task.state), `${before.state} to ${task.state}`);
      if (before.cancelReason !== null) assert.equal(task.attempt, before.attempt);
    }
  }
}

function reachable(from: TaskRecord['state']): ReadonlySet<string> {
  // The cast is safe because the table's keys are exactly the task states.
  const states = Object.keys(taskTransitions) as TaskRecord['state'][];
  const seen = new Set([from]);
  for (const state of seen) for (const to of states) if (canTransition(state, to)) seen.add(to);
  return seen;
}

test('each task is on at most one node, reservations add up and transitions are legal', async () => {
  await fc.assert(
    fc.property(fc.array(anyStep, { maxLength: 80, size: 'max' }), (steps) => {
      const walk = new Walk();
      for (const each of steps) walk.do(each);
    }),
    { numRuns: 400 },
  );
});

test('after any events, every task ends once all nodes are healthy again', async () => {
  await fc.assert(
    fc.property(fc.array(anyStep, { maxLength: 60, size: 'max' }), (steps) => {
      const walk = new Walk();
      for (const each of steps) walk.do(each);
      const { cluster } = walk;
      cluster.restart();
      for (const id of nodeIds) {
        cluster.enrolledNodes.set(id, { id, name: id, draining: false });
        cluster.join(id, { cpus: 8 });
        cluster.drain(id, false);
      }
      for (let round = 0; round < 200 && cluster.dispatcher.view.activeCount > 0; round++) {
        cluster.advanceWith(nodeIds, 60_000);
        for (const { id, state } of [...cluster.dispatcher.view.activeTasks()]) {
          if (state === 'assigned' || state === 'running') cluster.end(id);
        }
      }
      assert.deepEqual([...cluster.dispatcher.view.activeTasks()], []);
      assert.deepEqual(
        nodeIds.map((id) => cluster.reserved(id)),
        [0, 0, 0],
      );
    }),
    { numRuns: 100 },
  );
});
