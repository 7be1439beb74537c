/** Tests the renewal and the failures of ACME certificates against Pebble, with DNS-01 challenges. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { openSecretBox } from '../../secrets/secret-box.ts';
import { createAcmeIssuer } from '../acme-issuer.ts';
import { startPebble } from '../testing/pebble.ts';
import { AcmeCertificates } from './acme-certificates.ts';

const domain = 'app.example.org';
const pebble = await startPebble('127.0.6.22', { host: '127.0.6.22', port: 1 });
const home = await mkdtemp(join(tmpdir(), 'acme-'));
const secretBox = await openSecretBox(home);
after(() => Promise.all([pebble.stop(), rm(home, { recursive: true })]));

const setRecord = [
  'python3',
  '-c',
  `import json, sys, urllib.request
action, host, value = sys.argv[1:]
path = 'set-txt' if action == 'present' else 'clear-txt'
urllib.request.urlopen('${pebble.dnsUrl}/' + path, json.dumps({'host': host, 'value': value}).encode())`,
];

async function fixture(
  context: TestContext,
  dnsCommand: readonly string[],
  { directoryUrl = pebble.directoryUrl, domains = [domain] } = {},
) {
  const store = createMemoryStore();
  await store.open();
  const system = createSystemClock();
  const state = { aheadMs: 0, orders: 0 };
  const real = createAcmeIssuer({
    ...pebble,
    directoryUrl,
    email: 'admin@example.org',
    dnsCommand,
    env: process.env,
  });
  const start = async () => {
    const acme = new AcmeCertificates({
      store,
      secretBox,
      clock: { ...system, wallNow: () => system.wallNow() + state.aheadMs },
      log: { debug() {}, info() {}, warn() {}, error() {} },
      issuer: {
        ...real,
        issue(order) {
          state.orders += 1;
          return real.issue(order);
        },
      },
      domains: () => domains,
      hasGateway: () => false,
      onChange() {},
    });
    await acme.start();
    context.after(() => acme.stop());
    return acme;
  };
  return { store, state, start };
}

const chainOf = (acme: AcmeCertificates) => acme.forGateways.certificates[0]?.certificate_pem;

test('an ACME certificate survives a restart, is renewed after two thirds of its life, and its key is encrypted', async (context) => {
  const { store, state, start } = await fixture(context, setRecord);
  const first = await start();
  assert.equal(first.problemOf(domain), `waiting for a certificate for ${domain}`);
  const chain = await until('the certificate is issued', () => chainOf(first));
  const certificate = new X509Certificate(chain);
  assert.equal(certificate.checkHost(domain), domain);
  assert.equal(first.problemOf(domain), null);
  const stored = [
    await store.documents('acme_certificates'),
    await store.documents('acme_accounts'),
  ];
  assert.doesNotMatch(JSON.stringify(stored), /PRIVATE KEY/);
  await first.stop();

  const lifetimeMs = Date.parse(certificate.validTo) - Date.now();
  state.aheadMs = lifetimeMs * 0.6;
  const second = await start();
  assert.equal(chainOf(second), chain);
  await new Promise((resolve) => createSystemClock().after(0, () => resolve(null)));
  assert.equal(state.orders, 1, 'the certificate was renewed too early');
  state.aheadMs = lifetimeMs * 0.7;
  second.refresh();
  await until('the certificate is renewed', () => chainOf(second) !== chain);
});

test('a failed challenge is reported with the reason from the CA, and is not repeated at once', async (context) => {
  const { state, start } = await fixture(context, ['true']);
  const acme = await start();
  await until('the failure is reported', () => acme.problemOf(domain)?.startsWith('cannot'));
  assert.match(acme.problemOf(domain) ?? '', /TXT record/);
  acme.refresh();
  await acme.stop();
  assert.equal(state.orders, 1);
});

test('the output of a failing DNS command is not shown to users', async (context) => {
  const { start } = await fixture(context, ['sh', '-c', 'echo token=secret >&2; exit 3']);
  const acme = await start();
  await until('the failure is reported', () => acme.problemOf(domain)?.startsWith('cannot'));
  assert.match(acme.problemOf(domain) ?? '', /acme.dns_command failed with status 3$/);
});

test('a rate limit is shown with its end, and delays no other domain', async (context) => {
  // Pebble has no rate limits. This is the response of Boulder, the CA of Let's Encrypt (wfe2/wfe.go).
  const problem = {
    type: 'urn:ietf:params:acme:error:rateLimited',
    detail: 'too many certificates',
  };
  const ca = createServer((_, response) =>
    response.writeHead(429, { 'retry-after': '122400' }).end(JSON.stringify(problem)),
  ).listen(14_001, '127.0.6.22');
  await once(ca, 'listening');
  context.after(() => ca.close());
  const domains = [domain, 'other.example.org'];
  const directoryUrl = 'http://127.0.6.22:14001/directory';
  const { start } = await fixture(context, ['true'], { directoryUrl, domains });
  const acme = await start();
  await until('both are ordered', () =>
    domains.every((it) => acme.problemOf(it)?.startsWith('cannot')),
  );
  const [, at = ''] =
    /too many certificates; the next attempt is at (.+)/.exec(acme.problemOf(domain) ?? '') ?? [];
  assert.equal(Math.round((Date.parse(at) - Date.now()) / 3600_000), 34);
});

test('an unreachable CA is reported with the cause', async (context) => {
  const { start } = await fixture(context, ['true'], { directoryUrl: 'http://127.0.6.22:1/' });
  const acme = await start();
  await until('the failure is reported', () => acme.problemOf(domain)?.startsWith('cannot'));
  assert.match(acme.problemOf(domain) ?? '', /cannot reach the CA: .*ECONNREFUSED/);
});
