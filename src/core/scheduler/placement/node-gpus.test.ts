/** Tests of GPU selection and reservation on one node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import type { Gpu } from '../../../domain/nodes/inventory.ts';
import type { GpuDemand } from '../../../domain/nodes/resources.ts';
import { testGpu } from '../testing/cluster.ts';
import { lentGpu } from './lent-gpu.ts';
import { NodeGpus } from './node-gpus.ts';

const gib = 2 ** 30;
const alone = (count = 1): GpuDemand => ({ count, memoryBytes: null, computeCapability: null });
const shared = (memoryBytes: number, count = 1): GpuDemand => ({ ...alone(count), memoryBytes });

function node(...gpus: Parameters<NodeGpus['recordMeasurement']>[0]): NodeGpus {
  const all = new NodeGpus();
  all.recordMeasurement(gpus);
  return all;
}

function hold(all: NodeGpus, task: string, demand: GpuDemand): readonly string[] | null {
  const uuids = all.pick(demand);
  if (uuids) all.reservations.reserve(task, { uuids, memoryBytes: demand.memoryBytes });
  return uuids;
}

test('an idle GPU satisfies a request for the size under which it is sold, and no larger one', () => {
  // The totals that nvidia-smi reports for the RTX 3060 and 4090, T4, L4, H100 and H200.
  const totals = { 12: 12_288, 24.1: 24_564, 16: 15_360, 24.2: 23_034, 80: 81_559, 141: 143_771 };
  for (const [sold, mebibytes] of Object.entries(totals)) {
    const total = mebibytes * 2 ** 20;
    const withFree = (free: number) =>
      node(testGpu(0, { memory_total_bytes: total, memory_free_bytes: free }));
    const idle = withFree(total - gib / 3);
    const bytes = Math.floor(Number(sold)) * gib;
    assert.equal(idle.couldFit(shared(bytes + gib)), false, sold);
    assert.equal(withFree(total / 1.5).pick(shared(bytes)), null, sold);
    assert.deepEqual(hold(idle, 'first', shared(bytes)), ['GPU-0'], sold);
    assert.equal(idle.pick(shared(gib)), null, sold);
  }
});

test('a GPU that is kept back, or that another program keeps busy, is not free', () => {
  const kept = node(testGpu(0, { is_kept_back: true }));
  assert.equal(kept.couldFit(alone()), false);
  assert.match(kept.offer, /GPU 0 cannot be used: it is kept back by CUDA_VISIBLE_DEVICES/);
  const processes = [{ pid: 7, name: 'python3', memory_bytes: gib / 2 }];
  const busy = node(testGpu(0, { processes, utilization: 97 }));
  assert.equal(busy.pick(alone()), null);
  assert.equal(busy.pick({ ...shared(0), isPacked: true }), null);
  assert.match(busy.describe(alone()), /is in use by python3 \(pid 7/);
  assert.deepEqual(node(testGpu(0, { processes, utilization: 3 })).pick(alone()), ['GPU-0']);
});

test('unusable GPUs and integrated graphics are not lent', () => {
  assert.ok(lentGpu(testGpu(0)));
  const not = [
    testGpu(0, { state: 'lost' }),
    testGpu(0, { state: 'no_driver' }),
    testGpu(0, { is_mig_enabled: true }),
    testGpu(0, { compute_mode: 'prohibited' }),
    testGpu(0, { memory_total_bytes: 2 ** 29 }),
    { id: 0, model: 'Intel 8086:1234', uuid: 'PCI-x' },
  ];
  assert.deepEqual(
    not.map(lentGpu),
    not.map(() => undefined),
  );
});

test('a GPU with unified memory is lent', () => {
  const unified = testGpu(0, { is_memory_unified: true });
  assert.ok(lentGpu(unified));
  const { memory_total_bytes: _, ...silent } = unified;
  assert.equal(lentGpu(silent)?.memoryBytes, 0);
});

test('an Intel card is lent as a whole, and keeps no sized request from an integrated GPU', () => {
  const arc = { id: 0, model: 'Arc B580', uuid: 'PCI-x', vendor: 'intel' } as const;
  assert.equal(lentGpu({ ...arc, is_integrated: true }), undefined);
  const all = node(
    { ...arc, is_integrated: false },
    testGpu(1, { vendor: 'amd', is_integrated: true }),
  );
  assert.deepEqual(hold(all, 'a', alone()), ['PCI-x']);
  assert.equal(hold(all, 'b', alone()), null, 'a task waits for the card');
  assert.deepEqual(hold(all, 'c', shared(gib)), ['GPU-1']);
});

test('a broken GPU is reported with its reason', () => {
  const all = node(testGpu(0), testGpu(1, { state: 'lost', problem: 'GPU requires reset' }));
  assert.equal(all.offer, 'usable GPUs on the node: 1; GPU 1 cannot be used: GPU requires reset');
});

test('a GPU in exclusive compute mode is not shared, and is not assigned while in use', () => {
  const all = node(testGpu(0, { compute_mode: 'exclusive' }));
  assert.deepEqual(hold(all, 'a', shared(gib)), ['GPU-0']);
  assert.equal(hold(all, 'b', shared(gib)), null);
  const processes = [{ pid: 1, name: 'python3' }];
  const taken = node(testGpu(0, { compute_mode: 'exclusive', processes }));
  assert.equal(hold(taken, 'a', alone()), null);
  assert.match(taken.describe(alone()), /one process at a time/);
  assert.deepEqual(hold(node(testGpu(0, { processes })), 'a', alone()), ['GPU-0']);
});

test('an exclusive request gets the emptiest GPU and blocks other requests for it', () => {
  const all = node(testGpu(0, { memory_free_bytes: 6 * gib }), testGpu(1));
  assert.deepEqual(hold(all, 'a', alone()), ['GPU-1']);
  assert.deepEqual(hold(all, 'b', alone()), ['GPU-0']);
  assert.equal(hold(all, 'c', alone()), null);
  assert.equal(hold(all, 'd', shared(1)), null);
  all.reservations.release('a');
  assert.deepEqual(hold(all, 'c', alone()), ['GPU-1']);
});

test('shared requests fill one GPU before using the next', () => {
  const all = node(testGpu(0), testGpu(1));
  const held = ['a', 'b', 'c'].map((task) => hold(all, task, shared(3 * gib)));
  assert.deepEqual(held, [['GPU-0'], ['GPU-0'], ['GPU-1']]);
  assert.equal(hold(all, 'd', alone()), null);
});

test('GPUs are ordered by utilisation, then temperature, then PCIe bandwidth', () => {
  const link = (bottleneck: string) => ({ max: '4.0 x 16', current: '4.0 x 16', bottleneck });
  const cases: [Partial<Gpu>, Partial<Gpu>][] = [
    [
      { utilization: 97, temperature: 84 },
      { utilization: 3, memory_free_bytes: 7.5 * gib },
    ],
    [{ temperature: 78 }, { temperature: 41 }],
    [{ pcie: link('3.0 x 1') }, { pcie: link('3.0 x 16') }],
  ];
  for (const [first, second] of cases) {
    const all = node(testGpu(0, first), testGpu(1, second));
    assert.deepEqual([all.pick(alone()), all.pick(shared(gib))], [['GPU-1'], ['GPU-1']]);
  }
  const alike = node(
    testGpu(0, { utilization: 4, temperature: 42 }),
    testGpu(1, { utilization: 1, temperature: 40 }),
  );
  assert.deepEqual(alike.pick(alone()), ['GPU-0'], 'small differences are ignored');
});

test('a shared request avoids a saturated GPU', () => {
  const all = node(testGpu(0), testGpu(1));
  hold(all, 'a', shared(gib));
  all.recordMeasurement([testGpu(0, { utilization: 97 }), testGpu(1)]);
  assert.deepEqual(all.pick(shared(gib)), ['GPU-1']);
  all.recordMeasurement([testGpu(0, { utilization: 60 }), testGpu(1)]);
  assert.deepEqual(all.pick(shared(gib)), ['GPU-0']);
});

test('memory used by other programs is not available to tasks', () => {
  const all = node(testGpu(0, { memory_free_bytes: 2 * gib }));
  assert.equal(all.pick(shared(3 * gib)), null);
  assert.match(all.describe(shared(3 * gib)), /^GPU 0 has 2048 MiB free$/);
});

test('the used part of a reservation is not counted twice', () => {
  const all = node(testGpu(0));
  hold(all, 'a', shared(6 * gib));
  const process = { pid: 1, name: 'x', memory_bytes: 5 * gib, task_id: 'a', attempt: 1 };
  all.recordMeasurement([testGpu(0, { memory_free_bytes: 3 * gib, processes: [process] })]);
  // 3 GiB are free, of which 1 is reserved and not used yet.
  assert.deepEqual(all.pick(shared(2 * gib)), ['GPU-0']);
  assert.equal(all.pick(shared(2 * gib + 1)), null);
});

test('a GPU below the required compute capability never fits', () => {
  const all = node(testGpu(0, { compute_capability: '6.1' }), testGpu(1));
  const modern = { ...alone(), computeCapability: 8.6 };
  assert.deepEqual(all.pick(modern), ['GPU-1']);
  assert.equal(all.couldFit({ ...modern, count: 2 }), false);
  assert.match(all.describe({ ...modern, computeCapability: 9 }), /GPU 1 is too small or too old/);
});

test('a measurement reports a change only for more free memory or a new GPU', () => {
  const all = node(testGpu(0, { memory_free_bytes: gib }));
  assert.equal(all.recordMeasurement([testGpu(0, { memory_free_bytes: gib })]), false);
  assert.equal(all.recordMeasurement([testGpu(0, { memory_free_bytes: 2 * gib })]), true);
  assert.equal(all.recordMeasurement([]), false);
  assert.equal(all.recordMeasurement([testGpu(1)]), true);
});

test('an exclusive GPU has one holder, and shared memory is never overcommitted', async () => {
  const demand = fc.record({
    count: fc.integer({ min: 1, max: 3 }),
    memoryBytes: fc.option(fc.integer({ min: 1, max: 9 * gib })),
    computeCapability: fc.constant(null),
  });
  const step = fc.oneof(demand, fc.nat(30));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const all = node(testGpu(0), testGpu(1), testGpu(2));
      for (const [index, each] of steps.entries()) {
        if (typeof each === 'number') all.reservations.release(String(each));
        else hold(all, String(index), each);
        for (const uuid of ['GPU-0', 'GPU-1', 'GPU-2']) {
          const holders = all.reservations.holdersOf(uuid);
          const isAlone = holders.some(({ memoryBytes }) => memoryBytes === null);
          const sum = holders.reduce((bytes, { memoryBytes }) => bytes + (memoryBytes ?? 0), 0);
          assert.ok(isAlone ? holders.length === 1 : sum <= 8 * gib);
        }
      }
    }),
  );
});
