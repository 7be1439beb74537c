/** Tests the environment variables of a rank. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { interfaceVariables, processCountsVariable, rankVariables } from './multi-node.ts';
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

test('a rank may use what its node offers, unless the job has its own limits', () => {
  const sharesOf = (resources: TaskSpec['resources'] = {}) => {
    const capacity = { cpus: 7.5, memory_bytes: 8000 };
    const variables = rankVariables({ ...allGpus, resources }, { ...rendezvous, capacity }, 0);
    return [variables['MUSTER_RANK_CPUS'], variables['MUSTER_RANK_MEMORY_BYTES']];
  };
  assert.deepEqual(sharesOf(), ['7', '8000']);
  assert.deepEqual(sharesOf({ cpus: 0.5, memory_bytes: 2000 }), ['1', '2000']);
});

test('Open MPI gets the subnet of the job, or the interface if the nodes have no common subnet', () => {
  for (const [addresses, expected] of [
    [['192.168.1.5', '192.168.1.130'], '192.168.1.0/24'],
    [['100.64.0.1', '100.127.3.4', '100.64.0.2'], '100.64.0.0/10'],
    [['192.168.1.5'], '192.168.1.5/32'],
    [['192.168.1.5', '10.0.0.1'], 'eth0'],
    [['fd00::1', 'fd00::2'], 'eth0'],
  ] as const)
    assert.equal(interfaceVariables('eth0', addresses)['OMPI_MCA_btl_tcp_if_include'], expected);
});
