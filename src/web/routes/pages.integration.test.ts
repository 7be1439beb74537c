/** Tests of the server-rendered pages: security headers, assets and the API reference. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { audit } from '../../cluster/enrolment/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';

const { cluster, client } = await startCluster();
const { secret } = await cluster.sessions.createLink(
  { name: 'local', user: null, role: 'admin' },
  audit,
);
const response = await client.call('GET', `/signin?token=${secret}`);
const cookie = String(response.headers['set-cookie']).split(';')[0] ?? '';

test('pages allow only same-origin scripts and resources, and cannot be framed', async () => {
  for (const path of ['/docs', '/signin?token=nonsense']) {
    const { headers, text } = await client.call('GET', path, { cookie });
    const policy = String(headers['content-security-policy']);
    assert.match(policy, /default-src 'none'/);
    assert.match(policy, /script-src 'self'/);
    assert.match(policy, /frame-ancestors 'none'/);
    assert.doesNotMatch(policy, /unsafe|\*|https?:/);
    assert.doesNotMatch(text, /<script>|<style|\son\w+=|\sstyle=|https?:\/\//, path);
    assert.equal(headers['x-content-type-options'], 'nosniff');
    assert.equal(headers['referrer-policy'], 'no-referrer');
    assert.equal(headers['cache-control'], 'no-store');
  }
});

test('every asset that a page references exists', async () => {
  const { text } = await client.call('GET', '/docs', { cookie });
  const assets = [...text.matchAll(/(?:href|src)="(\/assets\/[^"]+)"/g)].map(
    ([, path]) => path ?? '',
  );
  assert.ok(assets.length > 0);
  for (const path of assets) {
    const asset = await client.call('GET', path);
    assert.equal(asset.status, 200, path);
    assert.match(String(asset.headers['content-type']), /^text\/(css|javascript)/);
  }
});

test('an unauthenticated browser gets a page that explains how to sign in', async () => {
  const { status, text, headers } = await client.call('GET', '/docs');
  assert.equal(status, 401);
  assert.match(String(headers['content-type']), /^text\/html/);
  assert.match(text, /muster signin-link/);
  const bad = await client.call('GET', '/signin?token=nonsense');
  assert.equal(bad.status, 401);
  assert.match(bad.text, /invalid or has expired/);
  assert.match(text, /href="\/signin\?next=%2Fdocs"/);
});

test('the API reference lists every route and schema', async () => {
  const { text } = await client.call('GET', '/docs', { cookie });
  const { json } = await client.call('GET', '/api/v1/openapi.json', { cookie });
  // Muster generates the document, so its shape is known.
  const document = json as unknown as { paths: object; components: { schemas: object } };
  for (const path of Object.keys(document.paths))
    assert.ok(text.includes(`<code>${path}</code>`), path);
  for (const name of Object.keys(document.components.schemas)) {
    assert.ok(text.includes(`<summary>${name}</summary>`), name);
  }
});
