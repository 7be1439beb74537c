/** Tests of signing in with a host account through PAM. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { TestClient, type TestResponse } from '../../../platform/http/testing/client.ts';
import type { AuditView } from '../api/audit.ts';
import type { IdentityView } from '../api/sessions.ts';
import { PamAccounts } from '../pam/pam-accounts.ts';

const system = createSystemClock();
const silent: Log = { debug() {}, info() {}, warn() {}, error() {} };
const { username } = userInfo();
const directory = mkdtempSync(join(tmpdir(), 'muster-pam-'));

const module = join(directory, 'module.sh');
writeFileSync(module, '#!/bin/sh\n[ "$(cat)" = "the host password" ]\n', { mode: 0o755 });
const service = `auth required pam_exec.so quiet expose_authtok ${module}\naccount required pam_permit.so\n`;
writeFileSync(join(directory, 'test'), service);
const { cluster, client } = await startCluster({
  hostAccounts: {
    accounts: new PamAccounts({ service: 'test', serviceDirectory: directory }, system, silent),
    roles: { admin: [], submitter: [username], viewer: [] },
  },
});
const local = new TestClient(`${cluster.home}/muster.sock`);
after(() => {
  rmSync(directory, { recursive: true });
});

const signIn = (password: string, name = username) =>
  client.call('POST', '/api/v1/session', { json: { name, password } });
const cookieOf = ({ headers }: TestResponse) => String(headers['set-cookie']).split(';')[0] ?? '';
const audited = async () =>
  (await local.call('GET', '/api/v1/audit')).json.data as readonly AuditView[];

test('the first sign-in through PAM creates an ordinary user, who gets a login', async () => {
  const json = { user: username, password: 'the host password' };
  const { key } = (await client.call('POST', '/api/v1/login', { json })).json.data;
  const identity: IdentityView = (await client.call('GET', '/api/v1/session', { key })).json.data;
  assert.deepEqual([identity.actor, identity.role], [`user:${username}`, 'submitter']);
  assert.equal(cluster.modules.accounts.users.get(username).role, 'submitter');
});

test('a host account signs in through PAM and gets the configured role', async () => {
  const response = await signIn('the host password');
  assert.equal(response.status, 201, response.text);
  const cookie = cookieOf(response);
  const identity = (await client.call('GET', '/api/v1/session', { cookie })).json
    .data as IdentityView;
  const user = username;
  assert.deepEqual(
    [identity.actor, identity.user, identity.role],
    [`user:${user}`, user, 'submitter'],
  );
  const [line] = await audited();
  assert.deepEqual(
    [line?.actor, line?.action, line?.subject, line?.result],
    [`user:${user}`, 'session.begin', user, 'ok'],
  );
});

test('the creator of the cluster is linked to her Unix account', () => {
  assert.equal(cluster.modules.accounts.users.findByUnixAccount('owner')?.role, 'admin');
});

test('the password of a host account cannot be changed through the API', async () => {
  const headers = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };
  const cookie = cookieOf(await signIn('the host password'));
  const json = { password: 'another good password', current_password: 'the host password' };
  const path = `/api/v1/users/${username}/password`;
  const rejected = await client.call('POST', path, { json, cookie, headers });
  assert.equal(rejected.status, 409, rejected.text);
  assert.match(rejected.text, /passwd/);
});

test('failed sign-ins are audited without passwords or unknown names', async () => {
  const wrong = await signIn('a wrong password');
  const unknown = await signIn('the host password', 'mallory');
  assert.deepEqual([wrong.status, unknown.status], [401, 401]);
  assert.equal(wrong.json['message'], unknown.json['message']);
  const lines = JSON.stringify(await audited());
  assert.match(lines, new RegExp(`"subject":"${username}","source":"127.0.0.1","result":"denied"`));
  assert.match(lines, /PAM rejected the password/);
  assert.doesNotMatch(lines, /mallory|wrong password|host password/);
});

test('a host account cannot take over another user of the same name', async () => {
  const cookie = cookieOf(await signIn('the host password'));
  await local.call('DELETE', `/api/v1/users/${username}`);
  const json = { name: username, role: 'viewer', password: 'a password of the cluster' };
  assert.equal((await local.call('POST', '/api/v1/users', { json })).status, 201);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie })).status, 401);
  assert.equal((await signIn('the host password')).status, 401);
  const response = await signIn('a password of the cluster');
  assert.equal(response.status, 201, response.text);
  const withCookie = { cookie: cookieOf(response) };
  const identity = (await client.call('GET', '/api/v1/session', withCookie)).json
    .data as IdentityView;
  assert.deepEqual([identity.user, identity.role], [username, 'viewer']);
});

test('a linked user signs in with the Unix password, and keeps the role', async () => {
  const link = async (name: string, account: string | null) =>
    (
      await local.call('POST', `/api/v1/users/${name}/unix-account`, {
        json: { unix_account: account },
      })
    ).status;
  assert.match(JSON.stringify(await audited()), new RegExp(`run: muster users link ${username}`));
  assert.equal(await link(username, 'no-such-account'), 404);
  assert.equal(await link(username, username), 200);
  const [other = ''] = cluster.modules.accounts.users.byAge();
  assert.equal(await link(other, username), 409);

  const cookie = cookieOf(await signIn('the host password'));
  const session = () => client.call('GET', '/api/v1/session', { cookie });
  const identity: IdentityView = (await session()).json.data;
  assert.equal(identity.role, 'viewer');
  assert.equal((await signIn('a password of the cluster')).status, 201);

  assert.equal(await link(username, null), 200);
  assert.equal((await session()).status, 401);
  assert.equal((await signIn('the host password')).status, 401);
});

test('a login with the name of a Unix account belongs to its linked user', async () => {
  const password = 'a password of the cluster';
  await local.call('POST', '/api/v1/users', { json: { name: 'lena', role: 'viewer', password } });
  await local.call('POST', '/api/v1/users/lena/unix-account', { json: { unix_account: 'daemon' } });
  const json = { user: 'daemon', password: 'the host password' };
  const login = await client.call('POST', '/api/v1/login', { json });
  assert.match(login.text, /"user":"lena"/);
});

test('unlinking names the logins that stay valid', async () => {
  const json = { unix_account: null };
  const unlinked = await local.call('POST', '/api/v1/users/lena/unix-account', { json });
  assert.match(unlinked.text, /"remaining_keys":\["lena[^,]*"\]/);
});

test('failed sign-ins of host accounts are throttled too', async () => {
  for (let i = 0; i < 6; i++) await signIn('a wrong password');
  const throttled = await signIn('the host password');
  assert.equal(throttled.status, 429, throttled.text);
});
