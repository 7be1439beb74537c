/** Tests the networks that connect projects, from the Compose files to the resolver. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sharedProjectOf } from '../../../domain/runtimes/project-network.ts';
import { resolveName, servicesOf } from '../../../execution/network/projects/model/topology.ts';
import { checkProjectAddress } from '../../services/model/project-routes.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import { serviceRecord } from '../../services/testing.ts';
import { translated } from '../testing/workspace.ts';
import { servicesToReconnect, shareNetworks } from './shared-networks.ts';

function deploy(name: string, file: string, stored: ServiceRecord[] = [], owner = 'ann') {
  const { scope } = translated(file, { name });
  const access = shareNetworks(scope, owner, stored).map((item) => item.name);
  const role = { dependsOn: [], isColocated: true, isStopFirst: true, isOneOff: false };
  const services = [...scope.drafts.values()].map(({ key, spec, networks = [] }) =>
    serviceRecord({
      name: `${name}-${key}`,
      owner,
      spec,
      project: { name },
      member: { ...role, key, networks },
    }),
  );
  return { access, services, problems: JSON.stringify(scope.project.diagnostics.problems) };
}

const at = (network: string, last: number) =>
  `{image: a, networks: {${network}: {ipv4_address: 172.20.0.${last}}}}`;
const edge = `{services: {db: ${at('e', 1)}, hidden: ${at('default', 2)}}, networks: {e: {name: edge}}}`;
const wiki = `{services: {app: {image: a, networks: [edge, default]}, db: ${at('default', 3)}}, networks: {edge: {external: true}}}`;

test('an external network connects the projects of one owner, and their own names come first', () => {
  const first = deploy('proxy', edge).services;
  const { services, access } = deploy('wiki', wiki, first);
  assert.deepEqual(access, ['network:edge']);
  assert.deepEqual(deploy('wiki', wiki, [...first, ...services]).access, []);
  assert.deepEqual(deploy('wiki', wiki, first, 'eve').access, []);
  const locals = [...first, ...services].flatMap(({ spec: { project_network: network } }) =>
    network ? { ...network, address: network.addresses?.[0] ?? '10.192.0.1' } : [],
  );
  const all = servicesOf(sharedProjectOf('ann'), { nodeId: '', routes: [] }, locals);
  assert.deepEqual(
    ['db', 'db.edge', 'proxy-db-1', 'hidden'].map((name) =>
      resolveName(all, '10.192.0.1', name).join(),
    ),
    ['172.20.0.3', '172.20.0.1', '172.20.0.1', ''],
  );
});

test('a project can join the default network of another, in either order', () => {
  const proxy = 'services: {a: {image: a}}';
  const file = wiki.replaceAll('edge', 'proxy_default');
  const { services } = deploy('proxy', proxy);
  const joiner = deploy('wiki', file, services);
  assert.deepEqual(joiner.access, ['network-of:proxy']);
  const moved = (owner: string) =>
    servicesToReconnect(translated(file, { name: 'wiki' }).scope, owner, services).map(
      (it) => it.network,
    );
  assert.deepEqual(moved('eve'), []);
  const later = deploy('proxy', proxy, joiner.services);
  assert.deepEqual(later.access, ['network:proxy_default']);
  assert.deepEqual(moved('ann'), [later.services[0]?.spec.project_network]);
});

test('a fixed address must be valid, and belongs to one replica', () => {
  for (const address of ['127.0.0.11', '10.0.2.2', '172.20.0.256', '"1.1.1.1 accept"'])
    assert.equal(translated(edge.replace('172.20.0.1', address)).problems.length, 1, address);
  const [db = assert.fail()] = deploy('proxy', edge).services;
  assert.throws(() => checkProjectAddress({ ...db, replicas: 2 }, []), /only one replica/);
  assert.throws(() => checkProjectAddress(db, deploy('twin', edge).services), /only one replica/);
});

test('the subnet and the isolation of a network apply to the projects that join it', () => {
  const settings = 'name: edge, internal: true, ipam: {config: [{subnet: 172.20.0.0/24}]}';
  const first = deploy('proxy', edge.replace('name: edge', settings)).services;
  const file = wiki.replace('[edge, default]', '[edge]');
  const [app = assert.fail()] = deploy('wiki', file, first).services;
  const { addresses, internal } = app.spec.project_network ?? {};
  assert.deepEqual([addresses, internal], [['172.20.0.4'], true]);
  assert.deepEqual(deploy('wiki', file, [app]).services[0]?.spec, app.spec);
});

test('network_mode can name a container of the project', () => {
  const file =
    'services: {app: {image: a, network_mode: "container:box"}, vpn: {image: a, container_name: box}}';
  assert.deepEqual(
    deploy('p', file).services.map(({ spec }) => spec.project_network?.share),
    [undefined, 'vpn'],
  );
});
