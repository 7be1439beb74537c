/** Signs in to the console as a browser does, through a real OpenID Connect provider and through real PAM. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { startOidcServer } from '../../../tests/support/oidc-server.ts';
import { createOidcProvider } from '../../cluster/accounts/oidc-provider.ts';
import { PamAccounts } from '../../cluster/accounts/pam/pam-accounts.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { TestResponse } from '../../platform/http/testing/client.ts';

const host = 'muster.example';
const oidc = await startOidcServer('127.0.0.1', `https://${host}/signin/oidc/callback`, {
  member: { preferred_username: 'alice', groups: ['lab'] },
  outsider: { preferred_username: 'mallory' },
});
after(oidc.stop);

const { username } = userInfo();
const directory = mkdtempSync(join(tmpdir(), 'muster-pam-'));
after(() => rmSync(directory, { recursive: true }));
const module = join(directory, 'module.sh');
writeFileSync(module, '#!/bin/sh\n[ "$(cat)" = "the host password" ]\n', { mode: 0o755 });
writeFileSync(
  join(directory, 'test'),
  `auth required pam_exec.so quiet expose_authtok ${module}\naccount required pam_permit.so\n`,
);
const silent = { debug() {}, info() {}, warn() {}, error() {} };
const pam = { service: 'test', serviceDirectory: directory };

const { client } = await startCluster({
  hostAccounts: {
    accounts: new PamAccounts(pam, createSystemClock(), silent),
    roles: { admin: [], submitter: [], viewer: [username] },
  },
  oidcProvider: createOidcProvider({
    issuer: oidc.issuer,
    clientId: oidc.client_id,
    clientSecret: oidc.client_secret,
    scopes: ['openid', 'profile'],
    roles: {
      members: { admin: [], submitter: ['@lab'], viewer: [], guest: [] },
      groupsClaim: 'groups',
    },
  }),
});

const cookiesOf = (lines: readonly (string | undefined)[]) =>
  lines.flatMap((line) => line?.split(';')[0] ?? []).join('; ');
const cookieOf = ({ headers }: TestResponse) => cookiesOf([headers['set-cookie']].flat());

/** Returns the page that a sign-in leads to, and the user and role that the console gets there. */
async function resultOf(response: TestResponse) {
  const session = await client.call('GET', '/api/v1/session', { cookie: cookieOf(response) });
  const { user, role } = Object(session.json.data);
  return { page: response.headers['location'], user, role };
}
const signedOut = { page: undefined, user: undefined, role: undefined };

/** Follows the provider's redirects, and submits its forms for the login and the consent. */
async function signInWithProvider(login: string): Promise<TestResponse> {
  const started = await client.call('GET', '/signin/oidc?next=/tasks', { headers: { host } });
  const cookies = new Map<string | undefined, string>();
  const prompts = ['login', 'consent'];
  let url = new URL(String(started.headers['location']));
  while (url.origin === oidc.issuer) {
    const prompt = url.pathname.startsWith('/interaction/') ? prompts.shift() : undefined;
    const response = await fetch(url, {
      redirect: 'manual',
      headers: { cookie: cookiesOf([...cookies.values()]) },
      ...(prompt && { method: 'POST', body: new URLSearchParams({ prompt, login }) }),
    });
    for (const line of response.headers.getSetCookie()) cookies.set(line.split('=')[0], line);
    url = new URL(response.headers.get('location') ?? assert.fail(await response.text()), url);
  }
  const browser = { cookie: cookieOf(started), headers: { host } };
  return await client.call('GET', url.pathname + url.search, browser);
}

const signInWithPassword = (password: string) =>
  client.call('POST', '/signin', {
    body: new URLSearchParams({ name: username, password, next: '/nodes' }).toString(),
    headers: { 'content-type': 'application/x-www-form-urlencoded' },
  });

test('single sign-on opens the requested page with the role of the user’s group', async () => {
  assert.match((await client.call('GET', '/signin?next=/tasks')).text, /href="\/signin\/oidc\?/);
  assert.deepEqual(await resultOf(await signInWithProvider('member')), {
    page: '/tasks',
    user: 'alice',
    role: 'submitter',
  });
  const refused = await signInWithProvider('outsider');
  assert.equal(refused.status, 403, refused.text);
  assert.deepEqual(await resultOf(refused), signedOut);
});

test('the sign-in form accepts the password of a host account, and no other', async () => {
  assert.deepEqual(await resultOf(await signInWithPassword('the host password')), {
    page: '/nodes',
    user: username,
    role: 'viewer',
  });
  const refused = await signInWithPassword('another password');
  assert.match(refused.text, /role="alert"/);
  assert.deepEqual(await resultOf(refused), signedOut);
});
