/** Tests the environment variables of a rank. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { processCountsVariable, rankVariables } from './multi-node.ts';
import type { TaskSpec } from './spec.ts';

const rendezvous = {
  rank: 1,
  addresses: ['10.0.0.1', '10.0.0.2'],
  names: ['a', 'b'],
  port: 15_000,
};
const allGpus: TaskSpec = { command: ['train'], nodes: 2, resources: { gpus: 1, all_gpus: true } };

test('with all GPUs, each rank starts one process for each GPU that it was assigned', () => {
  for (const count of [1, 3]) {
    const variables = rankVariables(allGpus, rendezvous, count);
    assert.equal(variables['PET_NPROC_PER_NODE'], String(count));
    // The number of nodes is not the size of the world, even on a node with one GPU.
    assert.equal(variables['WORLD_SIZE'], undefined);
  }
  assert.deepEqual(processCountsVariable({ ...allGpus, mpi: true }, [3, 1]), {
    MUSTER_MPI_PROCESSES: '3 1',
  });
});

test('an explicit number of processes overrides the number of GPUs', () => {
  const variables = rankVariables({ ...allGpus, processes_per_node: 1 }, rendezvous, 3);
  assert.deepEqual([variables['PET_NPROC_PER_NODE'], variables['WORLD_SIZE']], ['1', '2']);
});
