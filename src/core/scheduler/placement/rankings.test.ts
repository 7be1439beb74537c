/** Tests that the incremental rankings agree with a full scan by `place`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import { SchedulerNode } from '../scheduler-node.ts';
import { registration, testGpu } from '../testing/cluster.ts';
import { type Demand, demandOf } from './demand.ts';
import { place } from './place.ts';
import { Rankings } from './rankings.ts';
import { VolumeLocations } from './volume-locations.ts';

const gib = 2 ** 30;
const specs: readonly Partial<TaskSpec>[] = [
  {},
  { resources: { cpus: 3 } },
  { resources: { memory_bytes: 5 * gib } },
  { placement: 'pack' },
  { resources: { gpus: 1 } },
  { resources: { gpu_memory_bytes: 5 * gib } },
  { resources: { disk_bytes: 50 * gib } },
  { requirements: { node: 'gpus>1' } },
  { requirements: { node: 'd' } },
  { requirements: { node: '-a' } },
  { volumes: { data: '/data' } },
  { caches: ['pip'] },
  { lifetime: 'service' },
  { timeout_ms: 60_000 },
  { isolation: 'container' },
  { requirements: { tags: ['b'] } },
  { requirements: { architecture: 'arm64' } },
  { requirements: { node: 'c' }, placement: 'pack' },
  { requirements: { node: 'c' }, resources: { gpus: 1 } },
];
const plain = demandOf({ command: ['x'] });
const demands: readonly Demand[] = [
  ...specs.map((spec) => demandOf({ command: ['x'], ...spec })),
  { ...plain, group: 'spread' },
  { ...plain, voters: ['a', 'b'] },
];

class TestNodes {
  readonly rankings = new Rankings<SchedulerNode>();
  readonly nodes: readonly SchedulerNode[];
  #count = 0;

  constructor() {
    const volumes = new VolumeLocations();
    this.nodes = ['a', 'b', 'c', 'd'].map((id) => {
      const member = { id, name: id, draining: false };
      const node = new SchedulerNode(member, 0, defaultTiming, false, volumes);
      node.changed = () => this.rankings.changed(node);
      node.worsened = () => this.rankings.worsened(node);
      node.register(
        { ...registration({ gpus: 2, tags: [id] }), features: ['volumes', 'caches'] },
        defaultTiming,
      );
      node.online = true;
      return node;
    });
  }

  best(demand: Demand): SchedulerNode | null {
    return this.rankings.best(demand, () => true);
  }

  /** Applies one random event to a node. `kind` selects the event and `amount` parameterises it. */
  happen(node: SchedulerNode, kind: number, amount: number): void {
    const [task] = node.allocation.tasks.keys();
    const demand = demands[amount % demands.length];
    switch (kind) {
      case 0:
        node.online = amount % 2 === 0;
        return;
      case 1:
        node.wasLastAttemptLost = amount % 2 === 0;
        return;
      case 2:
        return node.admit({ id: node.id, name: node.id, draining: amount % 2 === 0 });
      case 3: {
        const memory_available_bytes = (amount % 9) * gib;
        const disk_free_bytes = (amount % 5) * 20 * gib;
        const gpus = Array.from({ length: amount % 4 }, (_, id) =>
          testGpu(id, { memory_free_bytes: (amount % 9) * gib }),
        );
        node.recordMeasurement({
          system_metrics: { memory_available_bytes, disk_free_bytes },
          gpus,
        });
        return;
      }
      case 4:
        if (task !== undefined) node.release(task, demands[Number(task.split('/')[1])] ?? never());
        return;
      default:
        if (demand === undefined || this.best(demand) === null) return;
        this.#count += 1;
        this.best(demand)?.hold(`${this.#count}/${amount % demands.length}`, demand, null);
    }
  }
}

function never(): never {
  throw new Error('unreachable: every task id refers to one of the demands');
}

test('the best node matches a full scan after any sequence of events', async () => {
  // The last number is a bitmask of the demands to query, so that some rankings miss many changes.
  const step = fc.tuple(fc.nat(3), fc.nat(9), fc.nat(1000), fc.nat(2 ** demands.length - 1));
  const property = fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
    const cluster = new TestNodes();
    for (const [at, kind, amount, queryMask] of steps) {
      const node = cluster.nodes[at];
      if (node) cluster.happen(node, kind, amount);
      for (const [index, demand] of demands.entries()) {
        if ((queryMask & (1 << index)) === 0) continue;
        assert.equal(cluster.best(demand)?.id, place(cluster.nodes, demand)?.id);
      }
    }
  });
  await fc.assert(property, { numRuns: 500 });
});

test('a node that mayUse excludes is skipped but stays in the ranking', () => {
  const { rankings, nodes } = new TestNodes();
  const demand = demandOf({ command: ['x'] });
  const best = (barred?: string) => rankings.best(demand, ({ id }) => id !== barred)?.id;
  assert.deepEqual([best(), best('a'), best(), nodes.length], ['a', 'b', 'a', 4]);
});
