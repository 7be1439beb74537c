/** Tests how a node downloads an input from a real controller while the input is being uploaded. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { after, type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { runCliToCompletion } from '../../../cli/testing.ts';
import { connect } from '../../../client/connect.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { HttpsControllerFiles } from '../../../platform/link/controller-client.ts';
import { FileBlobs } from '../../task-files/blob-store.ts';
import { blobOffersFeature } from '../../task-files/model/link-messages.ts';

const { cluster } = await startCluster();
const client = await connect({ socketPath: join(cluster.home, 'muster.sock') });
after(() => client.close());
const sizeBytes = 24 << 20;

async function startNode(
  t: TestContext,
  name: string,
  { isUntrusted = false, features = [blobOffersFeature] } = {},
) {
  const joined = await cluster.join(name, isUntrusted);
  const worker = new TestWorker(cluster, joined, { features, heartbeat_ms: 600_000 });
  const clock = createSystemClock();
  const root = await mkdtemp(join(cluster.home, 'cache-'));
  const cache = new FileBlobs(root, clock);
  await cache.start();
  const target = { nodeId: cluster.joined.nodeId, host: '127.0.0.1', port: cluster.apiServer.port };
  const credentials = () => joined.credentials;
  const files = new HttpsControllerFiles({ clock, cache, credentials, target: () => target });
  t.after(() => Promise.all([files.stop(), worker.http.close()]));
  const arriving = () => readdir(join(root, 'incoming'));
  const hasReceivedData = async () =>
    (await stat(join(root, 'incoming', (await arriving())[0] ?? 'none'))).size > 0;
  return { ...joined, worker, cache, files, arriving, hasReceivedData };
}

/** Sends the first half of a file, and waits for the node's offer. */
async function startUpload(name: string, worker: TestWorker) {
  const content = randomBytes(sizeBytes);
  const body = new PassThrough();
  const added = client.addBlob(sizeBytes, body, name);
  body.write(content.subarray(0, sizeBytes / 2));
  const { offer_id: id } = (await worker.next('blob_offer')).data;
  const finish = () => body.end(content.subarray(sizeBytes / 2)) && added;
  return { content, body, added, id, finish };
}

test('a node receives an input during its upload, and does not download it again', async (t) => {
  const { worker, files, hasReceivedData } = await startNode(t, 'rig');
  const { content, id, finish } = await startUpload('rig', worker);
  files.takeOffer(id, sizeBytes);
  await until('the node has a part of the file', hasReceivedData);
  await finish();
  const { sha256 } = (await worker.next('blob_offer_stored')).data;
  assert.equal(sha256, hash('sha256', content));
  files.nameOffer(id, sha256);
  await rm(join(cluster.home, 'blobs', sha256.slice(0, 2), sha256));
  assert.ok(content.equals(await readFile(await files.fetchBlob(sha256, sizeBytes))));
});

test('a node keeps nothing of an upload that fails', async (t) => {
  const { worker, files, cache, arriving, hasReceivedData } = await startNode(t, 'failed');
  const { body, added, id } = await startUpload('failed', worker);
  files.takeOffer(id, sizeBytes);
  await until('the node has a part of the file', hasReceivedData);
  body.destroy(new Error('the disk has failed'));
  await assert.rejects(added);
  await until('the download has ended', async () => (await arriving()).length === 0);
  assert.deepEqual(await cache.list(), []);
});

test('a second upload of the same size withdraws the offer', async (t) => {
  const { worker, files, cache, arriving, hasReceivedData } = await startNode(t, 'twin');
  const { content, id, finish } = await startUpload('twin', worker);
  files.takeOffer(id, sizeBytes);
  await until('the node has a part of the file', hasReceivedData);
  await client.addBlob(sizeBytes, Readable.from([content]), 'twin');
  await finish();
  await until('the download has ended', async () => (await arriving()).length === 0);
  assert.deepEqual(await cache.list(), []);
});

test('a node that stops reading does not delay the upload', async (t) => {
  const { worker } = await startNode(t, 'stalled');
  const { content, id, finish } = await startUpload('stalled', worker);
  const { body } = await worker.http.open('GET', `/internal/blob-offers/${id}`);
  assert.equal((await finish()).sha256, hash('sha256', content));
  body.destroy();
});

test('only the chosen node can take an offer, and it downloads the file later if it is too late', async (t) => {
  const { worker, files } = await startNode(t, 'late');
  const other = await startNode(t, 'other');
  const { content, id, finish } = await startUpload('late', worker);
  assert.equal((await other.worker.http.call('GET', `/internal/blob-offers/${id}`)).status, 404);
  const { sha256 } = await finish();
  files.takeOffer(id, sizeBytes);
  files.nameOffer(id, sha256);
  assert.ok(content.equals(await readFile(await files.fetchBlob(sha256, sizeBytes))));
});

test('an untrusted, a lent and an older node receive no offer', async (t) => {
  const nodes = {
    untrusted: await startNode(t, 'untrusted', { isUntrusted: true }),
    lent: await startNode(t, 'lent'),
    older: await startNode(t, 'older', { features: [] }),
    ordinary: await startNode(t, 'ordinary'),
  };
  await cluster.enrolment.markLent(nodes.lent.nodeId);
  const offered: string[] = [];
  for (const [name, { worker }] of Object.entries(nodes)) {
    void worker.next('blob_offer').then(() => offered.push(name));
    await client.addBlob(10, Readable.from([randomBytes(10)]), name);
  }
  assert.deepEqual(offered, ['ordinary']);
});

test('muster run names the node of its task', async (t) => {
  const { worker } = await startNode(t, 'chosen');
  const path = join(cluster.home, 'large');
  await writeFile(path, randomBytes(sizeBytes));
  const offers: number[] = [];
  void worker.next('blob_offer').then(({ data }) => offers.push(data.size_bytes));
  const command = ['run', '--detach', '--on', 'chosen', '--input', `${path}:in`, 'true'];
  const env = { XDG_CACHE_HOME: join(cluster.home, 'client-cache') };
  const { code, stderr } = await runCliToCompletion(command, { home: cluster.home, env });
  assert.deepEqual([code, offers], [0, [sizeBytes]], stderr);
});
