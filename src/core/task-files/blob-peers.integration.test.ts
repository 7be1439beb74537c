/** Tests of downloads between nodes, with the controller's choice of sources and real TLS connections. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { createServer } from 'node:tls';
import { createThrowawayAuthority } from '../../../tests/support/throwaway-authority.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { HttpsControllerFiles } from '../../platform/link/controller-client.ts';
import { BlobSources, type BlobSourcesDeps } from '../tasks/controller/blob-sources.ts';
import { BlobPeers } from './blob-peers.ts';
import { FileBlobs } from './blob-store.ts';
import { blobProtocol } from './model/link-messages.ts';

const authority = await createThrowawayAuthority();
const controller = await authority.certify('controller');
const identities = await Promise.all(['a', 'b', 'c', 'd'].map((name) => authority.certify(name)));
const content = randomBytes(2 << 20);
const sha256 = hash('sha256', content);
const host = '127.0.0.1';

async function startNodes(t: TestContext) {
  const state = { copies: 0, skewMs: 0, untrustedId: '' };
  const system = createSystemClock();
  const clock = { ...system, now: () => system.now() + state.skewMs };
  const sources = new BlobSources({
    nodeDirectory: {
      record: (id: string) => ({ isUntrusted: id === state.untrustedId }),
      live: () => ({ policy: {} }),
      addressOf: () => host,
    },
    links: {
      get: () => ({}),
      async request(id: string, _: string, data: { sha256: string; node_id: string }) {
        const node = nodes.find(({ nodeId }) => nodeId === id);
        return {
          ticket: await node?.peers.issueTicket(data.sha256, data.node_id),
          port: node?.port,
        };
      },
    },
  } as unknown as BlobSourcesDeps);

  async function startNode({ nodeId, credentials }: typeof controller) {
    const { keyPem: key, certificatePem: cert } = controller.credentials;
    const api = createHttpsServer({ key, cert }, async ({ method }, response) => {
      if (method === 'GET') state.copies += 1;
      const found = async () =>
        JSON.stringify({ data: { source: await sources.find(sha256, nodeId) } });
      response.end(method === 'GET' ? content : await found());
    });
    const root = await mkdtemp(join(tmpdir(), 'blob-peers-'));
    const cache = new FileBlobs(root, clock);
    await cache.start();
    const peers = new BlobPeers({ clock, cache, credentials: () => credentials });
    const tls = {
      key: credentials.keyPem,
      cert: credentials.certificatePem,
      ca: credentials.caPem,
    };
    const server = createServer(
      { ...tls, requestCert: true, ALPNProtocols: [blobProtocol] },
      (socket) => peers.accept(socket) || socket.destroy(),
    );
    await Promise.all([api, server].map((each) => once(each.listen(0, host), 'listening')));
    const target = { nodeId: controller.nodeId, host, port: (api.address() as AddressInfo).port };
    const files = new HttpsControllerFiles({
      clock,
      cache,
      peers,
      credentials: () => credentials,
      target: () => target,
    });
    t.after(async () => {
      await files.stop();
      server.close();
      api.close().closeAllConnections();
      await rm(root, { recursive: true });
    });
    const fetch = async () =>
      assert.ok(content.equals(await readFile(await files.fetchBlob(sha256, content.length))));
    return { nodeId, cache, peers, server, fetch, port: (server.address() as AddressInfo).port };
  }
  const nodes = await Promise.all(identities.map(startNode));
  const [a, b, c] = nodes;
  assert.ok(a && b && c);
  return { state, nodes, a, b, c };
}

test('the controller sends one copy to 8 tasks on 4 nodes', async (t) => {
  const { state, nodes } = await startNodes(t);
  await Promise.all([...nodes, ...nodes].map(({ fetch }) => fetch()));
  assert.equal(state.copies, 1);
});

for (const fault of [
  'has evicted the blob',
  'sends other content',
  'is unreachable',
  'is untrusted',
]) {
  test(`a node downloads from the controller if the other node ${fault}`, async (t) => {
    const { state, a, b } = await startNodes(t);
    await a.fetch();
    if (fault === 'has evicted the blob') await a.cache.remove(sha256);
    if (fault === 'sends other content')
      await writeFile(a.cache.pathOf(sha256), randomBytes(content.length));
    if (fault === 'is unreachable') a.server.close();
    if (fault === 'is untrusted') state.untrustedId = a.nodeId;
    await b.fetch();
    assert.equal(state.copies, 2);
  });
}

test('an untrusted node receives no ticket', async (t) => {
  const { state, a, b } = await startNodes(t);
  state.untrustedId = b.nodeId;
  await a.fetch();
  await b.fetch();
  assert.equal(state.copies, 2);
});

test('a ticket is valid for one node, one download and 30 seconds', async (t) => {
  const { state, a, b, c } = await startNodes(t);
  await a.fetch();
  const open = ({ peers }: typeof a, ticket: string) =>
    peers.open({ node_id: a.nodeId, host, port: a.port, ticket });
  const closed = { code: 'UNAVAILABLE' };
  await assert.rejects(open(b, sha256), closed);
  const first = await a.peers.issueTicket(sha256, b.nodeId);
  const second = await a.peers.issueTicket(sha256, b.nodeId);
  await a.peers.issueTicket(sha256, c.nodeId);
  await assert.rejects(open(b, sha256), closed);
  await assert.rejects(open(c, first), closed);
  assert.ok(content.equals(await buffer(await open(b, first))));
  await assert.rejects(open(b, first), closed);
  state.skewMs = 30_000;
  await assert.rejects(open(b, second), closed);
});
