/** Tests for server address parsing and CA verification in `connect`. */
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { createHash, webcrypto } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer as createProxy } from 'node:http';
import { createServer } from 'node:https';
import { type AddressInfo, connect as connectTcp } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { type TestContext, test } from 'node:test';
import * as x509 from '@peculiar/x509';
import { formatApiKey } from '../cluster/accounts/model/api-key.ts';
import { MusterError } from '../lib/errors.ts';
import { connect, serverOrigin } from './connect.ts';
import { Transport } from './transport.ts';

x509.cryptoProvider.set(crypto);
const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

interface Authority {
  readonly certificate: x509.X509Certificate;
  readonly keys: webcrypto.CryptoKeyPair;
  readonly pem: string;
  readonly apiKey: string;
}

async function makeAuthority(name: string): Promise<Authority> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: `CN=${name}`,
    keys,
    signingAlgorithm: algorithm,
    extensions: [new x509.BasicConstraintsExtension(true, 0, true)],
  });
  const digest = createHash('sha256').update(Buffer.from(certificate.rawData)).digest();
  const apiKey = formatApiKey({
    caFingerprint: digest.subarray(0, 16),
    keyId: 'abcdefgh',
    secret: new Uint8Array(20).fill(7),
  });
  return { certificate, keys, pem: certificate.toString('pem'), apiKey };
}

/** Creates a cross-signed certificate: `by` signs the public key of `to`. */
async function linkOf(by: Authority, to: Authority, isCa = true): Promise<string> {
  const link = await x509.X509CertificateGenerator.create({
    subject: to.certificate.subject,
    issuer: by.certificate.subject,
    publicKey: to.keys.publicKey,
    signingKey: by.keys.privateKey,
    signingAlgorithm: algorithm,
    extensions: [new x509.BasicConstraintsExtension(isCa, undefined, true)],
  });
  return link.toString('pem');
}

/**
 * Starts an HTTPS server with a certificate for `host` from `authority`. It serves `served` at
 * /ca.pem.
 */
async function startServer(
  t: TestContext,
  authority: Authority,
  served: string,
  host: string,
  history = '',
  mark = 'O=controller',
) {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const certificate = await x509.X509CertificateGenerator.create({
    subject: `${mark}, CN=${host}`,
    issuer: authority.certificate.subject,
    publicKey: keys.publicKey,
    signingKey: authority.keys.privateKey,
    signingAlgorithm: algorithm,
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: host }])],
  });
  const key = await webcrypto.subtle.exportKey('pkcs8', keys.privateKey);
  const pemKey = x509.PemConverter.encode(key, 'PRIVATE KEY');
  const authorizations: (string | undefined)[] = [];
  const server = createServer(
    { key: pemKey, cert: certificate.toString('pem') },
    (request, response) => {
      authorizations.push(request.headers.authorization);
      if (request.url === '/ca.pem') response.end(served);
      else if (request.url === '/ca-history.pem') response.end(history);
      else response.end(JSON.stringify({ status: 'success', data: { id: 'c1' } }));
    },
  );
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  const address = server.address();
  assert.ok(typeof address === 'object' && address);
  return { server: `https://127.0.0.1:${address.port}`, authorizations };
}

const clusterCa = await makeAuthority('own');
const foreign = await makeAuthority('foreign');
const isUnauthenticated = (error: unknown) =>
  error instanceof MusterError && error.code === 'UNAUTHENTICATED' && !!error.suggestion;

test('connect fetches the CA and verifies it against the API key', async (t) => {
  const { server, authorizations } = await startServer(t, clusterCa, clusterCa.pem, 'nas.lab');
  const client = await connect({ server, apiKey: clusterCa.apiKey });
  t.after(() => client.close());
  assert.deepEqual(await client.request('GET /cluster'), { id: 'c1' });
  assert.deepEqual(authorizations, [undefined, `Bearer ${clusterCa.apiKey}`]);
});

test('the API key is never sent to a node that is not a controller', async (t) => {
  const { server, authorizations } = await startServer(
    t,
    clusterCa,
    clusterCa.pem,
    'nas.lab',
    '',
    'OU=daemon',
  );
  const client = await connect({ server, apiKey: clusterCa.apiKey });
  const tls = { ca: clusterCa.pem, skipHostnameCheck: true };
  const transport = new Transport({ origin: server, apiKey: clusterCa.apiKey, tls });
  t.after(() => client.close());
  await assert.rejects(client.request('GET /cluster'), /is not a controller/);
  await assert.rejects(once(await transport.webSocket('/', {}), 'open'));
  assert.deepEqual(authorizations, [undefined]);
});

test('a client verifies the controller through a proxy too', async (t) => {
  let tunnels = 0;
  const proxy = createProxy().on('connect', ({ url = '' }, socket) => {
    tunnels += 1;
    const target = connectTcp(Number(url.split(':')[1]), '127.0.0.1');
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(socket, target, socket, () => {});
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void proxy.close());
  const proxyEnv = { HTTPS_PROXY: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` };
  const requestFrom = async (mark: string) => {
    const { server } = await startServer(t, clusterCa, clusterCa.pem, 'nas.lab', '', mark);
    const client = await connect({ server, apiKey: clusterCa.apiKey, proxyEnv });
    return await client.request('GET /cluster').finally(() => client.close());
  };
  assert.deepEqual([await requestFrom('O=controller'), tunnels], [{ id: 'c1' }, 2]);
  await assert.rejects(requestFrom('OU=daemon'), /is not a controller/);
});

test('the API key is never sent to a server with a different CA', async (t) => {
  const { server, authorizations } = await startServer(t, foreign, foreign.pem, 'nas.lab');
  await assert.rejects(connect({ server, apiKey: clusterCa.apiKey }), isUnauthenticated);
  assert.deepEqual(authorizations, [undefined, undefined]);
});

test('an API key still works after CA rotations that form a cross-signed chain', async (t) => {
  const second = await makeAuthority('second');
  const third = await makeAuthority('third');
  const history = [
    second.pem,
    await linkOf(second, third),
    clusterCa.pem,
    await linkOf(clusterCa, second),
  ];
  const { server } = await startServer(t, third, third.pem, 'nas.lab', history.join('\n'));
  const client = await connect({ server, apiKey: clusterCa.apiKey });
  t.after(() => client.close());
  assert.deepEqual(await client.request('GET /cluster'), { id: 'c1' });
});

test('a CA history with no chain from the pinned CA to the current CA is rejected', async (t) => {
  const histories = {
    'no link': [clusterCa.pem],
    'a link to another CA': [clusterCa.pem, await linkOf(clusterCa, await makeAuthority('other'))],
    'a link by another CA': [clusterCa.pem, await linkOf(foreign, foreign)],
    // Every node has such a certificate for its own key.
    'a certificate of a node': [clusterCa.pem, await linkOf(clusterCa, foreign, false)],
  };
  for (const [what, history] of Object.entries(histories)) {
    const { server, authorizations } = await startServer(
      t,
      foreign,
      foreign.pem,
      'nas.lab',
      history.join('\n'),
    );
    await assert.rejects(connect({ server, apiKey: clusterCa.apiKey }), isUnauthenticated, what);
    assert.deepEqual(authorizations, [undefined, undefined], what);
  }
});

test('the API key is never sent to a server that serves our CA but has a foreign certificate', async (t) => {
  const { server, authorizations } = await startServer(t, foreign, clusterCa.pem, 'nas.lab');
  const client = await connect({ server, apiKey: clusterCa.apiKey });
  t.after(() => client.close());
  await assert.rejects(client.request('GET /cluster'), isUnauthenticated);
  assert.deepEqual(authorizations, [undefined]);
});

test('MUSTER_CA_FILE is trusted, with host names compared unless it is the cluster CA', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'cli-ca-'));
  t.after(() => rm(directory, { recursive: true }));
  const caFile = join(directory, 'ca.pem');

  await writeFile(caFile, clusterCa.pem);
  const cluster = await startServer(t, clusterCa, '', 'nas.lab');
  const client = await connect({ server: cluster.server, apiKey: clusterCa.apiKey, caFile });
  t.after(() => client.close());
  assert.deepEqual(await client.request('GET /cluster'), { id: 'c1' });

  await writeFile(caFile, foreign.pem);
  const proxy = await startServer(t, foreign, '', 'proxy.lab');
  const misnamed = await connect({ server: proxy.server, apiKey: clusterCa.apiKey, caFile });
  t.after(() => misnamed.close());
  await assert.rejects(misnamed.request('GET /cluster'), isUnauthenticated);
  const local = await startServer(t, foreign, '', 'localhost');
  const named = await connect({
    server: local.server.replace('127.0.0.1', 'localhost'),
    apiKey: clusterCa.apiKey,
    caFile,
  });
  t.after(() => named.close());
  assert.deepEqual(await named.request('GET /cluster'), { id: 'c1' });
});

test('a CA file that is missing or holds no certificate is a configuration error', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'cli-ca-'));
  t.after(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, 'bad.pem'), 'hello');
  for (const caFile of [join(directory, 'none.pem'), join(directory, 'bad.pem'), directory]) {
    await assert.rejects(
      connect({ server: 'https://127.0.0.1:1', apiKey: clusterCa.apiKey, caFile }),
      {
        code: 'INVALID_CONFIG',
      },
    );
  }
});

test('a malformed API key is rejected before any request is sent', async () => {
  for (const apiKey of ['', 'hello', `${clusterCa.apiKey}x`, 'mk1___']) {
    await assert.rejects(connect({ server: 'https://127.0.0.1:1', apiKey }), isUnauthenticated);
  }
});

test('the scheme and port of a server address are optional', () => {
  const cases: readonly (readonly [string, string])[] = [
    ['nas', 'https://nas:7443'],
    ['192.168.1.10', 'https://192.168.1.10:7443'],
    ['nas:443', 'https://nas'],
    ['https://nas:443/', 'https://nas'],
    ['https://nas', 'https://nas:7443'],
    ['https://[fd00::1]:8443', 'https://[fd00::1]:8443'],
    ['[fd00::1]', 'https://[fd00::1]:7443'],
  ];
  for (const [text, origin] of cases) assert.equal(serverOrigin(text), origin, text);
  const bad = [
    'http://nas',
    'https://nas/path',
    'https://u:p@nas',
    '',
    'nas:99999',
    'a b',
    'nas?x',
  ];
  for (const text of bad) {
    assert.throws(() => serverOrigin(text), { code: 'INVALID_CONFIG' }, text);
  }
});

test('if the controller is down, the error names the machine on which to start it', async (t) => {
  const server = 'https://127.0.0.1:1';
  const { apiKey } = await makeAuthority('home');
  const expected = {
    code: 'UNAVAILABLE',
    message: 'the controller at 127.0.0.1 is not running',
    suggestion: /`muster up` on the machine 127\.0\.0\.1; .* second cluster/,
  };
  await assert.rejects(connect({ server, apiKey, loginName: 'home' }), expected);
  const proxyEnv = { HTTPS_PROXY: 'http://127.0.0.1:2' };
  await assert.rejects(connect({ server, apiKey, proxyEnv }), { message: 'connection refused' });
  // This is the path of a client that connected before the controller stopped.
  const transport = new Transport({ origin: server });
  t.after(() => transport.close());
  await assert.rejects(transport.post('/api/v1/tasks', {}), expected);
});

test('if the controller’s machine is absent, the error says which machine to check', () => {
  const transport = new Transport({ origin: 'https://192.0.2.1:7443' });
  for (const code of ['EHOSTUNREACH', 'CONNECT_TIMEOUT']) {
    const failure = transport.failure(Object.assign(new Error(code), { code }));
    assert.ok(failure instanceof MusterError);
    assert.equal(failure.message, 'the controller at 192.0.2.1 cannot be reached');
    assert.match(failure.suggestion ?? '', /192\.0\.2\.1 is switched on/);
  }
  transport.close();
});
