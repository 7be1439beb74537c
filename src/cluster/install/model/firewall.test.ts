/** Tests of the firewall rules for published ports. tests/machines applies them to ufw and firewalld. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { shellWords } from '../../../lib/command-text.ts';
import { missingRules, publishingRules, replacesOwnersRule } from './firewall.ts';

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

const listings = {
  ufw: [
    "ufw allow from 10.0.0.0/24 to 10.0.0.2 port 53 proto udp comment 'Muster'",
    "ufw allow from 10.0.0.0/24 to any port 443,7443 proto tcp comment 'Muster'",
  ],
  firewalld: [
    'destination address="10.0.0.2" port port="53" protocol="udp"',
    'port port="443" protocol="tcp"',
    'port port="7443" protocol="tcp"',
  ].map((text) => `rule priority="7443" family="ipv4" source address="10.0.0.0/24" ${text} accept`),
};

for (const firewall of ['ufw', 'firewalld'] as const) {
  test(`rules that were deleted from ${firewall} are reported as missing`, () => {
    const networks = [{ subnet: '10.0.0.0/24', zone: 'public' }];
    const approved = { ...consent, firewall, networks, ports: ['7443/tcp', '443/tcp'] };
    const rules = publishingRules(approved, [{ address: '10.0.0.2', port: 53, protocol: 'udp' }]);
    const opened = rules.map(({ undo }) => shellWords(undo));
    const missingFrom = (lines: string[]) => missingRules(approved, opened, lines.join('\n'));
    assert.deepEqual(missingFrom(listings[firewall]), []);
    assert.deepEqual(missingFrom(listings[firewall].slice(1)), [
      '53/udp from 10.0.0.0/24 to 10.0.0.2',
    ]);
    assert.deepEqual(missingFrom(listings[firewall].slice(0, 1)), [
      '7443/tcp from 10.0.0.0/24',
      '443/tcp from 10.0.0.0/24',
    ]);
  });
}
