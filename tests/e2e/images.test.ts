import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { type MusterHome, startMuster } from '../browser/muster-home.ts';
import { makeImage, needsBusybox } from '../support/images.ts';
import { startRegistry } from '../support/test-registry.ts';

describe('an image', () => {
  let home: MusterHome;
  before(async () => {
    home = await startMuster('127.0.27.11');
  });
  after(() => home.stop());

  test('in a file runs as a task, and as a service that answers', async (t) => {
    if (!needsBusybox(t)) return;
    const archive = await makeImage(t, { files: { 'www/index.html': 'from the image' } });
    const run = ['run', '--image', archive] as const;
    assert.equal(await home.muster(...run), 'its own\n');
    assert.equal(await home.muster(...run, '--', 'cat', '/www/index.html'), 'from the image');

    const server = 'exec httpd -f -p "127.0.0.1:$PORT" -h /www';
    const options = ['--image', archive, '--port', 'http'];
    await home.muster('deploy', 'site', ...options, '--', 'sh', '-c', server);
    const [site] = JSON.parse(await home.muster('services', 'list', '--format', 'json'));
    // Its port is in a network of its own: the way in is the gateway.
    const port = Number(new URL(site.url).port || 443);
    const place = { host: '127.0.27.11', port, servername: 'site.local', path: '/index.html' };
    const headers = { host: 'site.local' };
    const [answer] = await once(
      request({ ...place, headers, rejectUnauthorized: false }).end(),
      'response',
    );
    assert.equal(await text(answer), 'from the image');

    // What no node can bring or run is said, and takes nothing away from who uses the service.
    const other = await makeImage(t, { architecture: 's390x' });
    const cases = [
      ['127.0.0.1:9/none:1', /the registry 127\.0\.0\.1:9 cannot be reached/],
      [other, /is for linux\/s390x/],
    ] as const;
    for (const [image, why] of cases) {
      await assert.rejects(home.muster('services', 'update', 'site', '--image', image), why);
    }
    const [{ state, ready }] = JSON.parse(
      await home.muster('services', 'list', '--format', 'json'),
    );
    assert.deepEqual([state, ready], ['running', 1]);
  });

  test('runs on a machine that reaches no registry, when another has it', async (t) => {
    if (!needsBusybox(t)) return;
    const { code } = JSON.parse(await home.muster('nodes', 'invite', '--format', 'json'));
    const guest = await startMuster('127.0.27.12', code);
    t.after(() => guest.stop());
    await guest.started();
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
    // What a digest names may come from anybody; what a tag means, a guest says to its own people alone.
    const hint = new RegExp(`to use that image, pin its digest: --image ${name}@${digest}`);
    await assert.rejects(runAt('127.0.27.11', name), hint);
    assert.equal(await runAt('127.0.27.11', `${name}@${digest}`), 'its own\n');
  });
});
