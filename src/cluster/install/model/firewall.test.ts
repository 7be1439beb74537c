/** Tests of the firewall rules for published ports. tests/machines applies them to ufw and firewalld. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { publishingRules, replacesOwnersRule } from './firewall.ts';

const consent = {
  home: '/var/lib/muster',
  firewall: 'ufw',
  networks: [{ subnet: '10.0.0.0/24' }, { subnet: 'fd00::/64' }],
  ports: ['443/tcp'],
} as const;

const rulesOf = (address: string, ...ports: number[]) =>
  publishingRules(
    consent,
    ports.map((port) => ({ address, port, protocol: 'tcp' })),
  );
const trafficOf = (address: string, ...ports: number[]) =>
  rulesOf(address, ...ports).map(({ apply }) => apply.slice(3, 8).join(' '));

test('a port is opened only to the approved networks, and only on the address of its listener', () => {
  assert.deepEqual(trafficOf('::', 53), ['10.0.0.0/24 to any port 53', 'fd00::/64 to any port 53']);
  assert.deepEqual(trafficOf('0.0.0.0', 53), ['10.0.0.0/24 to any port 53']);
  assert.deepEqual(trafficOf('10.0.0.2', 53), ['10.0.0.0/24 to 10.0.0.2 port 53']);
  assert.deepEqual(trafficOf('127.0.0.1', 53), []);
});

test('consecutive ports share a rule, and the node’s own ports get none', () => {
  assert.deepEqual(trafficOf('0.0.0.0', 91, 90, 443, 92, 91), ['10.0.0.0/24 to any port 90:92']);
});

test('a rule of the owner for the same traffic is recognised', () => {
  const [rule = assert.fail()] = rulesOf('0.0.0.0', 53);
  const traffic = 'from 10.0.0.0/24 to any port 53 proto tcp';
  const lines = [
    `ufw deny ${traffic}`,
    `ufw allow log ${traffic} comment 'DNS'`,
    `ufw allow ${traffic} comment 'Muster'`,
    `ufw allow in on eth1 ${traffic}`,
  ];
  assert.deepEqual(
    lines.map((line) => replacesOwnersRule(rule, line)),
    [true, true, false, false],
  );
});
