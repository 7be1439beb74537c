/** Tests which routes each kind of node serves. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gatewayRoutes, workerRoutes } from './node-routes.ts';
import type { ServiceRoutes } from './routes.ts';
import { replicaAccessOn } from './tunnel-access.ts';

const on = (port: number) => ['a', 'b'].map((id) => ({ id: `${id}${port}`, node_id: id, port }));
const cluster: ServiceRoutes = {
  services: [
    { name: 'web', replicas: on(1) },
    { name: 'web', port: 8080, replicas: on(1) },
    { name: 'web', port: 9090, address: '127.0.0.1', replicas: on(2) },
  ],
};
const host = { id: 'a', runs: () => true };
const other = { id: 'laptop', runs: () => false };
const served = ({ services }: ServiceRoutes) =>
  services.map(
    ({ name, port, replicas }) => `${port ?? name} ${replicas.map((it) => it.node_id).join()}`,
  );

test('a node without the gateway role serves only its own replicas', () => {
  assert.deepEqual(served(workerRoutes(cluster, other)), []);
  assert.deepEqual(served(workerRoutes(cluster, host)), ['web a', '8080 a', '9090 a']);
});

test('the workloads of any trusted node can link to every replica', () => {
  for (const node of [host, other])
    assert.deepEqual(workerRoutes(cluster, node).links, [{ name: 'web', replicas: on(1) }]);
});

test("a loopback port opens only on the replica's node", () => {
  assert.deepEqual(served(gatewayRoutes(cluster, other)), ['web a,b', '8080 a,b']);
  assert.deepEqual(served(gatewayRoutes(cluster, host)), ['web a,b', '8080 a,b', '9090 a']);
  assert.deepEqual(replicaAccessOn('a', cluster, []).find(({ id }) => id === 'a2')?.node_ids, []);
});

test('a port on the address of a node is served there, wherever its replicas run', () => {
  const services = [{ name: 'dns', port: 53, address: '192.168.1.5', replicas: on(3) }];
  assert.deepEqual(served(workerRoutes({ services }, other)), ['53 a,b']);
});
