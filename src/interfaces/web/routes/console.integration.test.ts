/** Tests of serving the console, the documentation site and the CA certificate on every kind of node. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { brotliCompressSync, gzipSync } from 'node:zlib';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../../daemon/testing/cluster.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';
import { consoleDirectory } from '../console-files.ts';

const html = '<!doctype html><title>Muster</title>';
const script = 'export {};';

let cluster: TestCluster;
let directory: string;
const clients: { readonly name: string; readonly client: TestClient }[] = [];
let stopForwarding: () => Promise<void>;

before(async () => {
  let built = '';
  cluster = await testCluster({
    console: {
      page: () => consoleDirectory(built).page(),
      asset: (name) => consoleDirectory(built).asset(name),
      site: (path) => consoleDirectory(built).site(path),
    },
  });
  directory = join(cluster.home, 'console');
  built = directory;
  const joined = await cluster.joinStandby('second');
  const { apiServer } = await testForwardingServer(cluster, joined);
  stopForwarding = () => apiServer.stop();
  clients.push({ name: 'a controller', client: new TestClient(cluster.apiServer) });
  clients.push({ name: 'another node', client: new TestClient(apiServer) });
});
after(async () => {
  for (const { client } of clients) await client.close();
  await stopForwarding();
  await cluster.stop();
});

test('a node without a built console explains how to build it', async () => {
  for (const { name, client } of clients) {
    const { status, text } = await client.call('GET', '/');
    assert.equal(status, 503, name);
    assert.match(text, /npm run build/);
  }
});

test('every node serves the console at all of its paths, with a strict content security policy', async () => {
  await mkdir(join(directory, 'console'), { recursive: true });
  for (const [file, text] of [
    ['index.html', html],
    ['console/main-1.js', script],
  ] as const) {
    await writeFile(join(directory, file), text);
    await writeFile(join(directory, `${file}.br`), brotliCompressSync(text));
    await writeFile(join(directory, `${file}.gz`), gzipSync(text));
  }
  for (const { name, client } of clients) {
    for (const path of [
      '/',
      '/fleet',
      '/nodes/abc',
      '/tasks/new',
      '/tasks?q=state:bad',
      '/shares',
      '/secrets',
      '/backups',
      '/settings/keys',
      '/trust',
    ]) {
      const { status, text, headers } = await client.call('GET', path);
      assert.deepEqual([status, text], [200, html], `${name} ${path}`);
      const policy = String(headers['content-security-policy']);
      assert.match(policy, /default-src 'none'/);
      assert.match(policy, /script-src 'self'/);
      assert.doesNotMatch(policy, /unsafe|\*|https?:/);
      assert.equal(headers['cache-control'], 'no-cache');
      const etag = String(headers.etag);
      const again = await client.call('GET', path, { headers: { 'if-none-match': etag } });
      assert.deepEqual([again.status, again.text], [304, '']);
    }
  }
});

test('an unknown path returns an HTML page to browsers and a JSON error to other clients', async () => {
  for (const { name, client } of clients) {
    const headers = { accept: 'text/html,application/xhtml+xml,*/*;q=0.8' };
    const page = await client.call('GET', '/nowhere', { headers });
    assert.equal(page.status, 404, name);
    assert.match(String(page.headers['content-type']), /^text\/html/);
    assert.match(page.text, /no endpoint exists at this path[^]*href="\/"/);
    assert.equal((await client.call('GET', '/nowhere')).json['error_code'], 'NOT_FOUND');
    const legacy = await client.call('GET', '/api/v1/cluster/health');
    assert.equal(
      legacy.json['suggestion'],
      'GET /api/v1/status, or this path below /retire-cluster',
      name,
    );
  }
});

test('assets are cached as immutable and compressed according to Accept-Encoding', async () => {
  for (const { name, client } of clients) {
    const path = '/console/main-1.js';
    const plain = await client.call('GET', path);
    assert.deepEqual([plain.status, plain.text], [200, script], name);
    assert.equal(plain.headers['cache-control'], 'public, max-age=31536000, immutable');
    assert.equal(plain.headers['content-type'], 'text/javascript; charset=utf-8');
    assert.equal(plain.headers.vary, 'accept-encoding');
    const encodings = [
      ['gzip, deflate, br', 'br'],
      ['gzip', 'gzip'],
      ['br;q=0, gzip', 'gzip'],
      ['identity', undefined],
    ] as const;
    for (const [accepted, encoding] of encodings) {
      const response = await client.call('GET', path, { headers: { 'accept-encoding': accepted } });
      assert.equal(response.headers['content-encoding'], encoding, accepted);
    }
  }
});

test('every node serves the CA certificate as PEM and DER without authentication', async () => {
  const expected = new X509Certificate(cluster.caPem);
  for (const { name, client } of clients) {
    assert.equal((await client.call('GET', '/ca.pem')).text, cluster.caPem, name);
    const { statusCode, headers, body } = await client.open('GET', '/ca.crt');
    assert.equal(statusCode, 200);
    assert.equal(headers['content-type'], 'application/x-x509-ca-cert');
    assert.equal(
      new X509Certificate(Buffer.from(await body.arrayBuffer())).fingerprint256,
      expected.fingerprint256,
      name,
    );
  }
});

test('asset names cannot escape the console directory', async () => {
  await writeFile(join(cluster.home, 'secret.js'), 'secret');
  for (const { client } of clients) {
    for (const path of [
      '/console/..%2f..%2fsecret.js',
      '/console/main-1.js.br',
      '/console/..%5csecret.js',
      '/console/main-1.js%00',
      '/console/',
    ]) {
      const { status, text } = await client.call('GET', path);
      assert.equal(status, 404, path);
      assert.doesNotMatch(text, /secret\b(?!\.js)/);
    }
  }
  await rm(join(cluster.home, 'secret.js'));
});

test('a node without a built documentation site explains how to build it', async () => {
  for (const { name, client } of clients) {
    const { status, text } = await client.call('GET', '/docs/');
    assert.equal(status, 503, name);
    assert.match(text, /npm run docs:build/);
  }
});

test('every node serves the documentation site, and no file outside it', async () => {
  const site = join(cluster.home, 'docs');
  await mkdir(join(site, 'guides'), { recursive: true });
  for (const path of ['index.html', 'guides/tasks.html', '404.html', '../outside.html'])
    await writeFile(join(site, `${path}.br`), brotliCompressSync(path));
  for (const { name, client } of clients) {
    assert.equal((await client.call('GET', '/docs')).headers['location'], '/docs/');
    for (const [path, ...expected] of [
      ['', 200, 'index.html'],
      ['guides/tasks.html', 200, 'guides/tasks.html'],
      ['guides/tasks', 200, 'guides/tasks.html'],
      ['missing.html', 404, '404.html'],
      ['..%2foutside.html', 404, '404.html'],
      ['index.html%00.html', 404, '404.html'],
    ] as const) {
      const { status, text, headers } = await client.call('GET', `/docs/${path}`);
      assert.deepEqual([status, text], expected, `${name} ${path}`);
      assert.match(String(headers['content-security-policy']), /script-src 'self';/);
    }
    const { headers } = await client.call('GET', '/docs/', {
      headers: { 'accept-encoding': 'gzip, br' },
    });
    assert.equal(headers['content-encoding'], 'br');
    const revalidation = { headers: { 'if-none-match': String(headers['etag']) } };
    assert.equal((await client.call('GET', '/docs/', revalidation)).status, 304);
  }
});
