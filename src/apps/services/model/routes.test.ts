/** Tests of the routing table, with replicas in a real dispatcher. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultPolicy } from '../../../core/scheduler/placement/node-policy.ts';
import { registration, TestCluster } from '../../../core/scheduler/testing/cluster.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import { addReplica, serviceRecord } from '../testing.ts';
import { buildRoutes } from './routes.ts';
import type { ServiceRecord } from './service.ts';

const spec: TaskSpec = { command: ['web'], lifetime: 'service', ports: { http: {} } };
const web = serviceRecord({ spec });
const withPorts = (ports: NonNullable<TaskSpec['ports']>) =>
  serviceRecord({ spec: { ...spec, ports } });

/** Runs two replicas on node `a`. Only `ready` passes its health check. */
function startCluster(): TestCluster {
  const cluster = new TestCluster();
  cluster.join('a');
  const policy = { ...defaultPolicy, host_network: 'everyone' } as const;
  const data = { ...registration({ features: ['ports'] }), policy, gateway_port: 8443 };
  cluster.handle({ type: 'register', nodeId: 'a', session: 1, data });
  for (const id of ['ready', 'starting']) {
    addReplica(cluster, web, id);
    assert.equal(cluster.state(id), 'running');
    const readiness = { is_ready: id === 'ready', ports: { http: 4000 } };
    cluster.receiveFrom('a', {
      message_type: 'task_progress',
      data: { task_id: id, attempt: 1, readiness },
    });
  }
  return cluster;
}

function routesOf(service: ServiceRecord, { dispatcher } = startCluster(), awaitsReports = false) {
  return buildRoutes({
    services: [service],
    tasks: dispatcher.view,
    addressOf: () => '10.0.0.1',
    awaitsReports: () => awaitsReports,
  });
}

test('a route lists the ready replicas with the gateways of their nodes', () => {
  const [route] = routesOf(web).services;
  assert.deepEqual(
    route?.replicas.map(({ node_id: nodeId, port, gateway }) => [nodeId, port, gateway]),
    [['a', 4000, '10.0.0.1:8443']],
  );
});

test('a replica that is being stopped receives no requests', () => {
  const cluster = startCluster();
  cluster.cancel('ready');
  assert.deepEqual(routesOf(web, cluster).services, [{ name: 'web', replicas: [] }]);
});

test('a service whose replicas have not been reported is listed as pending', () => {
  assert.deepEqual(
    [routesOf(web).pending, routesOf(web, startCluster(), true).pending],
    [undefined, ['web']],
  );
});

test('a port that has become private is reachable only through links, even on old replicas', () => {
  const { services, links } = routesOf(withPorts({ http: { private: true } }));
  assert.deepEqual([services, links?.map(({ replicas }) => replicas.length)], [[], [1]]);
});

test('a published port is omitted if it would bypass the sign-in', () => {
  const published = withPorts({ http: { publish: 8080 } });
  const guarded = { ...published, gateway: { ...defaultGatewaySettings, auth: {} } };
  assert.deepEqual(
    [published, guarded].map((one) => routesOf(one).services.length),
    [2, 1],
  );
});

test('gateways watch a service with an idle timeout only while it is not stopped', () => {
  const sleepy = { ...web, gateway: { ...defaultGatewaySettings, idle_ms: 60_000 } };
  assert.deepEqual(routesOf(sleepy).idle, [{ name: 'web', timeout_ms: 60_000 }]);
  const stopped = routesOf({ ...sleepy, isStopped: true });
  assert.deepEqual([stopped.idle, stopped.services[0]?.is_stopped], [undefined, true]);
});

test('a starting container gets requests only without a ready replica and without scale to zero', () => {
  const cluster = startCluster();
  const readiness = { is_ready: false, serves_while_starting: true, ports: { http: 4001 } };
  cluster.receiveFrom('a', {
    message_type: 'task_progress',
    data: { task_id: 'starting', attempt: 1, readiness },
  });
  const portsOf = (service: ServiceRecord) =>
    routesOf(service, cluster).services[0]?.replicas.map(({ port }) => port);
  assert.deepEqual(portsOf(web), [4000]);
  cluster.cancel('ready');
  assert.deepEqual(portsOf(web), [4001]);
  assert.deepEqual(
    portsOf({ ...web, gateway: { ...defaultGatewaySettings, idle_ms: 60_000 } }),
    [],
  );
});
