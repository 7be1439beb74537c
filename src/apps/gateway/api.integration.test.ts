/** Tests of uploading custom gateway certificates through the HTTP API. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { testAuthority } from '../../cluster/membership/pki/testing/certificates.ts';
import { createCertificateRequest } from '../../cluster/membership/pki/x509/certificate-request.ts';
import { type TestCluster, testCluster } from '../../daemon/testing/cluster.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import type { CertificateView } from './api.ts';
import { gatewayLimits } from './limits.ts';
import { testCertificates } from './testing/gateways.ts';

let cluster: TestCluster;
let client: TestClient;
let admin: string;

before(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
  admin = await cluster.key('admin');
});
after(async () => {
  await client.close();
  await cluster.stop();
});

test('a certificate is accepted only with its matching private key, which is never returned', async () => {
  const { certificateFor } = await testCertificates();
  const home = await certificateFor('home');
  const other = await certificateFor('other');
  const set = async (certificate: string, key: string) => {
    const json = { name: 'home', certificate_pem: certificate, key_pem: key };
    return await client.call('POST', '/api/v1/certificates', { key: admin, json });
  };
  const { authority } = await testAuthority();
  const { pem: request } = await createCertificateRequest(home.keyPem);
  const issueFor = async (count: number) => {
    const names = Array.from({ length: count }, (_, at) => `n${at}.local`);
    return await authority.issue(request, { nodeId: null, name: 'n', names, addresses: [] });
  };
  // The CA adds one more host name.
  const hostsMax = gatewayLimits.customCertificateHostsMax;
  const fitting = await issueFor(hostsMax - 1);
  const many = await issueFor(hostsMax);
  const cases: [string, string, RegExp][] = [
    [many.pem, home.keyPem, /host names.*limit is 256/],
    [home.certificatePem, other.keyPem, /does not match the certificate/],
    [home.keyPem, home.certificatePem, /no certificate found in the file/],
    [home.certificatePem, 'x', /cannot parse the key/],
    [home.certificatePem, '-----BEGIN ENCRYPTED PRIVATE KEY-----', /passphrase/],
    [
      '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----',
      home.keyPem,
      /cannot parse the certificate/,
    ],
  ];
  for (const [certificate, key, message] of cases) {
    const rejected = await set(certificate, key);
    assert.equal(rejected.status, 400);
    assert.match(JSON.stringify(rejected.json), message);
  }
  assert.equal((await set(fitting.pem, home.keyPem)).status, 200);
  assert.equal((await set(home.certificatePem, home.keyPem)).status, 200);
  const { json } = await client.call('GET', '/api/v1/certificates', { key: admin });
  // The API server's response matches its schema.
  const [listed] = json.data as CertificateView[];
  assert.deepEqual(listed?.hosts, ['home.muster.internal', 'home.local', 'home.localhost']);
  assert.doesNotMatch(JSON.stringify(json), /PRIVATE/);
});
