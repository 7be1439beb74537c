/** Tests the lifecycle of real gateway processes: start, adoption, upgrade and restart. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { WebSocket, WebSocketServer } from 'ws';
import { until } from '../../../tests/support/until.ts';
import { freePort } from '../../execution/network/free-port.ts';
import type { Log } from '../../lib/ports/log.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { detachedProcesses } from '../../lib/system/detached-processes.ts';
import { readProcessStat } from '../../lib/system/process-table.ts';
import { sameUserLauncher } from '../../lib/system/server-process.ts';
import { version as ownVersion } from '../../lib/version.ts';
import { gatewayFilesIn } from './gateway-files.ts';
import { NodeGateway } from './node.ts';
import { serviceKeysIn } from './service-keys.ts';
import { replica, testCertificates, testServer } from './testing/gateways.ts';

/** Creates a data directory and an upstream server, for tests that restart the daemon. */
async function testHome(context: TestContext) {
  const home = await mkdtemp(join(tmpdir(), 'gw-'));
  const { caPem, certificateFor, node } = await testCertificates();
  const { nodeId, credentials } = await node();
  const port = await freePort('127.0.0.1');
  const server = await testServer(context, (_request, response) => void response.end('hello'));
  const sockets = new WebSocketServer({ server });
  sockets.on('connection', (socket) => socket.on('message', (message) => socket.send(message)));
  let last: NodeGateway | null = null;
  context.after(async () => {
    last?.end();
    await until('no gateway is left', async () => (await running(home)).length === 0);
    await rm(home, { recursive: true, force: true });
  });
  const routes = { services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] };
  return {
    home,
    routes,
    port,
    /**
     * Simulates a daemon restart and returns the `NodeGateway` of a daemon with the given version.
     */
    async daemon(version = ownVersion, launcher = sameUserLauncher(home)) {
      last?.stop();
      const gateway = new NodeGateway({
        processes: detachedProcesses(home, 'gw', launcher),
        store: gatewayFilesIn(join(home, 'services'), nodeId),
        servingPort: (_key, routedPort) => routedPort,
        clock: createSystemClock(),
        log,
        nodeId,
        version,
        listenAddress: { host: '127.0.0.1', port, ownPorts: [] },
        credentials: () => credentials,
        certify: certificateFor,
        portChanged: () => {},
        serviceUsed() {},
        authFailed: () => {},
      });
      last = gateway;
      await gateway.start();
      return gateway;
    },
    async ask(): Promise<string> {
      const outgoing = request({
        host: '127.0.0.1',
        port,
        ca: caPem,
        servername: 'web.local',
        agent: false,
        headers: { host: 'web.local' },
      });
      outgoing.end();
      const [response] = await once(outgoing, 'response');
      // The `response` event of a client request carries an IncomingMessage.
      return await text(response as IncomingMessage);
    },
    async talk() {
      const headers = { host: 'web.local' };
      const options = { ca: caPem, servername: 'web.local', headers };
      const socket = new WebSocket(`wss://127.0.0.1:${port}/`, options);
      await once(socket, 'open');
      return {
        socket,
        async say(word: string) {
          socket.send(word);
          const [echoed] = await once(socket, 'message');
          return String(echoed);
        },
      };
    },
  };
}

/** Returns the pids of the gateway processes of a data directory. */
async function running(home: string): Promise<readonly number[]> {
  const names = (await readdir(home)).filter((name) => name.startsWith('gw-'));
  const pids = names.map((name) => Number(name.slice('gw-'.length)));
  // A killed process leaves its socket file behind.
  return pids.filter((pid) => readProcessStat(pid) !== undefined);
}

const log: Log = { debug() {}, info() {}, warn() {}, error() {} };

test('the gateway runs only while services exist, and its control socket is private', async (context) => {
  const { home, routes, ask, daemon } = await testHome(context);
  const gateway = await daemon();
  gateway.setRoutes({ services: [] });
  await gateway.idle();
  assert.deepEqual(await running(home), []);
  gateway.setRoutes(routes);
  assert.equal(await until('the service responds', ask), 'hello');
  const [pid] = await running(home);
  const { mode } = await stat(join(home, `gw-${pid}`));
  assert.equal(mode & 0o777, 0o600);
  assert.equal((await gateway.report())?.services['web']?.answers[1], 1);
  gateway.setRoutes({ services: [] });
  await until('the gateway has exited', async () => (await running(home)).length === 0);
});

test('ending the gateway terminates it even after SIGSTOP', async (context) => {
  const { home, routes, ask, daemon } = await testHome(context);
  const gateway = await daemon();
  gateway.setRoutes(routes);
  await until('the service responds', ask);
  const [pid = 0] = await running(home);
  process.kill(pid, 'SIGSTOP');
  context.after(() => void (readProcessStat(pid) && process.kill(pid, 'SIGCONT')));
  gateway.end();
  await until('the gateway has exited', async () => (await running(home)).length === 0);
});

test('connections survive a daemon restart, and the new daemon adopts the gateway', async (context) => {
  const { home, routes, ask, talk, daemon } = await testHome(context);
  (await daemon()).setRoutes(routes);
  await until('the service responds', ask);
  const before = await running(home);
  const { socket, say } = await talk();
  const next = await daemon();
  assert.equal(await say('still there?'), 'still there?');
  assert.deepEqual(await running(home), before);
  assert.ok(next.port > 0);
  next.setRoutes(routes);
  assert.equal(await ask(), 'hello');
  socket.close();
});

test('a new version takes over the port without dropping connections', async (context) => {
  const { home, routes, ask, talk, daemon } = await testHome(context);
  (await daemon()).setRoutes(routes);
  await until('the service responds', ask);
  const [old] = await running(home);
  const { socket, say } = await talk();
  await daemon('2.0.0');
  // The new gateway serves requests before any controller has sent it routes.
  for (let count = 0; count < 10; count++) assert.equal(await ask(), 'hello');
  assert.equal(await say('still there?'), 'still there?');
  assert.equal((await running(home)).length, 2);
  socket.close();
  await until('the old gateway has exited', async () => !(await running(home)).includes(old ?? 0));
  assert.equal(await ask(), 'hello');
});

test('a crashed gateway is restarted', async (context) => {
  const { home, routes, ask, daemon } = await testHome(context);
  (await daemon()).setRoutes(routes);
  await until('the service responds', ask);
  const [pid = 0] = await running(home);
  process.kill(pid, 'SIGKILL');
  await until('the gateway has exited', () => readProcessStat(pid) === undefined);
  assert.equal(await until('the service responds again', ask), 'hello');
});

test('the gateway cannot request a key outside the directory of service keys', async () => {
  const keys = serviceKeysIn('/nowhere/services');
  await assert.rejects(keys.read('../ca/key'), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(keys.write('../ca/key', ''), { code: 'INVALID_ARGUMENT' });
});
