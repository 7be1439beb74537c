/** Tests how a node combines routing tables after a restart of the controller. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mergeRoutes, type ServiceRoutes } from './routes.ts';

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
