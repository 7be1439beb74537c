/** Tests real TLS handshakes between nodes with certificates from the cluster CA. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import test from 'node:test';
import { type ConnectionOptions, connect, createServer, type TLSSocket } from 'node:tls';
import {
  checkNodeIdentity,
  RevocationList,
  readPeerCertificate,
} from '../../../../domain/cluster/certificates.ts';
import { tlsError } from '../../../../lib/tls-errors.ts';
import { type TestNode, testAuthority, testNode } from '../testing/certificates.ts';

const hourMs = 3_600_000;

/**
 * Connects to a server that requests a client certificate, and returns the result on both sides.
 */
async function handshake(
  server: TestNode,
  caPem: string,
  client: ConnectionOptions,
): Promise<{ clientError: unknown; authorized: boolean; seen: unknown; problem: unknown }> {
  const { keyPem: key, certificate } = server;
  const options = { key, cert: certificate.pem, ca: caPem, requestCert: true };
  const listener = createServer({ ...options, rejectUnauthorized: false });
  listener.listen(0, '127.0.0.1');
  await once(listener, 'listening');
  // A server that listens on an IP address has an AddressInfo.
  const { port } = listener.address() as AddressInfo;
  const accepted = once(listener, 'secureConnection').then(([socket]: TLSSocket[]) => socket);
  const socket = connect({ host: '127.0.0.1', port, ca: caPem, ...client });
  let clientError: unknown = null;
  await once(socket, 'secureConnect').catch((error: unknown) => (clientError = error));
  const peer = await Promise.race([accepted, once(listener, 'tlsClientError').then(() => null)]);
  const result = {
    clientError,
    authorized: peer?.authorized ?? false,
    seen: readPeerCertificate(peer?.getPeerCertificate()),
    problem: peer?.authorizationError,
  };
  socket.destroy();
  peer?.destroy();
  listener.close();
  await once(listener, 'close');
  return result;
}

function identityOf(node: TestNode): ConnectionOptions {
  return { key: node.keyPem, cert: node.certificate.pem };
}

test('two nodes authenticate each other by id, regardless of address', async () => {
  const { authority } = await testAuthority();
  const server = await testNode(authority);
  const client = await testNode(authority);
  const result = await handshake(server, authority.certificatePem, {
    ...identityOf(client),
    checkServerIdentity: checkNodeIdentity(server.nodeId),
  });
  assert.equal(result.clientError, null);
  assert.equal(result.authorized, true);
  const { nodeId, certificate } = client;
  assert.deepEqual(result.seen, {
    ok: true,
    value: { nodeId, serial: certificate.serial },
  });
});

test('a client that trusts the CA accepts a node at its address and by its name', async () => {
  const { authority } = await testAuthority();
  const server = await testNode(authority, ['127.0.0.1']);
  for (const servername of ['nas.muster.internal', 'localhost', undefined]) {
    const options = servername === undefined ? {} : { servername };
    const result = await handshake(server, authority.certificatePem, options);
    assert.equal(result.clientError, null, servername);
  }
  const { clientError } = await handshake(server, authority.certificatePem, {
    servername: 'other.muster.internal',
  });
  assert.match(tlsError(clientError)?.message ?? '', /does not match this address/);
});

test('a different node at the expected address is rejected by its id', async () => {
  const { authority } = await testAuthority();
  const server = await testNode(authority);
  const expected = await testNode(authority);
  const { clientError } = await handshake(server, authority.certificatePem, {
    checkServerIdentity: checkNodeIdentity(expected.nodeId),
  });
  assert.match(tlsError(clientError)?.message ?? '', /unexpected node at/);
});

test('a node of another cluster is rejected in both directions', async () => {
  const home = await testAuthority();
  const foreign = await testAuthority();
  const server = await testNode(home.authority);
  const foreignNode = await testNode(foreign.authority);
  const trusting = { ...identityOf(foreignNode), checkServerIdentity: () => undefined };
  const result = await handshake(server, home.authority.certificatePem, trusting);
  assert.equal(result.authorized, false);
  const other = await handshake(server, foreign.authority.certificatePem, {});
  assert.match(tlsError(other.clientError)?.message ?? '', /does not belong to this cluster/);
});

test('a removed node passes TLS verification but is on the revocation list', async () => {
  const { authority } = await testAuthority();
  const server = await testNode(authority);
  const removed = await testNode(authority);
  const list = new RevocationList();
  const { serial, notAfter } = removed.certificate;
  list.add({ nodeId: removed.nodeId, serial, revokedAt: 0, notAfter });
  const trusting = { ...identityOf(removed), checkServerIdentity: () => undefined };
  const { seen, authorized } = await handshake(server, authority.certificatePem, trusting);
  assert.equal(authorized, true);
  assert.deepEqual(seen, {
    ok: true,
    value: { nodeId: removed.nodeId, serial },
  });
  assert.equal(list.isRevoked({ nodeId: removed.nodeId, serial }), true);
});

test('a clock less than an hour behind is tolerated, and larger offsets give a clear error', async () => {
  const cases: [number, string | null][] = [
    [hourMs - 60_000, null],
    [hourMs + 60_000, 'not valid yet'],
    [-91 * 24 * hourMs, 'expired'],
  ];
  for (const [clockAheadMs, message] of cases) {
    const { authority } = await testAuthority(clockAheadMs);
    const node = await testNode(authority);
    const options = { ...identityOf(node), checkServerIdentity: checkNodeIdentity(node.nodeId) };
    const { clientError } = await handshake(node, authority.certificatePem, options);
    if (message === null) assert.equal(clientError, null);
    else assert.match(tlsError(clientError)?.message ?? '', new RegExp(message));
    // The server's verdict on the client certificate, which servers read from `authorizationError`.
    const trusting = { ...options, rejectUnauthorized: false };
    const { problem } = await handshake(node, authority.certificatePem, trusting);
    if (message !== null) assert.match(tlsError(problem)?.message ?? '', new RegExp(message));
  }
});

test('peers that trust only the old or only the new CA accept a cross-signed certificate', async () => {
  const before = await testAuthority();
  const now = await testAuthority();
  const link = await before.authority.crossSign(now.authority.certificatePem);
  const withLink = (node: TestNode): TestNode => {
    const pem = `${node.certificate.pem}\n${link}`;
    return { ...node, certificate: { ...node.certificate, pem } };
  };
  const server = withLink(await testNode(now.authority));
  const client = withLink(await testNode(now.authority));
  const checkServerIdentity = checkNodeIdentity(server.nodeId);
  const oldPem = before.authority.certificatePem;
  const newPem = now.authority.certificatePem;
  for (const servers of [oldPem, newPem, `${newPem}\n${oldPem}`]) {
    for (const ca of [oldPem, newPem]) {
      const options = { ...identityOf(client), ca, checkServerIdentity };
      const { clientError, authorized } = await handshake(server, servers, options);
      assert.deepEqual([clientError, authorized], [null, true]);
    }
  }
});
