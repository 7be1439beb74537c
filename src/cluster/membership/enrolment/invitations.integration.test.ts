/** Tests of the invitations of machines and users, through the HTTP API. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { afterEach, beforeEach, test } from 'node:test';
import { redeemInvitation } from '../../../client/connect.ts';
import { type TestCluster, testCluster } from '../../../daemon/testing/cluster.ts';
import { decodeJoinCode } from '../../../domain/cluster/join-code-text.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';
import { HttpsJoinClient } from '../../../platform/link/controller-client.ts';
import type { JoinCodeView } from './api.ts';
import { joinByCode } from './node.ts';
import { testApplicant } from './testing.ts';

let cluster: TestCluster;
let client: TestClient;
let owner: string;
const download = 'join/executables/linux-arm64';
const unauthenticated = { code: 'UNAUTHENTICATED' };

// Failed attempts are throttled, so each test has its own cluster.
beforeEach(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
  owner = await cluster.login('owner');
});
afterEach(async () => {
  await client.close();
  await cluster.stop();
});

async function call(status: number, route: string, key?: string, json?: object) {
  const [method = '', path] = route.split(' ');
  const response = await client.call(method, `/api/v1/${path}`, {
    ...(key && { key }),
    ...(json && { json }),
  });
  assert.equal(response.status, status, `${route}: ${response.text}`);
  return response;
}

const inviteNode = async (json: object = {}): Promise<JoinCodeView> =>
  (await call(201, 'POST join/codes', owner, json)).json.data;
const inviteUser = async (name: string, key = owner): Promise<JoinCodeView> =>
  (await call(201, 'POST user-invitations', key, { name })).json.data;

function decoded(text: string) {
  const code = decodeJoinCode(text);
  assert.ok(code.ok);
  return code.value;
}

const join = ({ code }: JoinCodeView) =>
  joinByCode(testApplicant('laptop'), decoded(code), new HttpsJoinClient(cluster.controller.https));
const signIn = async ({ code }: JoinCodeView) =>
  (await redeemInvitation(decoded(code), 'laptop')).login;
const minutesOf = (it: JoinCodeView) =>
  (Date.parse(it.expires_at) - Date.parse(it.created_at)) / 60_000;

test('an invited machine gets the executable, and terms that only the token verifies', async () => {
  const { id, code, install_command: line } = await inviteNode({ name: 'spare', lent: true });
  const token = /^MUSTER_JOIN=(\w+)/.exec(line)?.[1] ?? '';
  const file = (await call(200, `GET ${download}/file?invitation=${id}`)).text;
  const [proof, ...words] = (await call(200, `GET ${download}?invitation=${id}`)).text
    .trim()
    .split(' ');
  assert.equal(proof, hash('sha256', hash('sha256', token) + hash('sha256', words.join(' '))));
  assert.deepEqual(words.slice(0, 4), ['ready', hash('sha256', file), 'lent', '-']);
  assert.deepEqual(decoded(`${words[4]}.${token}`), decoded(code));
  assert.notDeepEqual(decoded(words[4] ?? ''), decoded(code));
  await call(200, `DELETE join/codes/${id}`, owner);
  for (const path of [download, `${download}/file`])
    await call(401, `GET ${path}?invitation=${id}`);
});

test('downloads without a valid invitation or platform are rejected', async () => {
  await call(401, `GET ${download}?invitation=0123456789`);
  await call(400, `GET ${download}`);
  await call(400, 'GET join/executables/..%2f..%2fetc?invitation=0123456789');
});

test('an invitation lasts ten minutes, or three days for a submitter or a lent machine', async () => {
  const all = [
    inviteNode(),
    inviteUser('owner'),
    inviteNode({ name: 'spare', lent: true }),
    inviteUser('ben'),
  ];
  assert.deepEqual((await Promise.all(all)).map(minutesOf), [10, 10, 4320, 4320]);
});

test('an invitation fixes the name and the address, and signs no user in by default', async () => {
  const invitation = await inviteNode({ name: 'pc', lent: true });
  assert.equal((await join(invitation)).node.name, 'pc');
  await assert.rejects(signIn(invitation), /signs no user in/);
  await call(409, 'POST join/codes', owner, { name: 'pc' });
  await call(400, 'POST join/codes', owner, { lent: true });
  await call(400, 'POST join/codes', owner, { name: 'spare', lent: true, login: true });
  await call(400, 'POST join/codes', await cluster.key('admin'), { login: true });
  await call(400, 'POST join/codes', owner, { address: '$(id)' });
  assert.match((await inviteNode({ address: 'vpn:99' })).install_command, /https:\/\/vpn:99\/i /);
});

test('an invitation works once, and uninvite revokes the node and the login that it created', async () => {
  const invitation = await inviteNode({ login: true });
  await assert.rejects(signIn(invitation), /has not joined/);
  const { node } = await join(invitation);
  const { user, key } = await signIn(invitation);
  assert.equal(user, 'owner');
  const device = await signIn(await inviteUser('owner', key));
  for (const use of [join, signIn])
    await assert.rejects(use(invitation), { details: /first used from 127\./ });
  const listed: readonly JoinCodeView[] = (await call(200, 'GET join/codes', owner)).json.data;
  assert.equal(listed.find(({ id }) => id === invitation.id)?.node, node.name);
  await call(409, `DELETE join/codes/${invitation.id}`, owner);
  await call(200, 'GET session', key);
  await call(200, `DELETE join/codes/${invitation.id}?undo=true`, owner);
  for (const revoked of [key, device.key]) await call(401, 'GET session', revoked);
  assert.ok(!(await call(200, 'GET nodes', owner)).text.includes(node.id));
});

test('the invitation of a user admits no machine, and yields one login for the right secret', async () => {
  const invitation = await inviteUser('ben');
  await assert.rejects(join(invitation), /admits no machine/);
  const guess = { ...decoded(invitation.code), secret: new Uint8Array(12) };
  await assert.rejects(redeemInvitation(guess, 'laptop'), unauthenticated);
  const results = await Promise.allSettled([signIn(invitation), signIn(invitation)]);
  const logins = results.flatMap((it) => (it.status === 'fulfilled' ? [it.value.role] : []));
  assert.deepEqual(logins, ['submitter']);
  await call(200, `DELETE user-invitations/${invitation.id}?undo=true`, owner);
  assert.doesNotMatch((await call(200, 'GET users', owner)).text, /"ben"/);
});

test('users invite only their own devices, which end with the login that invited them', async () => {
  const { key } = await signIn(await inviteUser('ben'));
  for (const name of ['owner', 'eve']) await call(403, 'POST user-invitations', key, { name });
  await call(409, 'POST user-invitations', key, { name: 'ben', role: 'admin' });
  await call(404, `DELETE user-invitations/${(await inviteUser('owner')).id}`, key);
  const stolen = await inviteUser('ben', key);
  const thief = await signIn(stolen);
  const second = await signIn(await inviteUser('ben', thief.key));
  const spare = await inviteUser('ben', thief.key);
  await call(200, `DELETE user-invitations/${stolen.id}?undo=true`, key);
  for (const login of [thief, second]) await call(401, 'GET session', login.key);
  await assert.rejects(signIn(spare), unauthenticated);
});

test('an invitation does not sign in a later user of the same name', async () => {
  const earlier = await inviteUser('ben');
  await call(200, 'DELETE users/ben', owner);
  await inviteUser('ben');
  await assert.rejects(signIn(earlier), /was removed/);
});

test('an invitation does not sign in a user who has since been promoted', async () => {
  const spare = await inviteUser('ben');
  await call(200, 'POST users/ben/role', owner, { role: 'admin' });
  await assert.rejects(signIn(spare), /higher role/);
});

test('removing a node revokes a login that was redeemed on it, and lists an earlier one', async () => {
  const redeem = async (node?: Parameters<typeof redeemInvitation>[2]) =>
    (await redeemInvitation(decoded((await inviteUser('zoe')).code), 'stolen', node)).login.key;
  await redeem();
  const { nodeId } = await cluster.join('stolen');
  const key = await redeem({ node_id: nodeId, ca_pem: cluster.caPem });
  const { data } = (await call(200, 'GET nodes/stolen', owner)).json;
  assert.deepEqual(
    [data['other_logins'], data['dependent_keys']],
    [['zoe@stolen'], ['zoe@stolen-2']],
  );
  await call(200, 'DELETE nodes/stolen', owner);
  await call(401, 'GET session', key);
});

const password = 'a long password';
const tokenOf = (it: JoinCodeView) => /^MUSTER_JOIN=(\w+)/.exec(it.install_command)?.[1] ?? '';

/** Submits the form behind the link, and returns the HTTP status. */
async function accept(invitation: JoinCodeView, fields = {}, headers = {}) {
  const form = { token: tokenOf(invitation), password, repeated: password, ...fields };
  const { status } = await client.call('POST', '/invitation', {
    headers: { 'content-type': 'application/x-www-form-urlencoded', ...headers },
    body: new URLSearchParams(form).toString(),
  });
  return status;
}

test('a link sets a first password once, and survives previews and mistakes', async () => {
  const invitation = await inviteUser('ben');
  const { pathname, search } = new URL(invitation.link ?? '');
  assert.match((await client.call('GET', pathname + search)).text, /submitter[^]*value="ben"/);
  assert.equal(await accept(invitation, { token: invitation.id + '0'.repeat(24) }), 401);
  assert.equal(await accept(invitation, { repeated: 'another password' }), 400);
  assert.equal(await accept(invitation, { password: 'short', repeated: 'short' }), 400);
  assert.equal(await accept(invitation, {}, { origin: 'https://evil.example' }), 403);
  const statuses = await Promise.all([accept(invitation), accept(invitation)]);
  assert.deepEqual([...statuses, await accept(invitation)], [303, 303, 303], 'a double click');
  const { text } = await client.call('GET', pathname + search);
  assert.match(text, /first used from \S+ on \d+ \w+ \d{4} at \d\d:\d\d UTC/);
  const other = 'the password of a thief';
  assert.equal(await accept(invitation, { password: other, repeated: other }), 401);
  await assert.rejects(signIn(invitation), unauthenticated);
  await call(201, 'POST session', undefined, { name: 'ben', password });
});

test('the audit log has one entry for an invitation, and names the key of each login', async () => {
  await inviteUser('ben');
  const create = () => call(201, 'POST logins', owner, { user: 'ben', device: 'laptop' });
  await create();
  const { name } = (await create()).json.data;
  assert.equal(name, 'ben@laptop-2');
  const entries: readonly Record<string, string>[] = (await call(200, 'GET audit', owner)).json
    .data;
  assert.deepEqual(
    entries
      .filter((it) => it['subject'] === 'ben')
      .map((it) => `${it['action']} ${it['details'] ?? ''}`.trim())
      .toSorted(),
    ['login.create ben@laptop', 'login.create ben@laptop-2', 'user.create', 'user.invite'],
  );
});

test('a link replaces no password, and none exists for a machine or one’s own device', async () => {
  const { key } = await signIn(await inviteUser('ben'));
  const machine = await inviteNode({ login: true });
  await join(machine);
  for (const invitation of [machine, await inviteUser('ben', key)])
    assert.deepEqual([invitation.link, await accept(invitation)], [null, 401]);
  const spare = await inviteUser('ben');
  assert.equal(await accept(await inviteUser('ben')), 303);
  assert.deepEqual([(await inviteUser('ben')).link, await accept(spare)], [null, 401]);
});

test('revoking the used link of an existing user revokes the password and what it created', async () => {
  await inviteUser('ben');
  const stolen = await inviteUser('ben');
  await accept(stolen);
  const credentials = { user: 'ben', password };
  const { key } = (await call(201, 'POST login', undefined, credentials)).json.data;
  await call(200, `DELETE user-invitations/${stolen.id}?undo=true`, owner);
  await call(401, 'GET session', key);
  await call(401, 'POST login', undefined, credentials);
  assert.equal(await accept(await inviteUser('ben')), 303);
});
