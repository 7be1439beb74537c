import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { registration, testGpu } from '../../testing/cluster.ts';
import { FleetNode } from '../scheduler/fleet-node.ts';
import type { TaskSpec } from '../spec.ts';
import { defaultTiming } from '../timing.ts';
import { type Demand, demandKey, demandOf } from './demand.ts';
import { place } from './place.ts';
import { Rankings } from './rankings.ts';
import { VolumePlaces } from './volume-locations.ts';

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
];
const demands = specs.map((spec) => demandOf({ command: ['x'], ...spec }));

class Machines {
  readonly rankings = new Rankings<FleetNode>();
  readonly nodes: readonly FleetNode[];
  #count = 0;

  constructor() {
    const volumes = new VolumePlaces();
    this.nodes = ['a', 'b', 'c', 'd'].map((id) => {
      const member = { id, name: id, draining: false };
      const node = new FleetNode(member, 0, defaultTiming, false, volumes);
      node.changed = () => this.rankings.changed(node);
      node.worsened = () => this.rankings.worsened(node);
      node.register(
        { ...registration({ gpus: 2 }), features: ['volumes', 'caches'] },
        defaultTiming,
      );
      node.online = true;
      return node;
    });
  }

  best(demand: Demand): FleetNode | null {
    return this.rankings.best(demandKey(demand, 2), demand, () => true);
  }

  /** One thing that happens to a node; what and how much are numbers. */
  happen(node: FleetNode, what: number, much: number): void {
    const [task] = node.tasks.keys();
    const demand = demands[much % demands.length];
    switch (what) {
      case 0:
        node.online = much % 2 === 0;
        return;
      case 1:
        node.isDoubtful = much % 2 === 0;
        return;
      case 2:
        return node.admit({ id: node.id, name: node.id, draining: much % 2 === 0 });
      case 3: {
        const memory_available_bytes = (much % 9) * gib;
        const disk_free_bytes = (much % 5) * 20 * gib;
        const gpus = Array.from({ length: much % 4 }, (_, id) =>
          testGpu(id, { memory_free_bytes: (much % 9) * gib }),
        );
        node.measured({ system_metrics: { memory_available_bytes, disk_free_bytes }, gpus });
        return;
      }
      case 4:
        if (task !== undefined) node.release(task, demands[Number(task.split('/')[1])] ?? never());
        return;
      default:
        if (demand === undefined || this.best(demand) === null) return;
        this.#count += 1;
        this.best(demand)?.hold(`${this.#count}/${much % demands.length}`, demand, null);
    }
  }
}

function never(): never {
  throw new Error('each task was held by one of the demands');
}

test('the best node is the one that a look at all finds, whatever has happened to them', () => {
  // The last number says who asks then: what is asked for seldom has missed much.
  const step = fc.tuple(fc.nat(3), fc.nat(9), fc.nat(1000), fc.nat(2 ** demands.length - 1));
  const property = fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
    const machines = new Machines();
    for (const [at, what, much, askers] of steps) {
      const node = machines.nodes[at];
      if (node) machines.happen(node, what, much);
      for (const [index, demand] of demands.entries()) {
        if ((askers & (1 << index)) === 0) continue;
        assert.equal(machines.best(demand)?.id, place(machines.nodes, demand)?.id);
      }
    }
  });
  fc.assert(property, { numRuns: 500 });
});

test('who may not use the best node gets the next, and the best stays for others', () => {
  const { rankings, nodes } = new Machines();
  const demand = demandOf({ command: ['x'] });
  const best = (barred?: string) => rankings.best('kind', demand, ({ id }) => id !== barred)?.id;
  assert.deepEqual([best(), best('a'), best(), nodes.length], ['a', 'b', 'a', 4]);
});
