/** Benchmark of the scheduler. */

import { hypercorePolicy, policyOf, rule } from '../src/core/policy/testing.ts';
import { Dispatcher } from '../src/core/scheduler/dispatcher.ts';
import type { ClusterPolicy } from '../src/core/scheduler/placement/task-policy.ts';
import {
  message,
  newRecord,
  registration,
  success,
} from '../src/core/scheduler/testing/cluster.ts';
import type { TaskSpec } from '../src/domain/tasks/spec.ts';
import { defaultTiming } from '../src/domain/tasks/timing.ts';
import { makeTaskId } from '../src/lib/ids.ts';
import type { OutgoingMessage } from '../src/platform/link/model/messages.ts';

const waitingMax = 100_000;
/** Number of tasks that each node runs concurrently. */
const cpus = 4;
const ends = 500;
/** Number of tasks that finish between two scheduling passes, regardless of cluster size. */
const endsAtOnce = 100;

/** Every node passes these policies, so that the same number of tasks run with and without them. */
const policies = {
  'ten policy rules': [
    ['admit', 'task.cpus <= 4 || user.role == "admin"'],
    ['admit', 'task.gpus == 0 || task.timeout_ms > 0'],
    ['admit', 'task.image_registry in ["", "ghcr.io"]'],
    ['admit', 'task.mounts.all(m, m.startsWith("/data/"))'],
    ['place', 'node.trusted || !task.has_inputs'],
    ['place', 'task.memory_bytes * 2 <= node.memory_bytes'],
    ['place', '!node.name.matches("^laptop-")'],
    ['place', 'node.latency_ms < 100 && node.reliability > 0.5'],
    ['prefer', '-node.price'],
    ['prefer', 'task.gpus == 0 && node.gpus == 0 ? 1 : 0'],
  ]
    .map(([kind = '', expression = ''], at) => rule(kind, expression, `r${at}`))
    .join(''),
  // Its score reads the number of tasks on a node, so it changes with every placement.
  'a Hypercore policy': hypercorePolicy({ max_latency_ms: 200, max_queue_depth: 100 }, []),
};

/**
 * Scheduler speed, in CPU time of the controller's thread. Measures placements per second with
 * 100,000 queued tasks, and the time to refill one slot when thousands of distinct task shapes are
 * queued on 1,000 full nodes.
 */
export async function run(): Promise<void> {
  for (const kinds of [1, 8]) {
    for (const nodes of [100, 1000, 10_000]) {
      const { initial, steadyState } = placementsPerSecond(nodes, kinds);
      const filled =
        nodes < 10_000 ? '' : `; ${formatRate(initial)} when filling all nodes in one pass`;
      const waiting = `${nodes} nodes, ${kinds} task shapes queued`;
      console.log(`${waiting}: ${formatRate(steadyState)} placements/s${filled}`);
    }
  }
  for (const [title, source] of Object.entries(policies)) {
    const without = placementsPerSecond(1000, 8).steadyState;
    const rate = placementsPerSecond(1000, 8, policyOf(source)).steadyState;
    const share = `${Math.round((100 * rate) / without)} % of the rate without a policy`;
    console.log(`1000 nodes, 8 task shapes, ${title}: ${formatRate(rate)} placements/s, ${share}`);
  }
  for (const kinds of [1000, 5000]) {
    const sizes = refillMs(kinds, (index) => ({
      resources: { cpus: 1 + (index % 2), memory_bytes: (1 + (index % kinds)) * 2 ** 19 },
    }));
    // Each shape has a different node selector, and most of the selected nodes are full.
    const selectors = refillMs(kinds, (index) => ({
      requirements: { node: `n${index % 1000} -spare${index % kinds}` },
    }));
    const figures = `${sizes.toFixed(2)} ms on average, ${selectors.toFixed(2)} ms with node selectors`;
    console.log(`one task ends, ${kinds} shapes queued on 1000 full nodes: ${figures}`);
  }
}

/** Fills empty nodes, then finishes tasks in batches until every queued task has been placed. */
function placementsPerSecond(nodes: number, kinds: number, policy: ClusterPolicy | null = null) {
  const cluster = new Cluster(policy);
  cluster.submit(waitingMax, (index) => ({
    resources: { memory_bytes: (1 + (index % kinds)) << 20 },
  }));
  cluster.decide();
  cluster.join(nodes);
  const fillMs = cpuMsOf(() => cluster.decide());
  const filled = cluster.running.length;
  let placed = filled;
  let tookMs = 0;
  while (placed < waitingMax) {
    for (const task of cluster.running.splice(0, endsAtOnce)) cluster.end(task);
    placed -= cluster.running.length;
    tookMs += cpuMsOf(() => cluster.decide());
    placed += cluster.running.length;
  }
  return { initial: filled / (fillMs / 1000), steadyState: (placed - filled) / (tookMs / 1000) };
}

const formatRate = (perSecond: number) => Math.round(perSecond).toLocaleString('en');

/** Returns the mean CPU time from a task's result to the next placement decision. */
function refillMs(kinds: number, specOf: (index: number) => Partial<TaskSpec>): number {
  const cluster = new Cluster();
  cluster.join(1000);
  cluster.submit(1000 * cpus, () => ({}));
  cluster.decide();
  cluster.submit(kinds * 2, specOf);
  // Age the queue so that the scheduler makes a reservation for one of the tasks.
  cluster.nowMs += 60_000;
  cluster.decide();
  const tookMs = cpuMsOf(() => {
    for (const task of cluster.running.splice(0, ends)) {
      cluster.end(task);
      cluster.decide();
    }
  });
  return tookMs / ends;
}

interface Running {
  readonly id: string;
  readonly attempt: number;
  readonly nodeId: string;
}

/** The controller's dispatcher, with simulated nodes that start every assignment immediately. */
class Cluster {
  readonly #dispatcher = new Dispatcher({ ...defaultTiming, silentMs: 1e9, leaseMs: 1e9 });
  readonly running: Running[] = [];
  nowMs = 10_000;
  #count = 0;

  constructor(policy: ClusterPolicy | null = null) {
    this.#handle({ type: 'policy', policy });
  }

  join(nodes: number): void {
    const data = registration({ cpus });
    for (let index = 0; index < nodes; index++) {
      const nodeId = `n${index}`;
      const member = { id: nodeId, name: nodeId, draining: false, price: (index % 10) / 1000 };
      this.#handle({ type: 'enrolled', node: member });
      this.#handle({ type: 'register', nodeId, session: 1, data });
      this.#handle({ type: 'ping', nodeId, roundTripMs: 1 + index / 100 });
    }
  }

  submit(count: number, specOf: (index: number) => Partial<TaskSpec>): void {
    const tasks = Array.from({ length: count }, (_, index) => {
      this.#count += 1;
      return newRecord(makeTaskId(this.nowMs, this.#count, 0), specOf(index));
    });
    this.#handle({ type: 'submit', tasks });
  }

  end({ id, attempt, nodeId }: Running): void {
    const data = { task_id: id, attempt, status: 'completed', execution_time: 1, result: success };
    const draft = { message_type: 'task_result', message_id: `${id}/${attempt}/result`, data };
    // The draft has the fields of a task_result message.
    this.#handle({
      type: 'message',
      nodeId,
      session: 1,
      message: message(draft as OutgoingMessage),
    });
  }

  decide(): void {
    for (const { nodeId, draft } of this.#dispatcher.drain(this.#at).sends) {
      if (draft.message_type !== 'task_assign') continue;
      const { task_id: id, attempt } = draft.data.task;
      this.running.push({ id, attempt, nodeId });
    }
  }

  #handle(input: Parameters<Dispatcher['handle']>[1]): void {
    this.#dispatcher.handle(this.#at, input);
  }

  get #at() {
    return { nowMs: this.nowMs, wallMs: this.nowMs };
  }
}

function cpuMsOf(work: () => void): number {
  const before = process.threadCpuUsage();
  work();
  const { user, system } = process.threadCpuUsage(before);
  return (user + system) / 1000;
}

if (import.meta.main) await run();
