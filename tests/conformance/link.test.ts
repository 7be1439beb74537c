/** Tests the control link over real TLS, with well-behaved nodes and with misbehaving peers. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectPlain } from 'node:net';
import { afterEach, beforeEach, test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import type { NodeDirectory } from '../../src/core/nodes/controller/directory.ts';
import { createScheduler } from '../../src/core/scheduler/testing/scheduler.ts';
import type { Queue } from '../../src/core/tasks/controller/queue.ts';
import { linkProtocol } from '../../src/daemon/link-messages.ts';
import type { TlsCredentials } from '../../src/domain/cluster/credentials.ts';
import { taskLimits } from '../../src/domain/tasks/limits.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSystemRandom } from '../../src/lib/system/random.ts';
import { platformLimits } from '../../src/platform/limits.ts';
import { handle } from '../../src/platform/link/api.ts';
import type { Links } from '../../src/platform/link/controller/links.ts';
import { LinkServer } from '../../src/platform/link/controller/server.ts';
import { LinkEnvelope } from '../../src/platform/link/model/line-codec.ts';
import {
  type DataOf,
  type LinkMessage,
  linkVersion,
} from '../../src/platform/link/model/messages.ts';
import { LinkClient, type LinkClientHandlers } from '../../src/platform/link/node.ts';
import { createTlsDialer } from '../../src/platform/link/tls/connection.ts';
import { TlsListener } from '../../src/platform/link/tls/listener.ts';
import { createMemoryStore } from '../../src/platform/store/testing/memory-store.ts';
import { createThrowawayAuthority } from '../support/throwaway-authority.ts';
import { until } from '../support/until.ts';

type Certified = { nodeId: string; credentials: TlsCredentials };
const silent = { debug() {}, info() {}, warn() {}, error() {} };
const clock = createSystemClock();
const random = createSystemRandom();
const authority = await createThrowawayAuthority();
const controller = await authority.certify('controller');
const node = await authority.certify('node');

let queue: Queue;
let nodeDirectory: NodeDirectory;
let links: Links;
let server: LinkServer;
let listener: TlsListener;
let rejections: string[];
let measurements: string[];
const cleanUp: (() => unknown)[] = [];

beforeEach(async () => {
  rejections = [];
  measurements = [];
  const store = createMemoryStore();
  await store.open();
  const body = { id: node.nodeId, name: 'n', state: 'active', roles: ['worker'], addresses: [] };
  await store.commit([{ kind: 'document.put', collection: 'nodes', id: node.nodeId, body }]);
  const scheduler = createScheduler({ store, clock, random });
  ({ queue, nodeDirectory, links } = scheduler);
  await scheduler.start();
  await listen(0);
});

afterEach(async () => {
  for (const action of cleanUp.splice(0)) await action();
  await server.stop();
  await queue.stop();
});

async function listen(port: number): Promise<void> {
  listener = new TlsListener({
    host: '127.0.0.1',
    port,
    clock,
    credentials: () => controller.credentials,
    isAllowed: (peer) => peer.nodeId === node.nodeId,
    refused: (address, reason) => rejections.push(`${address}: ${reason}`),
  });
  server = new LinkServer({
    listener,
    links,
    peers: nodeDirectory,
    envelope: new LinkEnvelope({ senderId: controller.nodeId, boot: 'c' }),
    clock,
    log: silent,
    handlers: { renew: async ({ csr_pem: csr }) => ({ certificate_pem: `renewed ${csr}` }) },
    onMetrics: (nodeId) => measurements.push(nodeId),
    registered: () => [],
  });
  await server.start();
}

const registration: DataOf<'register'> = {
  link_version: linkVersion,
  device_info: {
    hostname: 'h',
    platform: 'linux',
    architecture: 'x64',
    role: 'worker',
    version: '1',
  },
  hardware_specs: {
    cpu_cores: 2,
    memory_total: 2 ** 30,
    disk_space: 2 ** 30,
    network_interfaces: [],
    gpus: [],
  },
  capabilities: [],
  drivers: ['exec'],
  isolation_levels: [0],
  attempts: [],
  heartbeat_ms: 5000,
  addresses: [],
  https_port: 7443,
};

function client(identity: Certified, handlers: Partial<LinkClientHandlers>): LinkClient {
  const made = new LinkClient({
    protocol: linkProtocol,
    dial: createTlsDialer(() => identity.credentials),
    targets: () => [{ nodeId: controller.nodeId, host: '127.0.0.1', port: listener.port }],
    envelope: new LinkEnvelope({ senderId: identity.nodeId, boot: 'n' }),
    clock,
    random,
    log: silent,
    heartbeatMs: 50,
    handlers: {
      register: () => registration,
      heartbeat: () => ({
        system_metrics: {},
        status: 'online',
        active_tasks: 0,
        last_activity: null,
      }),
      message: () => {},
      lease: () => {},
      connected: () => {},
      disconnected: () => {},
      ...handlers,
    },
  });
  cleanUp.push(() => made.stop());
  made.start();
  return made;
}

/** Opens a TLS connection on which a test can send arbitrary bytes. */
async function rawPeer({ credentials }: Certified, port = listener.port): Promise<TLSSocket> {
  const socket = connect({
    host: '127.0.0.1',
    port,
    key: credentials.keyPem,
    cert: credentials.certificatePem,
    ca: controller.credentials.caPem,
    checkServerIdentity: () => undefined,
  });
  cleanUp.push(() => socket.destroy());
  socket.on('error', () => {});
  await once(socket, 'secureConnect');
  return socket;
}

async function readResponses(socket: TLSSocket, count: number): Promise<LinkMessage[]> {
  let text = '';
  while (text.split('\n').length - 1 < count) {
    const [chunk] = (await once(socket, 'data')) as [Buffer];
    text += chunk.toString();
  }
  return text
    .trim()
    .split('\n')
    .map((json) => JSON.parse(json) as LinkMessage);
}

function line(message: Partial<LinkMessage>): string {
  const rest = { sender_id: node.nodeId, target_id: 'c', message_id: 'm1', timestamp: '' };
  return `${JSON.stringify({ ...rest, ...message })}\n`;
}

test('a node registers, and its heartbeats renew its lease', async () => {
  let leases = 0;
  await new Promise<void>((resolve) => {
    client(node, {
      lease: () => {
        leases += 1;
        if (leases === 3) resolve();
      },
    });
  });
  assert.equal(nodeDirectory.list()[0]?.state, 'online');
  assert.ok(measurements.includes(node.nodeId), 'heartbeats include metrics');
});

test('a node keeps its lease when its metrics are invalid', async () => {
  let refused = 0;
  let leases = 0;
  const unreadable = { cpu_usage: 'a lot' } as unknown as Record<string, never>;
  await new Promise<void>((resolve) => {
    client(node, {
      heartbeat: () => ({
        system_metrics: unreadable,
        status: 'online',
        active_tasks: 1,
        last_activity: null,
      }),
      message: ({ message_type: type }) => {
        if (type === 'error') refused += 1;
      },
      // The first lease is the response to the registration.
      lease: () => {
        leases += 1;
        if (leases === 4) resolve();
      },
    });
  });
  assert.ok(refused >= 3);
  assert.equal(nodeDirectory.list()[0]?.state, 'online');
});

test('a dropped link reconnects, and the node is suspect in the meantime', async () => {
  const connected: (() => void)[] = [];
  const next = () => new Promise<void>((resolve) => connected.push(resolve));
  const first = next();
  let onDisconnect = () => {};
  client(node, { connected: () => connected.shift()?.(), disconnected: () => onDisconnect() });
  await first;
  const { port } = listener;
  const second = next();
  const disconnection = new Promise<void>((resolve) => {
    onDisconnect = resolve;
  });
  await server.stop();
  await disconnection;
  assert.equal(nodeDirectory.list()[0]?.state, 'suspect');
  await listen(port);
  await second;
  assert.equal(nodeDirectory.list()[0]?.state, 'online');
});

test('a node reports a graceful shutdown', async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const link = client(node, { connected: () => resolve() });
  await promise;
  const received = new Promise<string>((done) => {
    const original = nodeDirectory.message.bind(nodeDirectory);
    nodeDirectory.message = (nodeId, session, message) => {
      original(nodeId, session, message);
      if (message.message_type === 'heartbeat') done(message.data.status);
    };
  });
  link.stop();
  assert.equal(await received, 'stopping');
});

test('certificates from another CA and of non-members are rejected', async () => {
  const foreign = await (await createThrowawayAuthority()).certify('node');
  const outsider = await authority.certify('outsider');
  for (const identity of [foreign, outsider]) {
    const socket = await rawPeer(identity).catch(() => null);
    if (socket && !socket.closed) await once(socket, 'close');
  }
  assert.equal(rejections.length, 2);
  assert.match(rejections[1] ?? '', /is not a member/);
});

test('each invalid line is counted and gets an error, and the link stays open', async () => {
  const socket = await rawPeer(node);
  socket.write('nonsense\n7\n{"message_type":"surprise","message_id":"x"}\n');
  socket.write(line({ message_type: 'heartbeat', data: {} } as unknown as LinkMessage));
  const codes = (await readResponses(socket, 4)).map(({ data }) =>
    'code' in data ? data.code : '',
  );
  assert.deepEqual(codes, ['BAD_JSON', 'BAD_JSON', 'UNKNOWN_TYPE', 'BAD_MESSAGE']);
  socket.write(line({ message_type: 'register', data: registration }));
  const [ack] = await readResponses(socket, 1);
  assert.equal(ack?.message_type, 'ack');
  const { bad_json, unknown_type, bad_message } = server.counters;
  assert.deepEqual([bad_json, unknown_type, bad_message], [2, 1, 1]);
});

test('a rejected handshake is reported with its reason, and its address if still known', async () => {
  const aborted = connectPlain(listener.port, '127.0.0.1');
  await once(aborted, 'connect');
  aborted.resetAndDestroy();
  while (rejections.length === 0) await new Promise(setImmediate);
  const outsider = connectPlain(listener.port, '127.0.0.1');
  outsider.on('error', () => {});
  cleanUp.push(() => outsider.destroy());
  outsider.write('GET / HTTP/1.1\r\n\r\n');
  await once(outsider, 'close');
  assert.deepEqual(rejections, [
    'null: the peer disconnected during the handshake',
    '127.0.0.1: http request',
  ]);
});

test("a message with another node's sender id is rejected", async () => {
  const socket = await rawPeer(node);
  socket.write(line({ message_type: 'register', sender_id: 'other', data: registration }));
  const [response] = await readResponses(socket, 1);
  assert.equal(response?.message_type === 'error' && response.data.code, 'WRONG_SENDER');
  assert.equal(server.counters.wrong_sender, 1);
});

test('messages before registration are rejected', async () => {
  const socket = await rawPeer(node);
  socket.write(line({ message_type: 'task_accepted', data: { task_id: 't', attempt: 1 } }));
  const [response] = await readResponses(socket, 1);
  assert.equal(response?.message_type === 'error' && response.data.code, 'NOT_REGISTERED');
});

test('an overlong line closes the link with an error, and the next link works', async () => {
  const socket = await rawPeer(node);
  socket.write(`{"x":"${'a'.repeat(taskLimits.linkLineBytesMax)}`);
  const [response] = await readResponses(socket, 1);
  assert.equal(response?.message_type === 'error' && response.data.code, 'LINE_TOO_LONG');
  if (!socket.closed) await once(socket, 'close');
  const again = await rawPeer(node);
  again.write(line({ message_type: 'register', data: registration }));
  assert.equal((await readResponses(again, 1))[0]?.message_type, 'ack');
});

test('a peer that sends only garbage is disconnected', async () => {
  const socket = await rawPeer(node);
  socket.resume();
  socket.write('garbage\n'.repeat(1000));
  if (!socket.closed) await once(socket, 'close');
  assert.ok(server.counters.bad_json >= 100);
});

test('a member renews its certificate over its link', async () => {
  const socket = await rawPeer(node);
  socket.write(line({ message_type: 'register', data: registration }));
  await readResponses(socket, 1);
  const signature = `${'A'.repeat(86)}==`;
  socket.write(
    line({ message_type: 'renew', message_id: 'r1', data: { csr_pem: 'CSR', signature } }),
  );
  const [ack] = await readResponses(socket, 1);
  assert.deepEqual(ack?.data, {
    original_message_id: 'r1',
    result: { certificate_pem: 'renewed CSR' },
  });
});

test('no request or response is lost while a node replaces its link', async () => {
  const handlers = { volume_deleted: async () => ({}) };
  let registrations = 0;
  const link: LinkClient = client(node, {
    message: (message) =>
      void handle(linkProtocol, handlers, message, null, (outgoing) => link.send(outgoing)),
    connected: () => void (registrations += 1),
  });
  await until('the node is registered', () => registrations === 1);
  const renewal = { csr_pem: 'CSR', signature: `${'A'.repeat(86)}==` };
  const changes = 20;
  const isOver = () => registrations > changes;
  const keepRequesting = async (request: () => Promise<unknown>) => {
    do await request();
    while (!isOver());
  };
  const change = async () => {
    for (let count = 1; count <= changes; count++) {
      link.renew();
      await until('the node has registered on a new link', () => registrations > count);
    }
  };
  await Promise.all([
    keepRequesting(() => links.request(node.nodeId, 'volume_deleted', { name: 'data' })),
    keepRequesting(() => link.request('renew', renewal)),
    change(),
  ]);
});

test('a link is closed when its certificate is no longer accepted', async () => {
  const socket = await rawPeer(node);
  socket.write(line({ message_type: 'register', data: registration }));
  await readResponses(socket, 1);
  listener.credentialsChanged(() => true);
  socket.write(line({ message_type: 'register', data: registration }));
  await readResponses(socket, 1);
  listener.credentialsChanged(() => false);
  if (!socket.closed) await once(socket, 'close');
});

test('a second daemon with a copy of the same data directory is rejected with the reason', async () => {
  const connected: string[] = [];
  const refused = new Promise<LinkMessage>((resolve) => {
    const begin = (boot: string) =>
      client(node, {
        register: () => ({ ...registration, boot }),
        connected: () => {
          connected.push(boot);
          if (connected.length === 1) begin('second');
        },
        message: (message) => {
          if (message.message_type === 'error') resolve(message);
        },
      });
    begin('first');
  });
  const { data } = await refused;
  assert.match(JSON.stringify(data), /another daemon with the identity of this node.*127\.0\.0\.1/);
  assert.deepEqual(connected, ['first']);
  assert.equal(nodeDirectory.list()[0]?.state, 'online');
  // The second daemon is accepted once the first has stopped.
  await cleanUp.shift()?.();
  await until('the second daemon is connected', () => connected.includes('second'));
});

test('a member that floods its link is throttled without losing messages', async () => {
  let nowMs = 0;
  const pauses: { readonly ms: number; readonly end: () => void }[] = [];
  const received = new Map<string, string[]>();
  const slow = new TlsListener({
    host: '127.0.0.1',
    port: 0,
    // Processing each line advances this clock by one millisecond.
    clock: {
      ...clock,
      now: () => nowMs,
      after: (ms, end) => {
        pauses.push({ ms, end });
        return () => {};
      },
    },
    credentials: () => controller.credentials,
    isAllowed: () => true,
    refused: (_, reason) => assert.fail(reason),
  });
  await slow.start(({ peerNodeId }) => {
    const lines = received.get(peerNodeId) ?? [];
    received.set(peerNodeId, lines);
    return {
      lines: (more) => {
        lines.push(...more);
        nowMs += more.length;
      },
      overflow: () => {},
      closed: () => {},
    };
  });
  cleanUp.push(() => slow.stop());
  const linesOf = ({ nodeId }: Certified) => received.get(nodeId)?.length ?? 0;
  const total = 20_000;
  const flooder = await rawPeer(node, slow.port);
  const sent = Array.from({ length: total }, (_, index) => `${index} ${'x'.repeat(100)}`);
  flooder.write(`${sent.join('\n')}\n`);
  await until('the flooding peer is paused', () => pauses.length === 1);
  const before = linesOf(node);
  const other = await authority.certify('other');
  (await rawPeer(other, slow.port)).write('hello\n');
  await until("another peer's line is received", () => linesOf(other) === 1);
  assert.equal(linesOf(node), before, 'the paused peer was still being read');
  while (linesOf(node) < total) {
    const pause = pauses.shift();
    nowMs += pause?.ms ?? 0;
    pause?.end();
    await until('reading resumes', () => pauses.length > 0 || linesOf(node) === total);
  }
  assert.deepEqual(received.get(node.nodeId), sent);
});

test('a member that exceeds the link limit loses only its oldest link', async () => {
  const sockets: TLSSocket[] = [];
  for (let count = 0; count <= platformLimits.linksPerNodeMax; count++)
    sockets.push(await rawPeer(node));
  await until('the oldest link is closed', () => sockets[0]?.closed);
  assert.deepEqual(
    sockets.slice(1).filter(({ closed }) => closed),
    [],
  );
});

test('a node with another link version gets an error with the repair', async () => {
  const socket = await rawPeer(node);
  socket.write(line({ message_type: 'register', data: { ...registration, link_version: 1 } }));
  const [response] = await readResponses(socket, 1);
  assert.deepEqual(response?.data, {
    code: 'VERSION_MISMATCH',
    message: 'the controller rejects the version of this node',
    detail: `Muster ${registration.device_info.version} is too old for the controller`,
    hint: 'run on that node: sudo muster upgrade',
  });
  if (!socket.closed) await once(socket, 'close');
});
