/** Tests how the local network domain is derived from resolv.conf and the host name. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { networkDomain } from '../../../core/nodes/inventory/probes/host-probe.ts';

test('the network domain comes from resolv.conf or the host name, ignoring public domains', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'domain-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'resolv.conf');
  for (const [text, host, domain] of [
    ['nameserver 10.0.0.1\nsearch lan\n', 'nas', 'lan'],
    ['domain Home.Arpa.', 'nas', 'home.arpa'],
    ['search example.com corp.internal', 'nas', 'corp.internal'],
    ['search google.com .', 'nas', null],
    ['# search lan', 'nas.lan', 'lan'],
    ['search lan.example.com xlan', 'nas.example.com', null],
  ] as const) {
    writeFileSync(file, text);
    assert.equal(networkDomain(file, host), domain, text);
  }
  assert.equal(networkDomain(join(directory, 'missing'), 'phone'), null);
});
