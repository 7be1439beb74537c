/** Runs `oidc-provider`, a certified OpenID Connect provider, with its development sign-in pages. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import Provider from 'oidc-provider';

/** The claims of each login. Any password is accepted. */
export type OidcAccounts = Record<string, Record<string, unknown>>;

export async function startOidcServer(host: string, redirectUri: string, accounts: OidcAccounts) {
  const server = createServer().listen(0, host);
  await once(server, 'listening');
  // A TCP server's address is an AddressInfo.
  const issuer = `http://${host}:${(server.address() as AddressInfo).port}`;
  const client = { client_id: 'muster', client_secret: 'a client secret' };
  const provider = new Provider(issuer, {
    clients: [{ ...client, redirect_uris: [redirectUri] }],
    claims: { profile: ['preferred_username', 'groups'], email: ['email', 'email_verified'] },
    cookies: { keys: ['a cookie key'] },
    findAccount: (_context, sub) => ({ accountId: sub, claims: () => ({ sub, ...accounts[sub] }) }),
  });
  const respond = provider.callback();
  server.on('request', (request, response) => void respond(request, response));
  const stop = () => {
    server.close();
    server.closeAllConnections();
  };
  return { issuer, ...client, stop };
}
