/** Tests of the addresses and names in a project network. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backendsOf, memberAddress, resolveName, serviceAddress, servicesOf } from './topology.ts';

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
  address: memberAddress(task, 1),
});
const route = (name: string, members: ReturnType<typeof member>[], networks = ['front']) => ({
  name,
  project,
  names: [name, 'Any'],
  networks,
  members,
});

test('addresses do not change between versions', () => {
  assert.equal(serviceAddress({ project, names: ['db'] }), '10.158.19.117');
  assert.equal(memberAddress('task', 1), '10.209.145.162');
});

test('connections go to ready members, and to the others only if none is ready', () => {
  const routes = [route('db', [member('ended', 'here'), member('far', 'there', false)])];
  const backends = (locals: ReturnType<typeof local>[]) =>
    servicesOf(project, { nodeId: 'here', routes }, locals)
      .flatMap(backendsOf)
      .map(({ address }) => address);
  assert.deepEqual(backends([local('ended', 'db')]), [memberAddress('ended', 1)]);
  assert.deepEqual(backends([local('new', 'db')]), [
    memberAddress('far', 1),
    memberAddress('new', 1),
  ]);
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
