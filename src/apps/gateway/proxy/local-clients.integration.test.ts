/** Tests that clients on the internet reach only the services with a declared domain. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RequestHead } from '../model/http1.ts';
import { testGateways } from '../testing/gateways.ts';
import { LocalClients } from './local-clients.ts';

test('private addresses and the IPv6 networks of the machine are local', () => {
  const common = { netmask: '', mac: '', internal: false, scopeid: 0 };
  const clients = new LocalClients({ now: () => 0 }, () => ({
    eth0: [
      { ...common, family: 'IPv4', address: '203.0.113.5', cidr: '203.0.113.5/24' },
      { ...common, family: 'IPv6', address: '2001:db8:0:1::5', cidr: '2001:db8:0:1::5/48' },
    ],
  }));
  for (const address of [
    '192.168.1.9',
    '100.64.0.1',
    'fe80::1%eth0',
    '203.0.113.5',
    '2001:db8:0:1::9',
  ])
    assert.ok(clients.includes(address), address);
  for (const address of ['203.0.113.6', '2001:db8:0:2::9', ''])
    assert.ok(!clients.includes(address), address);
});

test('a client on the internet reaches only declared domains', async (t) => {
  const { gateway } = await (await testGateways(t)).gateway();
  const services = [
    { name: 'blog', replicas: [], domains: ['www.example.org'] },
    { name: 'notes', replicas: [], direct_port: 28_000 },
  ];
  gateway.setRoutes({ services });
  gateway.setCustomCertificates({ certificates: [], acme_thumbprint: 'thumb' });
  const outcome = (address: string, host: string, target = '/', isSecure = true) => {
    // `admit` reads only these fields for a service without sign-in.
    const result = gateway.admit(
      {
        request: { method: 'GET', host, target } as RequestHead,
        peerAddress: address,
        isTls: isSecure,
      },
      { abortResponse() {} },
    );
    return 'response' in result ? result.response.status : result.service;
  };
  const remote = '198.51.100.7';
  assert.equal(outcome(remote, 'WWW.example.org:443'), 'blog');
  for (const host of ['notes.example.org', 'notes.local', 'blog.local'])
    assert.equal(outcome(remote, host), 404, host);
  assert.equal(outcome('192.168.1.9', 'notes.example.org'), 'notes');
  assert.equal(outcome(remote, 'notes.example.org', '/.well-known/acme-challenge/a', false), 200);
  // Only the port of the connection selects a direct port, and not the one in the header.
  assert.equal(outcome('192.168.1.9', '192.168.1.2:28000', '/', false), 404);
  gateway.setRoutes({ services, gateway_only: [] });
  assert.equal(outcome(remote, 'www.example.org'), 404);
});
