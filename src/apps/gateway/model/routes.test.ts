/** Tests how a node combines routing tables after a restart of the controller. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mergeRoutes, type ServiceRoutes, withLocalReplicas } from './routes.ts';

const route = (name: string, ...ids: readonly string[]) => ({
  name,
  replicas: ids.map((id) => ({ id, node_id: 'node', port: 20_000 })),
});
const previous: ServiceRoutes = {
  services: [route('web', 'w1', 'w2'), route('blog', 'b1')],
  links: [route('db', 'd1')],
};

test('a routing table keeps previous replicas only for services that it marks as pending', () => {
  const next = { services: [route('web'), route('blog', 'b2')], pending: ['web', 'db'] };
  const { services, links } = mergeRoutes(previous, next);
  assert.deepEqual(services, [route('web', 'w1', 'w2'), route('blog', 'b2')]);
  assert.deepEqual(links, previous.links);
});

test('a previous table never makes a service public again', () => {
  assert.deepEqual(mergeRoutes(previous, { services: [], pending: ['web'] }).services, []);
  const untrusted = { services: [], pending: ['web', 'db'], is_tunnel_only: true };
  assert.deepEqual(mergeRoutes(previous, untrusted), untrusted);
});

test('a replica that its node restarts gets requests while starting only if it has no ready peer', () => {
  const routed = (...ids: readonly string[]) =>
    withLocalReplicas(
      { services: [route('web', ...ids)] },
      'node',
      ({ taskId }, port, mayBeStarting) => (taskId === 'ready' || mayBeStarting ? port : undefined),
    ).services;
  assert.deepEqual(routed('starting', 'ready'), [route('web', 'ready')]);
  assert.deepEqual(routed('starting'), [route('web', 'starting')]);
});
