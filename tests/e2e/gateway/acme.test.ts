/** Tests `--domain` and `gateway.domain` on a real node, with HTTP-01 challenges from Pebble on port 80. */
import assert from 'node:assert/strict';
import { get } from 'node:https';
import { after, test } from 'node:test';
import { startPebble } from '../../../src/apps/gateway/testing/pebble.ts';
import { startMuster } from '../../browser/muster-home.ts';
import { until } from '../../support/until.ts';

const host = '127.0.6.21';
const pebble = await startPebble(host, { host, port: 80 });
after(() => pebble.stop());
const node = await startMuster(host, undefined, {
  MUSTER_ACME_DIRECTORY: pebble.directoryUrl,
  MUSTER_ACME_CA_FILE: pebble.caFile,
  MUSTER_CONSOLE_URL: 'https://admin.example.net:7443',
  MUSTER_GATEWAY_DOMAIN: 'home.example.org',
});
after(() => node.stop());

const server = ['--port', 'http', '--', 'python3', '-m', 'http.server', '$PORT'];
const show = async (name: string): Promise<{ url: string; reason: unknown; version: number }> =>
  JSON.parse(await node.muster('services', 'show', name, '--format', 'json'));

/** Requests a URL as a client that trusts only the ACME root. */
async function statusOf(url: string): Promise<number> {
  const { hostname, port, host: authority } = new URL(url);
  const target = { host, port: Number(port || 443), servername: hostname, agent: false };
  const request = get({ ...target, ca: pebble.rootPem, headers: { host: authority } });
  return await new Promise((resolve, reject) => {
    request
      .on('response', (response) => resolve(response.resume().statusCode ?? 0))
      .on('error', reject);
  });
}

test('a service gets trusted certificates for its domain and for the base domain', async () => {
  await node.muster('deploy', 'photos', '--domain', 'Album.example.net', ...server);
  const { url } = await show('photos');
  assert.match(url, /^https:\/\/album\.example\.net(:\d+)?$/);
  const underBase = url.replace('album.example.net', 'photos.home.example.org');
  for (const each of [url, underBase])
    await until(`${each} has a trusted certificate`, async () => (await statusOf(each)) === 200);
  assert.equal((await show('photos')).reason, null);
});

test('a domain belongs to one service, and must be a public name', async () => {
  const deploy = (domain: string) => node.muster('deploy', 'other', '--domain', domain, ...server);
  await assert.rejects(deploy('album.example.net'), /photos already uses the domain/);
  for (const domain of ['nas.local', 'a.localhost', '10.0.0.1', '*.example.org', 'https://a.org'])
    await assert.rejects(deploy(domain), /is not a public host name/);
  await node.muster('services', 'update', 'photos', '--no-domain');
  const { url, version } = await show('photos');
  assert.match(url, /^https:\/\/photos\.home\.example\.org/);
  assert.equal(version, 1, 'changing the domain restarted the service');
});

test("a service gets neither a released domain's certificate nor the console's host name", async () => {
  await node.muster('deploy', 'album', ...server);
  const { url } = await show('album');
  await until('album is served', async () => (await statusOf(url)) === 200);
  await assert.rejects(statusOf(url.replace('home.example.org', 'example.net')));
  await assert.rejects(node.muster('deploy', 'admin', ...server), /console has the host name/);
  await assert.rejects(
    node.muster('services', 'update', 'album', '--domain', 'admin.example.net'),
    /the console already uses the domain/,
  );
});
