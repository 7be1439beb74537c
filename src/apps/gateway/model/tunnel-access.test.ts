/** Tests which nodes may open tunnels to which replicas. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mergeRoutes, type ServiceRoutes } from './routes.ts';
import { mayReach, replicaAccessOn } from './tunnel-access.ts';

const at = (id: string) => [{ id, node_id: 'host', port: 1 }];
const member = { task_id: 't', attempt: 1, node_id: 'member', is_ready: true };
const cluster: ServiceRoutes = {
  services: [
    { name: 'open', replicas: at('open') },
    { name: 'wiki', replicas: at('wiki'), auth: { service_id: '1', rule: {} } },
  ],
  links: [
    { name: 'db', replicas: at('sql') },
    { name: 'db', port: 9000, replicas: at('admin') },
  ],
  projects: [{ name: 'app', project: 'shop', names: ['app'], networks: [], members: [member] }],
};
const replicas = replicaAccessOn('host', cluster, [
  { nodeId: 'linked', service: 'db', port: 5432 },
]);
const routes = { ...cluster, tunnel_access: { gateways: ['edge'], replicas } };
const reachedBy = (nodeId: string, table: ServiceRoutes = routes) =>
  ['open', 'wiki', 'sql', 'admin', 'shop'].filter((target) => mayReach(table, nodeId, target));

test('a node reaches open ports, and the private ports that its own workloads use', () => {
  assert.deepEqual(reachedBy('idle'), ['open']);
  assert.deepEqual(reachedBy('linked'), ['open', 'sql']);
  assert.deepEqual(reachedBy('member'), ['open', 'shop']);
  assert.deepEqual(reachedBy('edge'), ['open', 'wiki', 'sql', 'admin', 'shop']);
});

test('a table without access rules admits no tunnel', () => {
  assert.deepEqual(reachedBy('member', cluster), []);
});

test('a restarted controller interrupts no link while it waits for reports', () => {
  const next = { services: [], pending: ['db'], tunnel_access: { gateways: [], replicas: [] } };
  assert.deepEqual(reachedBy('linked', mergeRoutes(routes, next)), ['sql']);
});
