/** Tests of tunnels between the gateways of trusted and untrusted nodes. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { tunnelRoutes } from '../model/node-routes.ts';
import { type PlacedLink, replicaAccessOn } from '../model/tunnel-access.ts';
import { openTo, readUntilClose, replica, testGateways, testServer } from '../testing/gateways.ts';
import { routeWaitMs } from './load-balancer.ts';
import { Tunnels } from './tunnels.ts';

const clock = createSystemClock();
const timeoutMs = 20_000;

test('a gateway refuses tunnels from an untrusted node, and closes those of a node that loses trust', async (t) => {
  const { gateway } = await testGateways(t);
  const [home, borrowed, demoted] = await Promise.all([gateway(), gateway(true), gateway()]);
  const { port } = await testServer(t, (_request, response) => response.end());
  const database = replica(home.nodeId, port, { gateway: home.address });
  home.gateway.setRoutes({
    ...openTo(borrowed, demoted),
    services: [],
    links: [{ name: 'db', replicas: [database] }],
  });
  const openAs = ({ credentials }: typeof home) =>
    new Tunnels(credentials, clock).open(database, timeoutMs);

  await assert.rejects(openAs(borrowed), /cannot reach the replica/);
  const tunnel = await openAs(demoted);
  const closed = once(tunnel.resume(), 'close');
  home.gateway.useCredentials({ ...home.credentials, untrustedNodes: [demoted.nodeId] });
  await closed;
  await assert.rejects(openAs(demoted), /cannot reach the replica/);
});

test('a node without the gateway role reaches a private port only while its workload has a link', async (t) => {
  const { gateway } = await testGateways(t);
  const [home, edge, worker] = await Promise.all([gateway(), gateway(), gateway()]);
  const { port } = await testServer(t, (_request, response) => response.end());
  const database = replica(home.nodeId, port, { gateway: home.address });
  const routes = { services: [], links: [{ name: 'db', replicas: [database] }] };
  const setLinks = (...links: PlacedLink[]) => {
    const replicas = replicaAccessOn(home.nodeId, routes, links);
    home.gateway.setRoutes({ ...routes, tunnel_access: { gateways: [edge.nodeId], replicas } });
  };
  const openAs = ({ credentials }: typeof home) =>
    new Tunnels(credentials, clock).open(database, timeoutMs);

  setLinks();
  (await openAs(edge)).destroy();
  await assert.rejects(openAs(worker), /cannot reach the replica/);
  setLinks({ nodeId: worker.nodeId, service: 'db', port: 5432 });
  const closed = once((await openAs(worker)).resume(), 'close');
  setLinks();
  await closed;
});

test('the gateway of an untrusted node serves tunnels from trusted nodes and nothing else', async (t) => {
  const { gateway } = await testGateways(t);
  const [home, borrowed] = await Promise.all([gateway(), gateway(true)]);
  const { port } = await testServer(t, (_request, response) => response.end());
  const web = replica(borrowed.nodeId, port, { gateway: borrowed.address });
  borrowed.gateway.setRoutes({
    ...openTo(home),
    ...tunnelRoutes({ services: [{ name: 'web', replicas: [web] }] }, borrowed.nodeId),
  });
  const request = 'GET / HTTP/1.1\r\nhost: web.local\r\nconnection: close\r\n\r\n';

  const tunnel = await new Tunnels(home.credentials, clock).open(web, timeoutMs);
  tunnel.write(request);
  assert.match(String((await once(tunnel.resume(), 'data'))[0]), /^HTTP\/1.1 200/);
  tunnel.destroy();

  const client = connect({
    host: '127.0.0.1',
    port: borrowed.gateway.port,
    rejectUnauthorized: false,
  });
  client.on('error', () => {}).write(request);
  assert.equal(await readUntilClose(client).catch(() => ''), '');
});

test('a tunnel is not opened to a server with the certificate of another node or another cluster', async (t) => {
  const [ours, theirs] = await Promise.all([testGateways(t), testGateways(t)]);
  const [home, borrowed, foreign] = await Promise.all([
    ours.gateway(),
    ours.gateway(true),
    theirs.gateway(true),
  ]);
  const tunnels = new Tunnels(home.credentials, clock);
  for (const [nodeId, { address }] of [
    [home.nodeId, borrowed],
    [foreign.nodeId, foreign],
  ] as const) {
    await assert.rejects(
      tunnels.open(replica(nodeId, 80, { gateway: address }), timeoutMs),
      /no valid certificate/,
    );
  }
});

test('a tunnel to a new replica succeeds if it arrives before the route to that replica', async (t) => {
  const waiting = Promise.withResolvers<void>();
  const { gateway } = await testGateways(t, {
    ...clock,
    after(delayMs, callback) {
      if (delayMs === routeWaitMs) waiting.resolve();
      return clock.after(delayMs, callback);
    },
  });
  const [early, late] = await Promise.all([gateway(), gateway()]);
  const { port } = await testServer(t, (_request, response) => response.end());
  const web = replica(late.nodeId, port, { gateway: late.address });
  const tunnels = new Tunnels(early.credentials, clock);

  const opening = tunnels.open(web, timeoutMs);
  await Promise.race([waiting.promise, opening]);
  late.gateway.setRoutes({ ...openTo(early), services: [{ name: 'web', replicas: [web] }] });
  (await opening).destroy();
  await assert.rejects(tunnels.open({ ...web, id: 'unknown' }, timeoutMs), /cannot reach/);
});
