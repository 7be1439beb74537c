/** Tests of policies in the dispatcher: admission, placement, preferences and Hypercore's scores. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { features } from '../../scheduler/placement/demand.ts';
import type { EnrolledNode } from '../../scheduler/scheduler-node.ts';
import { newRecord, success, TestCluster } from '../../scheduler/testing/cluster.ts';
import { hypercorePolicy, policyOf, rule } from '../testing.ts';

/** A dispatcher with the given nodes, each of which has 4 CPUs. */
class Cluster extends TestCluster {
  constructor(
    nodes: Readonly<Record<string, Partial<EnrolledNode>>>,
    ...sources: readonly string[]
  ) {
    super();
    for (const [id, member] of Object.entries(nodes)) {
      this.join(id);
      this.change(id, member);
    }
    if (sources.length > 0) this.apply(...sources);
  }

  change(id: string, member: Partial<EnrolledNode>): void {
    this.handle({ type: 'enrolled', node: { id, name: id, draining: false, ...member } });
    this.commit();
  }

  apply(...sources: readonly string[]): void {
    this.handle({ type: 'policy', policy: sources.length > 0 ? policyOf(...sources) : null });
    this.commit();
  }

  ping(nodeId: string, roundTripMs: number | null): void {
    this.handle({ type: 'ping', nodeId, roundTripMs });
    this.commit();
  }

  /** Submits tasks, and returns the node of each, or null for one that waits. */
  placed(count: number, spec: Partial<TaskSpec> = {}): readonly (string | null)[] {
    return Array.from({ length: count }, () => this.task(this.add(spec)).nodeId);
  }

  plan(spec: Partial<TaskSpec> = {}) {
    return this.dispatcher.view.plan(this.at.wallMs, { command: ['true'], ...spec }, 'local');
  }

  get isUnsatisfiable(): boolean {
    return this.dispatcher.view.explainUnsatisfiable({ command: ['true'] }, 'local') !== null;
  }
}

const example = (name: string) =>
  readFileSync(new URL(`../../../../examples/policies/${name}.toml`, import.meta.url), 'utf8');

test('the dispatcher never assigns a task that violates an admit rule, however it was created', () => {
  const cluster = new Cluster({ a: {} }, rule('admit', 'task.cpus <= 1'));
  const id = cluster.add({ resources: { cpus: 2 } });
  cluster.advanceWith(['a'], 60_000);
  assert.equal(cluster.task(id).state, 'queued');
  assert.equal(
    cluster.plan({ resources: { cpus: 2 } }).summary,
    'held by policy: message of r [rule r of policy p]',
  );
  assert.deepEqual(cluster.placed(1), ['a'], 'a held task does not reserve the node');
  cluster.apply();
  assert.equal(cluster.task(id).state, 'assigned');
});

test('a new policy holds waiting tasks and retries, and leaves running attempts alone', () => {
  const cluster = new Cluster({ a: {} });
  const spec = { resources: { cpus: 4 } };
  const first = cluster.add(spec);
  const second = cluster.add(spec);
  cluster.apply(rule('admit', 'task.cpus <= 1'));
  assert.equal(cluster.task(first).state, 'assigned');
  cluster.register('a');
  cluster.advanceWith(['a'], 60_000);
  assert.deepEqual([cluster.task(first).state, cluster.task(second).state], ['queued', 'queued']);
});

test('placement never falls back to a node that a rule excludes or cannot be evaluated for', () => {
  const nodes = { a: {}, b: { labels: { zone: 'lab' } }, c: { labels: { zone: 'home' } } };
  const cluster = new Cluster(nodes, rule('place', 'node.labels.zone == "lab"'));
  assert.deepEqual(cluster.placed(4), ['b', 'b', 'b', 'b']);
  const waiting = cluster.add();
  assert.equal(cluster.task(waiting).state, 'queued');
  assert.match(cluster.plan().nodes[0]?.policy?.[0]?.detail ?? '', /cannot be evaluated.*zone/);
  cluster.change('c', { labels: { zone: 'lab' } });
  assert.equal(cluster.task(waiting).nodeId, 'c');
});

test('an explanation names the rule that each node violates, and lists it once', () => {
  const rules = rule('place', 'node.name != "a"', 'one') + rule('place', 'node.name == "a"', 'two');
  const { summary, nodes } = new Cluster({ a: {}, b: {}, c: {} }, rules).plan();
  assert.match(summary, /^a: message of one .*; b, c: message of two /);
  const failed = nodes[0]?.rules.filter(({ pass }) => !pass).map((one) => one.rule);
  assert.deepEqual(failed, ['policy']);
});

test('tasks that differ only in a field that a rule reads are placed separately', () => {
  const cluster = new Cluster({ a: {}, b: {} }, rule('place', 'task.name == node.name'));
  const ids = ['none', 'b', 'a', 'b'].map((name) => cluster.submit({ name }));
  cluster.commit();
  assert.deepEqual(
    ids.map((id) => cluster.task(id).nodeId),
    [null, 'b', 'a', 'b'],
  );
});

test('work is unsatisfiable only if no change of a measurement could help', () => {
  const cases = {
    'node.cpus > 100': true,
    'node.price < 1': true,
    'node.cpus > 100 && node.latency_ms < 5': true,
    'node.cpus > 100 || node.latency_ms < 5': false,
    'has(node.latency_ms) && node.latency_ms < 5': false,
    'node.tasks_running > 0': false,
  };
  for (const [expression, expected] of Object.entries(cases)) {
    const cluster = new Cluster({ a: {} }, rule('place', expression));
    cluster.ping('a', 50);
    assert.equal(cluster.isUnsatisfiable, expected, expression);
  }
});

test('a node that has not registered is judged only by the cluster’s records', () => {
  const cluster = new Cluster({}, rule('place', 'node.cpus > 100 && node.trusted'));
  cluster.change('a', {});
  assert.equal(cluster.isUnsatisfiable, false);
  cluster.apply(rule('place', 'node.cpus > 100 && node.name == "b"'));
  assert.equal(cluster.isUnsatisfiable, true);
});

test('a waiting task starts when a measurement satisfies the rule', () => {
  const cluster = new Cluster({ a: {} }, rule('place', 'node.latency_ms < 10 && node.mains'));
  const id = cluster.add();
  cluster.ping('a', 3);
  assert.equal(cluster.task(id).state, 'queued');
  cluster.receiveFrom('a', { message_type: 'metrics', data: { system_metrics: { mains: true } } });
  assert.equal(cluster.task(id).nodeId, 'a');
  for (const ms of [50, 50]) cluster.ping('a', ms);
  assert.deepEqual(cluster.placed(1), [null]);
});

test('a rule sees the number of tasks on a node change within one placement pass', () => {
  const limited = new Cluster({ a: {} }, rule('place', 'node.tasks_running < 2'));
  const packed = new Cluster({ a: {}, b: {} }, rule('prefer', 'node.tasks_running'));
  const nodesOf = (cluster: Cluster) => {
    const ids = [cluster.submit(), cluster.submit(), cluster.submit()];
    cluster.commit();
    return ids.map((id) => cluster.task(id).nodeId);
  };
  assert.deepEqual(nodesOf(limited), ['a', 'a', null]);
  assert.deepEqual(nodesOf(packed), ['a', 'a', 'a']);
});

test('the cheapest node fills up first, but replicas are still spread', () => {
  const nodes = { a: { price: 0.02 }, b: { price: 0.01 } };
  const cluster = new Cluster(nodes, example('cheapest-node'));
  assert.equal(cluster.plan().node, 'b');
  assert.deepEqual(cluster.placed(5), ['b', 'b', 'b', 'b', 'a']);
  const group = { kind: 'service', id: 'service', generation: 1 } as const;
  const tasks = ['r1', 'r2'].map((id) => ({ ...newRecord(id, { lifetime: 'service' }), group }));
  cluster.handle({ type: 'submit', tasks });
  cluster.commit();
  assert.deepEqual(
    tasks.map(({ id }) => cluster.task(id).nodeId),
    ['b', 'a'],
  );
});

test('a node whose score cannot be computed ranks last', () => {
  const cluster = new Cluster({ a: {}, b: { price: 9 } }, rule('prefer', '-node.price'));
  assert.deepEqual(cluster.placed(5), ['b', 'b', 'b', 'b', 'a']);
});

test('warn rules change nothing, and count the attempts that violate them', () => {
  const cluster = new Cluster({ a: {}, b: {} });
  const policy = policyOf(
    rule('admit', 'false', 'one', 'warn'),
    rule('place', 'node.name == "b"', 'two', 'warn'),
    rule('prefer', 'node.name == "b" ? 9 : 0', 'three', 'warn'),
  );
  cluster.handle({ type: 'policy', policy });
  assert.deepEqual(cluster.placed(2), ['a', 'b']);
  assert.deepEqual(
    policy.rules.map(({ warningCount }) => warningCount),
    [2, 1, 0],
  );
  assert.equal(cluster.plan().nodes[1]?.policy?.[2]?.score, 9);
});

test('the example policies reject and exclude what they describe', () => {
  const admits = (name: string, spec: Partial<TaskSpec>) =>
    policyOf(example(name)).forTask({ command: [], ...spec }, 'key:ci', 'submitter').rejection ===
    null;
  const images = [
    'ghcr.io/example/app:1',
    'registry.example.com/app',
    'alpine',
    './ghcr.io/example/a',
    'ghcr.io/example-x/a',
  ];
  assert.deepEqual(
    images.map((image) => admits('registry-allow-list', { image })),
    [true, true, false, false, false],
  );
  assert.equal(admits('registry-allow-list', {}), false);
  const resources = { gpu_memory_bytes: 2 ** 30 };
  assert.deepEqual(
    [{}, { resources }, { resources, timeout_ms: 1000 }, { resources, timeout_ms: 1e8 }].map(
      (spec) => admits('gpu-time-limit', spec),
    ),
    [true, false, true, false],
  );
  const cluster = new Cluster(
    { a: { isUntrusted: true } },
    example('keep-data-off-borrowed-machines'),
  );
  assert.deepEqual(cluster.placed(1, { allow_untrusted: true, stdin: 'stream' }), [null]);
  assert.deepEqual(cluster.placed(1, { allow_untrusted: true }), ['a']);
});

test('implicit network access and an overlong command do not escape a rule', () => {
  const policy = policyOf(rule('admit', '!task.network && !("sudo" in task.command)'));
  const specs: readonly Partial<TaskSpec>[] = [
    { image: 'nginx', ports: { http: {} } },
    { entrypoint: ['sudo'] },
    { command: Array.from({ length: 5000 }, () => 'x') },
  ];
  for (const spec of specs)
    assert.notEqual(policy.forTask({ command: [], ...spec }, 'local', 'admin').rejection, null);
});

test('a rule can restrict setup commands and the resources of a whole multi-node job', () => {
  const policy = policyOf(rule('admit', 'task.setup == "" && task.nodes * task.gpus <= 2'));
  const isAdmitted = (spec: Partial<TaskSpec>) =>
    policy.forTask({ command: [], resources: { gpus: 1 }, ...spec }, 'local', 'admin').rejection ===
    null;
  const specs = [{}, { nodes: 2 }, { nodes: 3 }, { setup: 'make' }];
  assert.deepEqual(specs.map(isAdmitted), [true, true, false, false]);
});

const balanced = hypercorePolicy(
  {
    max_latency_ms: 200,
    max_price_per_gb: 0.02,
    min_reputation_score: 0.7,
    max_queue_depth: 100,
    max_packet_loss: 2,
    max_jitter_ms: 30,
  },
  [0.25, 0.25, 0.25, 0.25],
);

test('Hypercore policies reproduce Hypercore’s scores', () => {
  const lowLatency = hypercorePolicy(
    { max_latency_ms: 100, max_jitter_ms: 20, max_packet_loss: 1 },
    [0.6, 0.1, 0.2, 0.1],
  );
  const scores = [balanced, lowLatency, hypercorePolicy({}, [])].map((source) => {
    const cluster = new Cluster({ a: { price: 0.01 } }, source);
    cluster.ping('a', 50);
    assert.equal(cluster.plan().node, 'a');
    return cluster.plan().nodes[0]?.preference;
  });
  assert.deepEqual(scores, [0.935, 0.849, 0.935]);
});

test('Hypercore’s modes differ only for a node that has not been measured', () => {
  const enforcing = new Cluster({ a: {} }, balanced);
  assert.deepEqual([enforcing.plan().node, enforcing.isUnsatisfiable], [null, false]);
  const permissive = new Cluster(
    { a: {} },
    hypercorePolicy({ max_latency_ms: 10 }, [], 'permissive'),
  );
  assert.deepEqual([permissive.plan().node, permissive.plan().nodes[0]?.preference], ['a', 0.5]);
  permissive.ping('a', 50);
  assert.equal(permissive.plan().node, null);
});

test('each Hypercore limit excludes a node', () => {
  const failed = (prepare: (cluster: Cluster) => void, source = balanced) => {
    const cluster = new Cluster({ a: {} }, source);
    cluster.ping('a', 1);
    prepare(cluster);
    return cluster.plan().nodes[0]?.policy?.flatMap((one) => (one.pass ? [] : one.rule));
  };
  assert.deepEqual(
    failed((one) => one.change('a', { price: 0.03 })),
    ['max_price_per_gb'],
  );
  assert.deepEqual(
    failed((one) => one.ping('a', 100)),
    ['max_jitter_ms'],
  );
  assert.deepEqual(
    failed((one) => one.ping('a', null)),
    ['max_packet_loss'],
  );
  const needs = (name: string) => hypercorePolicy({ required_capabilities: [name] }, []);
  assert.deepEqual(
    failed(() => {}, needs('container')),
    [],
  );
  assert.deepEqual(
    failed(() => {}, needs('vm')),
    ['required_capabilities'],
  );
});

test('reliability falls with lost attempts, not with failed tasks, and recovers over time', () => {
  const cluster = new Cluster({ a: {} }, rule('prefer', 'node.reliability'));
  const reliability = () => cluster.plan().nodes[0]?.preference;
  const end = (status: 'failed' | 'lost') => {
    const data = { task_id: cluster.add(), attempt: 1, status, execution_time: 1, result: success };
    cluster.receiveFrom('a', { message_type: 'task_result', data });
  };
  end('failed');
  cluster.heartbeat('a');
  assert.equal(reliability(), 1);
  end('lost');
  assert.equal(reliability(), 0.909);
  cluster.advanceWith(['a'], 3_600_000);
  assert.equal(reliability(), 0.95);
});

test('a stored result is not reused if a rule rejects the task or excludes its node', () => {
  const cluster = new Cluster({ a: {}, b: {} });
  const earlier = cluster.add();
  cluster.end(earlier);
  cluster.register('b', { features });
  const stateWith = (source: string) => {
    cluster.apply(source);
    const taskId = cluster.add({ reuse: true });
    cluster.handle({ type: 'lookup', taskId, earlier: cluster.task(earlier) });
    cluster.commit();
    return cluster.state(taskId);
  };
  assert.equal(stateWith(rule('place', 'node.name != "b"')), 'completed');
  assert.equal(stateWith(rule('place', 'node.name != "a"')), 'assigned');
  assert.equal(stateWith(rule('admit', 'task.cpus > 1')), 'queued');
});
