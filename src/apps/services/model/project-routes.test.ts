/** Tests of the addresses that the controller reserves in project networks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { replicaAddress } from '../../../execution/network/projects/model/topology.ts';
import { addressReservations } from './project-routes.ts';

test('a new replica cannot get the address of a running or another new replica of its project', () => {
  const ids = Array.from({ length: 2000 }, (_, at) => `task-${at}`);
  const [running = '', twin = ''] =
    [...Map.groupBy(ids, replicaAddress).values()].find((same) => same.length > 1) ?? [];
  const spec = {
    command: ['true'],
    project_network: { project: 'shop', names: ['db'], networks: [] },
  };
  const reserve = addressReservations([{ id: 'db', spec }], {
    tasksInGroup: () => [{ record: { id: running } }],
  });
  assert.deepEqual(
    [
      reserve('shop', twin),
      reserve('shop', 'other'),
      reserve('blog', twin),
      reserve('blog', running),
    ],
    [false, true, true, false],
  );
});
