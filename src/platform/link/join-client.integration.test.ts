import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:https';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { test } from 'node:test';
import { testAuthority, testNode } from '../../cluster/pki/testing/certificates.ts';
import { HttpsJoinClient } from './controller-client.ts';

test('an answer that does not end is given up', async (t) => {
  const { authority } = await testAuthority();
  const { keyPem, certificate } = await testNode(authority);
  const server = createServer({ key: keyPem, cert: certificate.pem }, (_request, response) => {
    const more = () => {
      while (response.write('x'.repeat(65_536)));
    };
    response.on('drain', more);
    more();
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  // It listens on a port.
  const { port } = server.address() as AddressInfo;
  await assert.rejects(new HttpsJoinClient(`127.0.0.1:${port}`).fetchCa(), {
    code: 'UNAVAILABLE',
    details: 'its answer does not end',
  });
});

test('who says nothing is given up, and named', async (t) => {
  const server = createTcpServer(() => {}).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  // It listens on a port.
  const { port } = server.address() as AddressInfo;
  await assert.rejects(new HttpsJoinClient(`127.0.0.1:${port}`, 50).fetchCa(), {
    code: 'TIMEOUT',
    message: 'it did not answer within 0.05 s',
  });
});

test('where nobody listens is an address that cannot be reached', async () => {
  await assert.rejects(new HttpsJoinClient('127.0.0.1:1').fetchCa(), { code: 'UNAVAILABLE' });
});
