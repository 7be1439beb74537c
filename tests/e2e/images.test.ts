/** End-to-end tests of running container images from archives, registries and other nodes. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { type MusterHome, startMuster } from '../browser/muster-home.ts';
import { makeImage, needsBusybox } from '../support/images.ts';
import { startRegistry } from '../support/test-registry.ts';

describe('container images', () => {
  let home: MusterHome;
  before(async () => {
    home = await startMuster('127.0.27.11');
  });
  after(() => home.stop());

  test('an image archive runs as a task and as a service', async (t) => {
    if (!needsBusybox(t)) return;
    const archive = await makeImage(t, { files: { 'www/index.html': 'from the image' } });
    const run = ['run', '--image', archive] as const;
    assert.equal(await home.muster(...run), 'its own\n');
    assert.equal(await home.muster(...run, '--', 'cat', '/www/index.html'), 'from the image');

    const server = 'exec httpd -f -p "127.0.0.1:$PORT" -h /www';
    const options = ['--image', archive, '--port', 'http'];
    await home.muster('deploy', 'site', ...options, '--', 'sh', '-c', server);
    const [site] = JSON.parse(await home.muster('services', 'list', '--format', 'json'));
    // The replica's port is in its own network namespace, so it is reachable only through the
    // gateway.
    const port = Number(new URL(site.url).port || 443);
    const target = { host: '127.0.27.11', port, servername: 'site.local', path: '/index.html' };
    const headers = { host: 'site.local' };
    const [response] = await once(
      request({ ...target, headers, rejectUnauthorized: false }).end(),
      'response',
    );
    assert.equal(await text(response), 'from the image');

    // An update to an image that no node can pull or run fails, and the service stays available.
    const other = await makeImage(t, { architecture: 's390x' });
    const cases = [
      ['127.0.0.1:9/none:1', /the registry 127\.0\.0\.1:9 cannot be reached/],
      [other, /is for linux\/s390x/],
    ] as const;
    for (const [image, expectedError] of cases) {
      await assert.rejects(
        home.muster('services', 'update', 'site', '--image', image),
        expectedError,
      );
    }
    const [{ state, ready }] = JSON.parse(
      await home.muster('services', 'list', '--format', 'json'),
    );
    assert.deepEqual([state, ready], ['running', 1]);
  });

  test('a node that cannot pull from the registry gets the image from another node', async (t) => {
    if (!needsBusybox(t)) return;
    const { code } = JSON.parse(await home.muster('nodes', 'invite', '--format', 'json'));
    const worker = await startMuster('127.0.27.12', code);
    t.after(() => worker.stop());
    await worker.started();
    const nodes: readonly { name: string; address: string }[] = JSON.parse(
      await home.muster('nodes', 'list', '--format', 'json'),
    );
    const nameAt = (at: string) => nodes.find(({ address }) => address === at)?.name ?? '';
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    const { name, digest } = registry;
    const runAt = (address: string, image: string) =>
      home.muster('run', '--on', nameAt(address), '--image', image);
    assert.equal(await runAt('127.0.27.12', name), 'its own\n');
    registry.fault = 'empty';
    // Content pinned by digest is accepted from any node. A worker's tag resolution is trusted only
    // on that worker.
    const hint = new RegExp(`to use that image, pin its digest: --image ${name}@${digest}`);
    await assert.rejects(runAt('127.0.27.11', name), hint);
    assert.equal(await runAt('127.0.27.11', `${name}@${digest}`), 'its own\n');
  });
});
