/** Attacks the sign-in of services on a real gateway. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { type TestContext, test } from 'node:test';
import { formatApiKey } from '../../../cluster/accounts/model/api-key.ts';
import { issueTicket, serviceCookie, stateOfNonce } from '../controller/signin-tokens.ts';
import type { AccessRule, Credential } from '../model/access.ts';
import { workerRoutes } from '../model/node-routes.ts';
import { mergeRoutes } from '../model/routes.ts';
import {
  connectToGateway,
  readUntilClose,
  replica,
  testGateways,
  testServer,
} from '../testing/gateways.ts';

const secret = randomBytes(20);
const keyOf = (bytes: Uint8Array) =>
  formatApiKey({ caFingerprint: new Uint8Array(16), keyId: 'aaaaaaaa', secret: bytes });
const key: Credential = {
  id: 'aaaaaaaa',
  verifier: hash('sha256', secret),
  name: 'bob',
  key: 'key:ci',
  role: 'viewer',
};
const session: Credential = {
  id: '0123456789abcdef',
  verifier: 'signing key',
  name: 'alice',
  role: 'submitter',
  expires_at: Date.now() + 3600_000,
};
const bearer = `authorization: Bearer ${keyOf(secret)}`;
const cookie = `cookie: __Host-muster_session=${serviceCookie(session, 'id-1')}`;

async function fixture(context: TestContext, rule: AccessRule = {}) {
  const gateways = await testGateways(context);
  const { gateway, nodeId } = await gateways.gateway();
  const received: string[] = [];
  const server = await testServer(context, (request, response) => {
    received.push(request.rawHeaders.join(' '));
    response.end();
  });
  const replicas = [replica(nodeId, server.port)];
  gateway.setRoutes({
    services: [
      { name: 'web', replicas, auth: { service_id: 'id-1', rule, exempt_paths: ['/hooks'] } },
      { name: 'other', replicas, auth: { service_id: 'id-2', rule } },
      { name: 'open', replicas },
    ],
  });
  const setCredentials = (...credentials: Credential[]) =>
    gateway.accessControl.setTable({ signin_origin: 'https://nas.local:7443', credentials });
  setCredentials(key, session);
  const send = async (lines: readonly string[], start = 'GET /', host = 'web.local') => {
    const socket = await connectToGateway(gateway, {
      ca: gateways.caPem,
      servername: 'open.local',
    });
    const head = [`${start} HTTP/1.1`, `host: ${host}`, 'connection: close', ...lines];
    socket.write(`${head.join('\r\n')}\r\n\r\n`);
    return await readUntilClose(socket);
  };
  const status = async (...request: Parameters<typeof send>) =>
    Number((await send(...request)).split(' ')[1]);
  return { gateway, caPem: gateways.caPem, received, setCredentials, send, status };
}

test('no request reaches a protected service without a valid credential', async (context) => {
  const { gateway, caPem, received, status } = await fixture(context);
  const forged = serviceCookie({ ...session, verifier: 'guess' }, 'id-1');
  for (const lines of [
    [],
    ['x-forwarded-user: alice'],
    [`authorization: Bearer ${keyOf(randomBytes(20))}`],
    [`x-api-key: ${key.verifier}`],
    [`cookie: __Host-muster_session=${forged}`],
    [`cookie: __Host-muster_session=${serviceCookie(key, 'id-1')}`],
    ['connection: upgrade', 'upgrade: websocket'],
  ])
    assert.equal(await status(lines), 401, lines.join());
  assert.equal(await status([], 'OPTIONS *'), 401);
  assert.equal(await status([], 'GET /', 'WEB.example.org.:443'), 401);
  assert.equal(await status([], 'GET https://web.local/', 'web.local'), 401);
  assert.equal(await status([cookie], 'GET /', 'other.local'), 401, 'a cookie of another service');
  const client = connect(`https://127.0.0.1:${gateway.port}`, {
    ca: caPem,
    servername: 'web.local',
  });
  context.after(() => client.destroy());
  for (const type of ['text/plain', 'application/grpc']) {
    const headers = { ':method': 'POST', ':authority': 'web.local', 'content-type': type };
    const [response] = await once(client.request(headers).end().resume(), 'response');
    assert.equal(response[':status'], 401, type);
  }
  assert.deepEqual(received, []);
});

test('a service receives the identity of its client, but no credential and no forged header', async (context) => {
  const { received, status } = await fixture(context);
  const forged = ['X-Forwarded-User: admin', 'x_forwarded_role: admin'];
  assert.equal(await status([bearer, ...forged]), 200);
  assert.equal(await status([`X-API-Key: ${keyOf(secret)}`, 'authorization: Bearer own']), 200);
  assert.equal(await status([`${cookie}; theme=dark`, 'connection: x-forwarded-user']), 200);
  assert.equal(await status([bearer, cookie, ...forged], 'GET /', 'open.local'), 200);
  assert.match(received[0] ?? '', /x-forwarded-user bob x-forwarded-role viewer/);
  assert.match(received[1] ?? '', /Bearer own/);
  assert.match(received[2] ?? '', /theme=dark .*x-forwarded-user alice x-forwarded-role submitter/);
  assert.doesNotMatch(received[3] ?? '', /x-forwarded-user/);
  assert.doesNotMatch(received.join(), /admin|mk1_|muster_session/);
});

test('a rule admits by role or by name, and revoked or expired credentials are rejected', async (context) => {
  const statuses = async (rule: AccessRule) => {
    const { status } = await fixture(context, rule);
    return [await status([cookie]), await status([bearer])];
  };
  assert.deepEqual(await statuses({ role: 'submitter' }), [200, 403]);
  assert.deepEqual(await statuses({ users: ['bob'] }), [403, 200]);
  assert.deepEqual(await statuses({ role: 'admin', users: ['key:ci'] }), [403, 200]);
  const { status, setCredentials } = await fixture(context);
  setCredentials({ ...key, expires_at: Date.now() - 1 });
  assert.deepEqual([await status([cookie]), await status([bearer])], [401, 401]);
});

test('another origin cannot use the cookie to change something or open a WebSocket', async (context) => {
  const { status } = await fixture(context);
  const websocket = ['connection: upgrade', 'upgrade: websocket'];
  assert.equal(await status([cookie, 'sec-fetch-site: same-site'], 'POST /'), 403);
  assert.equal(await status([cookie, ...websocket, 'origin: https://other.local']), 403);
  assert.equal(await status([cookie, 'origin: https://web.local'], 'POST /'), 200);
  assert.equal(await status([cookie, 'sec-fetch-site: cross-site']), 200);
});

test('a ticket works only in the browser that requested it, for its service, and in time', async (context) => {
  const { send, status } = await fixture(context);
  const redirect = await send(['accept: text/html']);
  const [, nonce = ''] = /muster_signin=([\w-]+)/.exec(redirect) ?? [];
  const state = stateOfNonce(nonce);
  assert.match(redirect, new RegExp(`location: https://nas.local:7443/signin/service.*${state}`));
  const own = [`cookie: __Host-muster_signin=${nonce}`];
  const redeem = (ticket: string, next = '/') =>
    `GET /.muster/signin?ticket=${ticket}&next=${next}`;
  const ticket = issueTicket(session, 'id-1', state, Date.now());
  assert.equal(await status([], redeem(ticket)), 400);
  assert.equal(
    await status([`cookie: __Host-muster_signin=${'a'.repeat(43)}`], redeem(ticket)),
    400,
  );
  assert.equal(await status(own, redeem(ticket), 'other.local'), 400);
  const old = issueTicket(session, 'id-1', state, Date.now() - 600_000);
  assert.equal(await status(own, redeem(old)), 400);
  assert.equal(await status(own, redeem(old.replace(/\d+$/, String(Date.now() + 9000)))), 400);
  const accepted = await send(own, redeem(ticket, '//evil.example'));
  assert.match(accepted, /\r\nlocation: \/\r\n/);
  assert.ok(accepted.includes(serviceCookie(session, 'id-1')));
});

test('protection applies while replicas are pending, and a worker gets no protected route', () => {
  const replicas = [replica('node', 1)];
  const auth = { service_id: 'id-1', rule: {} };
  const next = { services: [{ name: 'web', replicas: [], auth }], pending: ['web'] };
  const merged = mergeRoutes({ services: [{ name: 'web', replicas }] }, next);
  assert.deepEqual(merged.services, [{ name: 'web', replicas, auth }]);
  const { services, links } = workerRoutes(merged, { id: 'node', runs: () => true });
  assert.deepEqual({ services, links }, { services: [], links: [{ name: 'web', replicas }] });
});

test('a key works as a Basic password, and never reaches a service', async (context) => {
  const { received, send, status } = await fixture(context);
  const basic = (password: string) => `Authorization: Basic ${btoa(`any:${password}`)}`;
  const valid = basic(keyOf(secret));
  assert.match(await send([]), /www-authenticate: Basic /);
  assert.doesNotMatch(await send(['sec-fetch-site: same-origin']), /www-authenticate: Basic /);
  assert.equal(await status([basic(keyOf(randomBytes(20)))]), 401);
  assert.equal(await status([valid, 'sec-fetch-site: cross-site'], 'DELETE /'), 403);
  assert.equal(await status([valid], 'PROPFIND /'), 200);
  assert.equal(await status([valid], 'GET /', 'open.local'), 200);
  assert.doesNotMatch(received.join(), /Basic/);
  assert.equal(await status([cookie, basic('of the application')]), 200);
  assert.match(received.join(), /Basic/);
});

test('an exempt path needs no sign-in, and leads to no other path', async (context) => {
  const { received, status } = await fixture(context);
  for (const path of ['/hooks', '/hooks/a%20b.json?next=../x'])
    assert.equal(await status(['x-forwarded-user: admin'], `GET ${path}`), 200, path);
  assert.doesNotMatch(received.join(), /admin/);
  const escapes = ['..', '%2e%2E', '%252e%252e', '..;', '%c0%ae%c0%ae', '.%09.', '%E2%80%A5'];
  for (const path of ['/hooksx', '/?/hooks', ...escapes.map((up) => `/hooks/${up}/admin`)])
    assert.equal(await status([], `GET ${path}`), 401, path);
  assert.equal(await status(['X-Original-URL: /admin'], 'GET /hooks'), 401);
});
