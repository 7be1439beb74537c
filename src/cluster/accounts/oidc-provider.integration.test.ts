/** Tests how the relying party authenticates itself. tests/browser/sign-in.test.ts uses a real provider. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { createOidcProvider } from './oidc-provider.ts';

/** Returns the Basic credentials that a provider receives, before any percent-decoding. */
async function sentCredentials(t: TestContext, clientId: string, clientSecret: string) {
  let received = '';
  const server = createServer((request, response) => {
    received = atob(request.headers.authorization?.replace('Basic ', '') ?? '');
    response.writeHead(request.method === 'GET' ? 200 : 400, {
      'content-type': 'application/json',
    });
    response.end(JSON.stringify({ issuer, token_endpoint: `${issuer}/token` }));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  // A TCP server's address is an AddressInfo.
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const roles = { members: { admin: [], submitter: [], viewer: [], guest: [] }, groupsClaim: '' };
  const provider = createOidcProvider({ issuer, clientId, clientSecret, scopes: [], roles });
  const checks = { state: 's', nonce: 'n', verifier: 'v' };
  await assert.rejects(provider.finish(new URL('https://nas/callback?code=c&state=s'), checks));
  return received;
}

// Google compares them without decoding; see issue 165 of panva/oauth4webapi.
test('Google’s client id and secret are sent unchanged', async (t) => {
  const [id, secret] = ['1234-abc.apps.googleusercontent.com', 'GOCSPX-not_a-real-one'] as const;
  assert.equal(await sentCredentials(t, id, secret), `${id}:${secret}`);
});

test('other characters are encoded as RFC 6749 requires', async (t) => {
  assert.equal(await sentCredentials(t, 'a:b', 'c+d%é'), 'a%3Ab:c%2Bd%25%C3%A9');
});
