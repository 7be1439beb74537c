/** Runs `oidc-provider`, a certified OpenID Connect provider, with its development sign-in pages. */
import { once } from 'node:events';
import Provider from 'oidc-provider';

/** The claims of each login. Any password is accepted. */
export type OidcAccounts = Record<string, Record<string, unknown>>;

export async function startOidcServer(host: string, redirectUri: string, accounts: OidcAccounts) {
  const issuer = `http://${host}:9400`;
  const client = { client_id: 'muster', client_secret: 'a client secret' };
  const provider = new Provider(issuer, {
    clients: [{ ...client, redirect_uris: [redirectUri] }],
    claims: { profile: ['preferred_username', 'groups'], email: ['email', 'email_verified'] },
    cookies: { keys: ['a cookie key'] },
    findAccount: (_context, sub) => ({ accountId: sub, claims: () => ({ sub, ...accounts[sub] }) }),
  });
  const server = provider.listen(9400, host);
  await once(server, 'listening');
  const stop = () => {
    server.close();
    server.closeAllConnections();
  };
  return { issuer, ...client, stop };
}
