/** Tests the CA and its certificates, using OpenSSL as an independent verifier. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { after, before } from 'node:test';
import { promisify } from 'node:util';
import { readPeerCertificate } from '../../../../domain/cluster/certificates.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { AuthorityFiles, SigningAuthority } from '../../identity/ports.ts';
import { p256KeyPem, testAuthority, testNode } from '../testing/certificates.ts';
import { createAuthority, openAuthority } from './authority.ts';
import { x509Library } from './library.ts';

const run = promisify(execFile);
const dayMs = 86_400_000;
let directory: string;
let files: AuthorityFiles;
let authority: SigningAuthority;

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'trust-x509-'));
  ({ files, authority } = await testAuthority());
  await writeFile(join(directory, 'ca.pem'), files.certificatePem);
});
after(() => rm(directory, { recursive: true, force: true }));

/**
 * Returns the result of `openssl verify` for a purpose. `link` is an optional cross-certificate.
 */
async function opensslVerify(pem: string, purpose: string, link = ''): Promise<string> {
  const path = join(directory, 'certificate.pem');
  await writeFile(path, pem);
  await writeFile(join(directory, 'link.pem'), link);
  const options = [
    ...['-x509_strict', '-purpose', purpose, '-CAfile', join(directory, 'ca.pem')],
    ...(link === '' ? [] : ['-untrusted', join(directory, 'link.pem')]),
  ];
  return run('openssl', ['verify', ...options, path]).then(
    ({ stdout }) => stdout.trim().split(': ').at(-1) ?? '',
    (error: unknown) => String(error),
  );
}

/** Forges a certificate, as an attacker with the CA key could. */
async function stolenKeyCertificate(
  name: { readonly type: 'dns' | 'ip'; readonly value: string },
  stolen = files,
): Promise<string> {
  await writeFile(join(directory, 'stolen.pem'), `${stolen.certificatePem}\n${stolen.keyPem}`);
  await writeFile(join(directory, 'thief.pem'), p256KeyPem());
  const options = [
    ...['-config', '/dev/null', '-key', 'thief.pem', '-subj', '/CN=thief', '-CA', 'stolen.pem'],
    ...['-addext', 'basicConstraints=critical,CA:FALSE'],
    ...['-addext', `subjectAltName=${name.type.toUpperCase()}:${name.value}`],
  ];
  return (await run('openssl', ['req', '-x509', ...options], { cwd: directory })).stdout;
}

test('openssl accepts a node certificate for both ends of a connection', async () => {
  const node = await testNode(authority, ['192.168.1.10', 'fd00::1', '100.64.0.9']);
  assert.equal(await opensslVerify(node.certificate.pem, 'sslserver'), 'OK');
  assert.equal(await opensslVerify(node.certificate.pem, 'sslclient'), 'OK');
});

test('a node certificate lists the node id and its private addresses, but no public ones', async () => {
  const addresses = ['192.168.1.10', '8.8.8.8', '2001:db8::1', '::ffff:10.0.0.1', 'fe80::2', 'x'];
  const { nodeId, certificate } = await testNode(authority, addresses);
  const x509 = new X509Certificate(certificate.pem);
  assert.equal(
    x509.subjectAltName,
    `URI:muster://node/${nodeId}, DNS:nas.muster.internal, DNS:localhost, ` +
      'IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1, IP Address:192.168.1.10, ' +
      'IP Address:FE80:0:0:0:0:0:0:2',
  );
  assert.deepEqual(readPeerCertificate(x509.toLegacyObject()), {
    ok: true,
    value: { nodeId, serial: certificate.serial },
  });
  assert.equal(await opensslVerify(certificate.pem, 'sslserver'), 'OK');
});

test('a node certificate is backdated by an hour and valid for ninety days', async () => {
  const startMs = Date.now();
  const { certificate } = await testNode(authority);
  const age = startMs - certificate.notBefore - 3_600_000;
  assert.ok(age <= 0 && age > -60_000, `${age}`);
  assert.equal(certificate.notAfter - certificate.notBefore, 90 * dayMs + 3_600_000);
  const x509 = new X509Certificate(certificate.pem);
  assert.equal(x509.validToDate.getTime(), Math.floor(certificate.notAfter / 1000) * 1000);
});

test('no node certificate outlives the CA', async () => {
  const { files: old, authority: late } = await testAuthority(3600 * dayMs);
  const { certificate } = await testNode(late);
  const end = new X509Certificate(old.certificatePem).validToDate.getTime();
  assert.equal(certificate.notAfter, end);
});

test('the CA is valid for ten years, backdated by an hour, and identified by its fingerprint', () => {
  const ca = new X509Certificate(files.certificatePem);
  const lifeMs = ca.validToDate.getTime() - ca.validFromDate.getTime();
  assert.equal(lifeMs, 3653 * dayMs + 3_600_000);
  assert.ok(ca.ca);
  assert.equal(authority.fingerprint, ca.fingerprint256.replaceAll(':', '').toLowerCase());
});

test('a stolen CA key cannot impersonate an internet site', async () => {
  const violation = /permitted subtree violation/;
  const foreign = ['example.com', 'muster.internal.example.com', 'nas', 'xmuster.internal'];
  for (const value of [...foreign, 'vault.corp.internal', 'local.example.com', 'nas.home']) {
    const pem = await stolenKeyCertificate({ type: 'dns', value });
    assert.match(await opensslVerify(pem, 'sslserver'), violation, value);
  }
  for (const value of ['8.8.8.8', '11.0.0.1', '172.32.0.1', '100.128.0.1', '2001:db8::1', '::2']) {
    const pem = await stolenKeyCertificate({ type: 'ip', value });
    assert.match(await opensslVerify(pem, 'sslserver'), violation, value);
  }
  for (const value of ['nas.local', 'nas.lan', 'nas.home.arpa', 'nas.muster.internal']) {
    const pem = await stolenKeyCertificate({ type: 'dns', value });
    assert.equal(await opensslVerify(pem, 'sslserver'), 'OK', value);
  }
  for (const value of ['10.255.0.1', '172.31.9.9', '169.254.1.1', '127.9.9.9', 'fdff::1', '::1']) {
    const pem = await stolenKeyCertificate({ type: 'ip', value });
    assert.equal(await opensslVerify(pem, 'sslserver'), 'OK', value);
  }
});

test('a certificate includes only the extra names that the CA permits, and verifies', async () => {
  const names = ['nas.local', 'nas.lan', 'nas.corp.internal', 'nas.example.com'];
  const home = { clusterName: 'test', domain: 'muster.internal', wallNow: Date.now() };
  for (const [networkDomain, last] of [
    [null, 'nas.lan'],
    ['corp.internal', 'nas.corp.internal'],
  ] as const) {
    const created = await createAuthority({ ...home, networkDomain });
    const issuer = openAuthority({ ...created, domain: home.domain, wallNow: () => Date.now() });
    const { requestPem } = await testNode(authority);
    const { pem } = await issuer.issue(requestPem, {
      nodeId: 'a'.repeat(32),
      name: 'nas',
      addresses: [],
      names,
    });
    await writeFile(join(directory, 'other.pem'), created.certificatePem);
    await writeFile(join(directory, 'node.pem'), pem);
    const check = ['verify', '-x509_strict', '-CAfile', join(directory, 'other.pem')];
    await run('openssl', [...check, '-verify_hostname', last, join(directory, 'node.pem')]);
    assert.match(new X509Certificate(pem).subjectAltName ?? '', /DNS:nas\.local, DNS:nas\.lan/);
    assert.ok(!pem.includes('example.com'));
  }
});

test('a cross-certificate chains to the next CA and keeps the name constraints', async () => {
  const next = await testAuthority();
  const link = await authority.crossSign(next.files.certificatePem);
  const node = await testNode(next.authority);
  assert.equal(await opensslVerify(node.certificate.pem, 'sslserver', link), 'OK');
  assert.match(await opensslVerify(node.certificate.pem, 'sslserver'), /unable to get|self.signed/);
  const foreign = await stolenKeyCertificate({ type: 'dns', value: 'example.com' }, next.files);
  assert.match(await opensslVerify(foreign, 'sslserver', link), /permitted subtree violation/);
});

test('a node certificate cannot sign certificates', async () => {
  const node = new X509Certificate((await testNode(authority)).certificate.pem);
  assert.equal(node.ca, false);
});

test('a request is rejected unless it is signed by its own P-256 key', async () => {
  const { requestPem } = await testNode(authority);
  const x509 = await x509Library();
  const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey;
  const rsaPath = join(directory, 'rsa.pem');
  await writeFile(rsaPath, String(rsa.export({ type: 'pkcs8', format: 'pem' })), { mode: 0o600 });
  const rsaRequest = await run('openssl', ['req', '-new', '-key', rsaPath, '-subj', '/CN=x']);
  const forged = Buffer.from(new x509.Pkcs10CertificateRequest(requestPem).rawData);
  forged.writeUInt8(forged.readUInt8(forged.length - 1) ^ 1, forged.length - 1);
  const bad = [
    '',
    'nonsense',
    '-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n',
    files.certificatePem,
    rsaRequest.stdout,
    x509.PemConverter.encode(forged, 'CERTIFICATE REQUEST'),
    requestPem + '\n'.repeat(10_000),
  ];
  for (const pem of bad) {
    await assert.rejects(
      authority.checkRequest(pem),
      (error) => error instanceof MusterError && error.code === 'INVALID_ARGUMENT',
      pem.slice(0, 100),
    );
  }
  assert.equal((await authority.checkRequest(requestPem)).length, 32);
});

test('a request with any corrupted byte is rejected without a crash', async () => {
  const { requestPem } = await testNode(authority);
  const x509 = await x509Library();
  const der = Buffer.from(new x509.Pkcs10CertificateRequest(requestPem).rawData);
  for (let at = 0; at < der.length; at += 3) {
    const bytes = Buffer.from(der);
    bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << (at % 8)), at);
    const pem = x509.PemConverter.encode(bytes, 'CERTIFICATE REQUEST');
    await assert.rejects(authority.checkRequest(pem), { code: 'INVALID_ARGUMENT' }, `byte ${at}`);
  }
});

test('a CA key that does not match its certificate is reported', async () => {
  const other = await createAuthority({ clusterName: 'x', domain: 'x', wallNow: 0 });
  const rest = { domain: 'x', wallNow: () => 0 };
  for (const pair of [
    { keyPem: other.keyPem, certificatePem: files.certificatePem },
    { keyPem: 'damaged', certificatePem: files.certificatePem },
    { keyPem: files.keyPem, certificatePem: '' },
  ]) {
    assert.throws(() => openAuthority({ ...pair, ...rest }), { code: 'INVALID_CONFIG' });
  }
});

test('the X.509 library is not loaded in the calling process', async () => {
  const program = `
    import { createRequire } from 'node:module';
    import { readFileSync } from 'node:fs';
    const { openAuthority } = await import(${JSON.stringify(join(import.meta.dirname, 'authority.ts'))});
    const [keyPem, certificatePem] = readFileSync(0, 'utf8').split('|');
    const authority = openAuthority({ keyPem, certificatePem, domain: 'x', wallNow: () => 0 });
    const loaded = () => Object.keys(createRequire('/').cache).some((path) => path.includes('peculiar'));
    await authority.checkRequest('').catch(({ code }) => console.log(code));
    console.log(loaded());`;
  const child = run(process.execPath, ['--input-type=module', '-e', program]);
  child.child.stdin?.end(`${files.keyPem}|${files.certificatePem}`);
  assert.deepEqual((await child).stdout.trim().split('\n'), ['INVALID_ARGUMENT', 'false']);
});
