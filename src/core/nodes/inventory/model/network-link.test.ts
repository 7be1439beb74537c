/** Tests parsing of link speeds, interface kinds and the default route. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  interfaceKind,
  parseDefaultInterface,
  parseEthtoolMaxSpeed,
  parseLinkSpeed,
  speedLabel,
} from './network-link.ts';

/** Output in the format of ethtool 6, for a 2.5G interface whose link partner supports only 1G. */
const ethtool = `Settings for enp5s0:
\tSupported ports: [ TP ]
\tSupported link modes:   10baseT/Half 10baseT/Full
\t                        100baseT/Half 100baseT/Full
\t                        1000baseT/Full
\t                        2500baseT/Full
\tSupported pause frame use: Symmetric
\tAdvertised link modes:  10baseT/Half 10baseT/Full
\t                        10000baseT/Full
\tSpeed: 1000Mb/s
`;

test('uses the fastest supported mode, not the advertised modes', () => {
  assert.equal(parseEthtoolMaxSpeed(ethtool), 2500);
  assert.equal(parseEthtoolMaxSpeed('netlink error: no device matches name'), undefined);
  assert.equal(parseEthtoolMaxSpeed('\tSupported link modes:   Not reported\n'), undefined);
});

test('an unknown sysfs speed is undefined', () => {
  assert.deepEqual(['1000\n', '2500', '100'].map(parseLinkSpeed), [1000, 2500, 100]);
  assert.deepEqual(
    ['-1\n', '4294967295\n', '0', '', 'x', undefined].map(parseLinkSpeed),
    Array.from({ length: 6 }, () => undefined),
  );
});

test('formats speeds with M and G suffixes', () => {
  const labels = [100, 1000, 2500, 10_000, 0, undefined].map(speedLabel);
  assert.deepEqual(labels, ['100M', '1G', '2.5G', '10G', '?', '?']);
});

test('classifies interfaces by kind', () => {
  const facts = { name: 'x', isWireless: false, hasDevice: false, uevent: 'INTERFACE=x\n' };
  assert.equal(interfaceKind({ ...facts, hasDevice: true }), 'ethernet');
  assert.equal(interfaceKind({ ...facts, isWireless: true, hasDevice: true }), 'wireless');
  assert.equal(interfaceKind({ ...facts, uevent: 'DEVTYPE=bridge\n' }), 'bridge');
  assert.equal(interfaceKind(facts), 'virtual');
});

test('selects the default route with the lowest metric', () => {
  const header =
    'Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n';
  const routes =
    `${header}wlan0\t00000000\t0102A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n` +
    `enp5s0\t00000000\t0102A8C0\t0003\t0\t0\t100\t00000000\t0\t0\t0\n` +
    `enp5s0\t0002A8C0\t00000000\t0001\t0\t0\t1\t00FFFFFF\t0\t0\t0\n`;
  assert.equal(parseDefaultInterface(routes), 'enp5s0');
  assert.equal(parseDefaultInterface(header), undefined);
});
