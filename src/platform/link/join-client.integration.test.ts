/** Tests how the join client handles servers that misbehave or are unreachable. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:https';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { test } from 'node:test';
import { testAuthority, testNode } from '../../cluster/membership/pki/testing/certificates.ts';
import { HttpsJoinClient } from './controller-client.ts';

test('an endless response is rejected', async (t) => {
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
  // The address of a listening TCP server is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  await assert.rejects(new HttpsJoinClient(`127.0.0.1:${port}`).fetchCa(), {
    code: 'UNAVAILABLE',
    details: 'the response is too large',
  });
});

test('a server that never responds causes a timeout error', async (t) => {
  const server = createTcpServer(() => {}).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  // The address of a listening TCP server is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  await assert.rejects(new HttpsJoinClient(`127.0.0.1:${port}`, 50).fetchCa(), {
    code: 'TIMEOUT',
    message: 'the controller did not respond within 0.05 s',
  });
});

test('a closed port causes UNAVAILABLE', async () => {
  await assert.rejects(new HttpsJoinClient('127.0.0.1:1').fetchCa(), { code: 'UNAVAILABLE' });
});
