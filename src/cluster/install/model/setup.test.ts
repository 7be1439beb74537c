/** Tests the decisions of `muster setup`. The machine matrix runs the command itself. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../../platform/config/model/config.ts';
import { inboundPorts } from '../../../platform/config/model/inbound-ports.ts';
import { localNetwork } from './firewall.ts';
import { missingPackages, packageManagers } from './packages.ts';
import { hasTaskUids } from './uid-map.ts';

test('ports are opened only to private subnets of other machines', () => {
  assert.equal(localNetwork('eth0', '192.168.7.9/22'), '192.168.4.0/22');
  assert.equal(localNetwork('br0', 'fd00:1::5/64'), 'fd00:1::/64');
  for (const cidr of [
    '203.0.113.4/24',
    '2001:db8::1/64',
    '10.0.0.1/0',
    '172.32.0.1/16',
    '10.0.0.1/32',
    '127.0.0.1/8',
    '',
  ])
    assert.equal(localNetwork('eth0', cidr), undefined, cidr);
  assert.equal(localNetwork('docker0', '172.17.0.1/16'), undefined);
});

test('the ports follow the configuration', () => {
  const flags = { '--gateway-port': '9443', '--beacon-port': '0' };
  assert.equal(
    inboundPorts(loadConfig({ flags, env: {}, file: null })).join(' '),
    '7443/tcp 7947/tcp 7946/tcp 7946/udp 9443/tcp 5353/udp 9999/tcp',
  );
});

test('only missing programs are installed, under the package names of the distribution', () => {
  const dnf = packageManagers.find(({ program }) => program === 'dnf');
  const missing = ['ip', 'tini-static', 'setpriv', 'unshare'];
  assert.deepEqual(
    missingPackages(dnf, (name) => !missing.includes(name)),
    ['iproute', 'util-linux'],
  );
});

test('a container with 65,536 ids has none for tasks', () => {
  assert.ok(hasTaskUids('         0          0 4294967295\n'));
  assert.ok(!hasTaskUids('0 100000 65536\n'));
  assert.ok(hasTaskUids('0 100000 65536\n1879048192 1879048192 268435456\n'));
});
