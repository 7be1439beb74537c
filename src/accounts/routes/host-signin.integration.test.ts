import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import type { Log } from '../../lib/ports/log.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { type TestAnswer, TestClient } from '../../platform/http/testing/client.ts';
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
    roles: { admin: [], operator: [username], viewer: [] },
  },
});
const local = new TestClient(`${cluster.home}/muster.sock`);
after(() => {
  rmSync(directory, { recursive: true });
});

const signIn = (password: string, name = username) =>
  client.call('POST', '/api/v1/session', { json: { name, password } });
const cookieOf = ({ headers }: TestAnswer) => String(headers['set-cookie']).split(';')[0] ?? '';
const audited = async () =>
  (await local.call('GET', '/api/v1/audit')).json.data as readonly AuditView[];

test('an account of the machine signs in by PAM, with the role of the settings', async () => {
  const answer = await signIn('the host password');
  assert.equal(answer.status, 201, answer.text);
  const cookie = cookieOf(answer);
  const who = (await client.call('GET', '/api/v1/session', { cookie })).json.data as IdentityView;
  const user = `${username}@first`;
  assert.deepEqual([who.actor, who.user, who.role], [`user:${user}`, user, 'operator']);
  const [line] = await audited();
  assert.deepEqual(
    [line?.actor, line?.action, line?.subject, line?.result],
    [`user:${user}`, 'session.begin', user, 'ok'],
  );
});

test('who signed in with an account of the machine changes its password there', async () => {
  const headers = { origin: `https://127.0.0.1:${cluster.door.port}` };
  const cookie = cookieOf(await signIn('the host password'));
  const json = { password: 'another good password', current_password: 'the host password' };
  const path = `/api/v1/users/${username}@first/password`;
  const refused = await client.call('POST', path, { json, cookie, headers });
  assert.equal(refused.status, 409, refused.text);
  assert.match(refused.text, /passwd/);
});

test('refusals are audited with the account, without what was typed', async () => {
  const wrong = await signIn('a wrong password');
  const unknown = await signIn('the host password', 'mallory');
  assert.deepEqual([wrong.status, unknown.status], [401, 401]);
  assert.equal(wrong.json['message'], unknown.json['message']);
  const lines = JSON.stringify(await audited());
  assert.match(
    lines,
    new RegExp(`"subject":"${username}@first","source":"127.0.0.1","result":"denied"`),
  );
  assert.doesNotMatch(lines, /mallory|wrong password|host password/);
});

test('a user of the cluster with the same name has its own password only, and ends the other’s sessions', async () => {
  const cookie = cookieOf(await signIn('the host password'));
  const json = { name: username, role: 'viewer', password: 'a password of the cluster' };
  assert.equal((await local.call('POST', '/api/v1/users', { json })).status, 201);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie })).status, 401);
  assert.equal((await signIn('the host password')).status, 401);
  const answer = await signIn('a password of the cluster');
  assert.equal(answer.status, 201, answer.text);
  const own = { cookie: cookieOf(answer) };
  const who = (await client.call('GET', '/api/v1/session', own)).json.data as IdentityView;
  assert.deepEqual([who.user, who.role], [username, 'viewer']);
});

test('failed sign-ins of the machine’s accounts are slowed down like all others', async () => {
  for (let i = 0; i < 6; i++) await signIn('a wrong password');
  const slowed = await signIn('the host password');
  assert.equal(slowed.status, 429, slowed.text);
});
