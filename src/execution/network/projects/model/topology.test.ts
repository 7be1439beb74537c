/** Tests of the addresses and names in a project network. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backendsOf, replicaAddress, resolveName, serviceAddress, servicesOf } from './topology.ts';

const project = 'shop';
const member = (task_id: string, node_id: string, is_ready = true) => ({
  task_id,
  attempt: 1,
  node_id,
  gateway: `${node_id}:443`,
  is_ready,
});
const local = (task: string, name: string, networks = ['front']) => ({
  project,
  names: [name],
  networks,
  address: replicaAddress(task),
});
const route = (name: string, members: ReturnType<typeof member>[], networks = ['front']) => ({
  name,
  project,
  names: [name, 'Any'],
  networks,
  members,
});

test('addresses do not change between versions', () => {
  assert.equal(serviceAddress({ project, names: ['db'] }), '10.197.21.111');
  assert.equal(replicaAddress('task'), '10.197.203.67');
});

test('connections go to ready members, and to the others only if none is ready', () => {
  const routes = [route('db', [member('ended', 'here'), member('far', 'there', false)])];
  const backends = (locals: ReturnType<typeof local>[]) =>
    servicesOf(project, { nodeId: 'here', routes }, locals)
      .flatMap(backendsOf)
      .map(({ address }) => address);
  assert.deepEqual(backends([local('ended', 'db')]), [replicaAddress('ended')]);
  assert.deepEqual(backends([local('new', 'db')]), [replicaAddress('far'), replicaAddress('new')]);
});

test('a member resolves itself and the services in its networks, even if they do not run', () => {
  const routes = [
    route('app', []),
    route('db', [], ['back']),
    { ...route('x', []), project: 'blog' },
  ];
  const web = local('task', 'web');
  const services = servicesOf(project, { nodeId: 'here', routes }, [web]);
  const app = serviceAddress({ project, names: ['app'] });
  assert.deepEqual(
    ['web', 'app', 'any', 'db', 'x'].map((name) => resolveName(services, web.address, name)),
    [[web.address], [app], [app], [], []],
  );
});

test('services whose names have the same hash get different addresses, and the oldest keeps its own', () => {
  const routes = Array.from({ length: 1000 }, (_, at) => route(`service-${at}`, []));
  const addressesOf = (some: typeof routes) =>
    servicesOf(project, { nodeId: 'here', routes: some }, []).map(({ address }) => address);
  assert.ok(new Set(routes.map((one) => serviceAddress(one))).size < routes.length);
  assert.equal(new Set(addressesOf(routes)).size, routes.length);
  assert.deepEqual(addressesOf(routes).slice(0, 500), addressesOf(routes.slice(0, 500)));
});

test('a local member of another project does not hide a remote replica with its address', () => {
  const routes = [route('db', [member('far', 'there')])];
  const other = { ...local('far', 'web'), project: 'blog' };
  assert.equal(servicesOf(project, { nodeId: 'here', routes }, [other])[0]?.members.length, 1);
});
