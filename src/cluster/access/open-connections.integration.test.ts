/**
 * Crosses every kind of long-lived connection with every way in which access ends. If a new request is
 * refused, the open one must end. Otherwise it must stay open.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { PassThrough, type Stream } from 'node:stream';
import { after, type TestContext, test } from 'node:test';
import { WebSocket } from 'ws';
import { until } from '../../../tests/support/until.ts';
import { serviceCookie } from '../../apps/gateway/controller/signin-tokens.ts';
import {
  connectToGateway,
  replica,
  testCertificates,
  testGateways,
  testServer,
} from '../../apps/gateway/testing/gateways.ts';
import { commands, encodeFrame, memoryErrors } from '../../apps/memory/model/frames.ts';
import { Regions } from '../../apps/memory/model/regions.ts';
import { ticketKeySeparator, ticketPrefix } from '../../apps/memory/ports.ts';
import { gatewaySettingsOf } from '../../apps/services/model/service.ts';
import { NodeTerminals } from '../../core/terminals/node/terminals.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import type { ApiRole } from '../../domain/roles.ts';
import { HelperPtys } from '../../execution/pty/helper-pty.ts';
import { HostTerminals } from '../../execution/pty/host-terminals.ts';
import { MemoryServer } from '../../interfaces/memory-server/server.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { SkippingClock } from '../../lib/testing/skipping-clock.ts';
import { dialWebSocket } from '../../platform/link/websocket-channel.ts';
import { ManualClock } from '../membership/enrolment/testing.ts';

const clock = new SkippingClock();
const systemClock = createSystemClock();
const { cluster, client } = await startCluster({ clock });
const { modules } = cluster;
const origin = `https://127.0.0.1:${cluster.apiServer.port}`;
const password = 'correct horse battery';
let names = 0;
const newName = () => `name${++names}`;

type Headers = Readonly<Record<string, string>>;
const bearer = (key: string): Headers => ({ authorization: `Bearer ${key}` });
const owner = bearer(await cluster.login('owner'));

function send(route: string, json?: object, headers = owner) {
  const [method = '', path] = route.split(' ');
  return client.call(method, `/api/v1/${path}`, { headers: { ...headers, origin }, json });
}

async function api(...request: Parameters<typeof send>) {
  const response = await send(...request);
  assert.ok(response.status < 300, `${request[0]}: ${response.text}`);
  return Object(response.json.data);
}

const node = await cluster.join('pi');
const worker = new TestWorker(cluster, node, { ...forServices, heartbeat_ms: 3_600_000 });
let isLent = false;
const dial = (path: string) =>
  dialWebSocket(
    `${origin.replace('https', 'wss')}/internal/${path}`,
    cluster.controller.id,
    node.credentials,
    systemClock,
  );
const shell = { argv: ['/bin/cat'], env: {}, directory: '/' } as const;
const terminals = new NodeTerminals({
  terminals: new HostTerminals({
    ptys: new HelperPtys({ clock: systemClock, newMark: () => `open-${process.pid}-${newName()}` }),
    driver: { enter: async () => shell },
    nodeCommand: () => (isLent ? null : shell),
  }),
  driver: { stdin: () => Promise.reject(new Error('no task has a terminal')) },
  dial: (id) => dial(`terminals/${id}`),
  offersShell: () => !isLent,
  log: cluster.log,
});
after(() => terminals.stop().then(() => worker.http.close()));

async function forever(serve: () => Promise<unknown>): Promise<never> {
  for (;;) await serve();
}
void forever(async () => terminals.serve((await worker.next('terminal_request')).data));
void forever(async () => {
  const { data } = await worker.next('connection_request');
  const channel = await dial(`connections/${data.connection_id}`);
  channel.receive((message) => channel.send(message));
});

const ports = { http: {} };
const { id: taskId } = await api('POST tasks', { command: ['true'], ports });
await worker.run();

/** A client's credential, and the service with sign-in that it uses. */
interface Subject {
  readonly user: string;
  readonly headers: Headers;
  readonly service: string;
}

/** The processes that are not the controller. Their time passes only in `passFiveSeconds`. */
async function startProcesses(t: TestContext, { service }: Subject) {
  const manual = new ManualClock();
  const ownClock: Clock = {
    now: () => manual.now(),
    after: (delayMs, callback) => manual.after(delayMs, callback),
    wallNow: () => clock.wallNow(),
  };
  const gateways = await testGateways(t, ownClock);
  const { gateway, nodeId } = await gateways.gateway();
  const upstream = await testServer(t, (_, response) => void response.write('open'));
  upstream.on('upgrade', (_, socket: PassThrough) => {
    socket.on('error', () => {});
    socket.write('HTTP/1.1 101 Switching\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n');
  });
  let sent = { table: '', auth: '' };
  /** Like the controller, sends only what has changed. */
  function updateGateway(): void {
    const table = modules.gateway.access.currentTable();
    const record = cluster.services.find(service) ?? assert.fail();
    const auth = { service_id: record.id, rule: gatewaySettingsOf(record).auth ?? {} };
    const next = { table: JSON.stringify(table), auth: JSON.stringify(auth) };
    const replicas = [replica(nodeId, upstream.port)];
    if (next.table !== sent.table) gateway.accessControl.setTable(table);
    if (next.auth !== sent.auth) gateway.setRoutes({ services: [{ name: 'web', replicas, auth }] });
    sent = next;
  }
  updateGateway();

  const holders = new Map<string, string>();
  const memory = new MemoryServer({
    regions: new Regions({ node: 1, newKey: () => 1, isFree: () => true }),
    clock: ownClock,
    socketsMax: 100,
    requestCluster(request, done) {
      if (request.kind === 'key') return void setImmediate(done, holders.get(request.key) ?? '');
      assert.ok(request.kind === 'still');
      const question = { name: request.name, ...(request.keyId && { key_id: request.keyId }) };
      void Promise.resolve(modules.memory.linkHandlers?.auth_request?.(question, node.nodeId)).then(
        () => done(request.name),
        () => done(memoryErrors.DENIED),
      );
    },
    authFailed() {},
    forward: () => assert.fail(),
  });
  memory.listen('127.0.0.1', 0, (await (await testCertificates()).node('memory')).credentials);
  t.after(() => memory.close());

  function passFiveSeconds(): void {
    updateGateway();
    terminals.closeRefusedShells();
    clock.skip(5000);
    for (let second = 0; second < 5; second++) manual.advance(1000);
  }
  return { gateway, caPem: gateways.caPem, memory, holders, passFiveSeconds };
}
type Processes = Awaited<ReturnType<typeof startProcesses>>;

interface Connection {
  isOpen: boolean;
  close(): void;
}
/** Resolves with null if the request is refused. */
type Open = (subject: Subject, processes: Processes) => Promise<Connection | null>;

function watch(stream: Stream | WebSocket, isAccepted: boolean, close: () => unknown) {
  const connection = { isOpen: true, close };
  stream.on('error', () => {}).on('close', () => (connection.isOpen = false));
  if (!isAccepted) close();
  return isAccepted ? connection : null;
}

const stream =
  (pathOf: (subject: Subject) => Promise<string> | string): Open =>
  async (subject) => {
    const headers = { ...subject.headers, accept: 'text/event-stream' };
    const { statusCode, body } = await client.open('GET', await pathOf(subject), { headers });
    return watch(body.resume(), statusCode === 200, () => body.destroy());
  };

/** The other end echoes the input. A refusal is an HTTP error or a text message. */
const channel =
  (path: string): Open =>
  async ({ headers }) => {
    const url = `${origin.replace('https', 'wss')}/api/v1/${path}`;
    const socket = new WebSocket(url, {
      headers: { ...headers, origin },
      rejectUnauthorized: false,
    });
    const isAccepted = await new Promise<boolean>((resolve) => {
      socket.on('open', () => socket.send(Buffer.from('echo\n')));
      socket.on('message', (_, isBinary) => resolve(isBinary));
      socket.on('error', () => resolve(false)).on('unexpected-response', () => resolve(false));
    });
    return watch(socket, isAccepted, () => socket.terminate());
  };

/** A browser has its own cookie for each service. */
const cookies = new Map<Subject, Headers>();
function gatewayHeaders(subject: Subject): Headers {
  if (subject.headers['cookie'] === undefined) return subject.headers;
  const { credentials } = modules.gateway.access.currentTable();
  const session = credentials.find(({ name, key }) => name === subject.user && key === undefined);
  const serviceId = cluster.services.find(subject.service)?.id ?? '';
  if (session)
    cookies.set(subject, { cookie: `__Host-muster_session=${serviceCookie(session, serviceId)}` });
  return cookies.get(subject) ?? {};
}

const throughGateway =
  (more: Headers): Open =>
  async (subject, { gateway, caPem }) => {
    const socket = await connectToGateway(gateway, { ca: caPem, servername: 'web.local' });
    const fields = Object.entries({ host: 'web.local', ...gatewayHeaders(subject), ...more });
    socket.write(`GET / HTTP/1.1\r\n${fields.map((it) => it.join(': ')).join('\r\n')}\r\n\r\n`);
    const isAccepted = /^HTTP\/1.1 (200|101)/.test(String(await once(socket, 'data')));
    return watch(socket.resume(), isAccepted, () => socket.destroy());
  };

const connections: Readonly<Record<string, Open>> = {
  'the log of a replica': stream(async ({ service }) => {
    const find = () =>
      [...cluster.queue.dispatcher.activeTasks()].find(({ spec }) => spec.name === service);
    return `/api/v1/tasks/${(await until('the replica exists', find)).id}/logs?follow=true`;
  }),
  'the event stream': stream(() => '/stream/events'),
  'a live list': stream(() => '/stream/tasks'),
  async 'an upload'({ headers }) {
    if ((await send('POST blobs', {}, headers)).status !== 200) return null;
    const body = new PassThrough();
    body.write('begun');
    client
      .call('POST', '/api/v1/blobs', { headers: { ...headers, origin }, body })
      .catch(() => null);
    return watch(body, true, () => body.destroy());
  },
  'a command in a task': channel(`attach?task=${taskId}&pipes=true&command=["cat"]`),
  'a shell on a node': channel('attach?node=pi&pipes=true'),
  'a forwarded port': channel(`tasks/${taskId}/connect`),
  'a stream through the gateway': throughGateway({}),
  'a WebSocket through the gateway': throughGateway({
    connection: 'upgrade',
    upgrade: 'websocket',
  }),
  async 'an HTTP/2 stream through the gateway'(subject, { gateway, caPem }) {
    const options = { ca: caPem, servername: 'web.local' };
    const session = connectHttp2(`https://127.0.0.1:${gateway.port}`, options).on(
      'error',
      () => {},
    );
    const request = session.request({ ':authority': 'web.local', ...gatewayHeaders(subject) });
    const [{ ':status': status }] = await once(request, 'response');
    return watch(request.resume(), status === 200, () => session.destroy());
  },
  async 'remote memory'({ headers }, { memory, holders }) {
    const asked = cluster.links.request.bind(cluster.links);
    let ticket = '';
    cluster.links.request = async (nodeId, type, data) => {
      if (type !== 'memory_access_request') return await asked(nodeId, type, data);
      const { principal, key_id: id } = Object(data);
      ticket = `${ticketPrefix}${newName()}${id ? ticketKeySeparator + id : ''}`;
      holders.set(ticket, principal);
      return Object({ port: memory.port, ticket, lent_bytes: 1, used_bytes: 0 });
    };
    const { status } = await send('POST memory/access', { node: 'pi' }, headers);
    cluster.links.request = asked;
    if (status !== 200) return null;
    const socket = connect({ host: '127.0.0.1', port: memory.port });
    socket.write(encodeFrame({ command: commands.AUTH }, Buffer.from(ticket)));
    await once(socket, 'data');
    return watch(socket.resume(), true, () => socket.destroy());
  },
};

const credentials = {
  login: async (user: string) => bearer(await cluster.login(user)),
  async session(name: string): Promise<Headers> {
    await api(`POST users/${name}/password`, { password });
    // Outlasts the lockout after the rejected credentials of earlier tests.
    clock.skip(31_000);
    const { headers } = await send('POST session', { name, password }, {});
    return { cookie: String(headers['set-cookie']).split(';')[0] ?? '' };
  },
  async key(user: string, fields: object = {}): Promise<Headers> {
    const request = { name: user, role: 'admin', ...fields };
    return bearer((await api('POST keys', request, await credentials.login(user))).key);
  },
};

const spec = { command: ['true'], ports, resources: { cpus: 64 }, queue_if_unsatisfiable: true };
const grantOf = ({ user, service }: Subject) => ({
  kind: 'service',
  name: service,
  grantee: `user:${user}`,
});

interface Ending {
  readonly role?: ApiRole;
  signIn(user: string): Promise<Headers>;
  end(subject: Subject): unknown;
}

const endings: Readonly<Record<string, Ending>> = {
  'a key is removed': { signIn: credentials.key, end: ({ user }) => api(`DELETE keys/${user}`) },
  'a key expires': {
    signIn: (user) => credentials.key(user, { expires_in_ms: 200_000 }),
    end: () => clock.skip(200_000),
  },
  'the creator of a key is removed': {
    signIn: credentials.key,
    end: ({ user }) => api(`DELETE users/${user}`),
  },
  'a user logs out': {
    signIn: credentials.login,
    end: ({ headers }) => api('DELETE login', undefined, headers),
  },
  'the node of a login is removed': {
    signIn: async (user) =>
      bearer(await cluster.login(user, 'admin', (await cluster.join(user)).nodeId)),
    end: ({ user }) => api(`DELETE nodes/${user}`),
  },
  'a browser signs out': {
    signIn: credentials.session,
    end: ({ headers }) => api('DELETE session', undefined, headers),
  },
  'a password is replaced': {
    signIn: credentials.session,
    end: ({ user }) => api(`POST users/${user}/password`, { password: 'another passphrase' }),
  },
  'a user is removed': {
    signIn: credentials.session,
    end: ({ user }) => api(`DELETE users/${user}`),
  },
  'a user is disabled': {
    signIn: credentials.login,
    end: ({ user }) => api(`POST users/${user}/disabled`, { disabled: true }),
  },
  'a user is demoted': {
    signIn: credentials.login,
    end: ({ user }) => api(`POST users/${user}/role`, { role: 'guest' }),
  },
  'a grant is revoked': {
    role: 'submitter',
    signIn: credentials.login,
    end: (subject) => api('POST grants/revoke', grantOf(subject)),
  },
  'a service admits fewer users': {
    signIn: credentials.login,
    end: ({ service }) => api('POST services', { name: service, spec, auth: { users: ['owner'] } }),
  },
  'the node becomes lent': { signIn: credentials.login, end: () => (isLent = true) },
};

const ended = new Set<string>();

for (const [how, { role = 'admin', signIn, end }] of Object.entries(endings))
  test(`when ${how}, exactly the connections that would be refused end`, async (t) => {
    isLent = false;
    const user = newName();
    await cluster.login(user, role);
    const subject = { user, service: newName(), headers: await signIn(user) };
    await api('POST services', { name: subject.service, spec, auth: { role: 'viewer' } });
    await api('POST grants', grantOf(subject));
    const processes = await startProcesses(t, subject);
    const opened = new Map<string, Connection>();
    for (const [kind, open] of Object.entries(connections)) {
      const connection = await open(subject, processes);
      assert.ok(connection !== null || role !== 'admin', `an admin opens ${kind}`);
      if (connection) opened.set(kind, connection);
      t.after(() => connection?.close());
    }
    processes.passFiveSeconds();
    await end(subject);
    processes.passFiveSeconds();
    const refused = new Set<string>();
    for (const [kind, connection] of opened) {
      const fresh = await connections[kind]?.(subject, processes);
      fresh?.close();
      if (fresh) continue;
      refused.add(kind);
      ended.add(kind);
      await until(`${kind} ends`, () => !connection.isOpen);
    }
    assert.notEqual(refused.size, 0);
    for (const [kind, { isOpen }] of opened) assert.equal(isOpen, !refused.has(kind), kind);
  });

test('a gateway that drains ends a WebSocket when its service admits fewer users', async (t) => {
  const user = newName();
  await cluster.login(user, 'viewer');
  const subject = { user, service: newName(), headers: await credentials.login(user) };
  await api('POST services', { name: subject.service, spec, auth: { role: 'viewer' } });
  const processes = await startProcesses(t, subject);
  const connection = await connections['a WebSocket through the gateway']?.(subject, processes);
  const drained = processes.gateway.retire(false);
  processes.passFiveSeconds();
  assert.equal(connection?.isOpen, true);
  const { id = '' } = cluster.services.find(subject.service) ?? {};
  const auth = { service_id: id, rule: { users: ['owner'] } };
  processes.gateway.setRules({ services: [{ name: 'web', replicas: [], auth }] });
  processes.passFiveSeconds();
  await drained;
  await until('the WebSocket ends', () => !connection.isOpen);
});

test('every kind of connection has been ended', () => {
  assert.deepEqual(ended, new Set(Object.keys(connections)));
});
