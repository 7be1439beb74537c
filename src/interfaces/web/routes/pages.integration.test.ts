/** Tests of the server-rendered pages: security headers and assets. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';

const { client } = await startCluster();

test('pages allow only same-origin scripts and resources, and cannot be framed', async () => {
  for (const path of ['/signin', '/signin?token=nonsense']) {
    const { headers, text } = await client.call('GET', path);
    const policy = String(headers['content-security-policy']);
    assert.match(policy, /default-src 'none'/);
    assert.match(policy, /script-src 'self'/);
    assert.match(policy, /frame-ancestors 'none'/);
    assert.doesNotMatch(policy, /unsafe|\*|https?:/);
    assert.doesNotMatch(text, /<script>|<style|\son\w+=|\sstyle=|https?:\/\//, path);
    assert.equal(headers['x-content-type-options'], 'nosniff');
    assert.equal(headers['referrer-policy'], path === '/signin' ? 'same-origin' : 'no-referrer');
    assert.equal(headers['cache-control'], 'no-store');
  }
});

test('every asset that a page references exists', async () => {
  const { text } = await client.call('GET', '/signin');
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

test('an invalid sign-in link opens a page that explains how to sign in', async () => {
  const { status, text, headers } = await client.call('GET', '/signin?token=nonsense');
  assert.equal(status, 401);
  assert.match(String(headers['content-type']), /^text\/html/);
  assert.match(text, /invalid or has expired/);
  assert.match(text, /muster console/);
});
