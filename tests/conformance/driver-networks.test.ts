/** Tests that a server in a sandbox's network namespace is reachable only through its node. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { ExecDriver } from '../../src/execution/exec-driver/exec-driver.ts';
import { LoopbackPorts } from '../../src/execution/network/loopback-ports.ts';
import { AttemptNetworks } from '../../src/execution/network/network-namespaces.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSystemRandom } from '../../src/lib/system/random.ts';
import { until } from '../support/until.ts';
import { DriverWorld, makeRoot, removeRoot } from './driver-world.ts';

const isPossible = process.getuid?.() === 0;
const options = isPossible ? {} : { skip: 'creating network namespaces requires root' };

/** An HTTP server that responds with the result of its own outbound connection attempt. */
const server = `
import http.server, socket, sys
class Server(http.server.HTTPServer):
  address_family = socket.AF_INET6 if ':' in sys.argv[1] else socket.AF_INET
class Handler(http.server.BaseHTTPRequestHandler):
  def do_GET(self):
    try: text = socket.create_connection(('198.51.100.7', int(self.path[1:] or 9)), 20).recv(99)
    except OSError as error: text = str(error).encode()
    self.send_response(200); self.end_headers(); self.wfile.write(text)
Server((sys.argv[1], 80 + 8000), Handler).serve_forever()
`;

async function rig(t: TestContext) {
  const root = await makeRoot();
  t.after(() => removeRoot(root));
  const silent = () => undefined;
  const log = { debug: silent, info: silent, warn: silent, error: silent };
  const networks = new AttemptNetworks(join(root, 'home'));
  const driver = new ExecDriver({
    attemptsDirectory: root,
    clock: createSystemClock(),
    log,
    networks,
  });
  const world = new DriverWorld(root, driver);
  const capabilities = await world.start();
  t.after(() => world.end());
  const ports = new LoopbackPorts(createSystemRandom(), new AttemptNetworks(join(root, 'home')));
  const serve = async (address: string, network: 'none' | 'outbound' = 'none') => {
    const { http: host = 0 } = await ports.choose({ http: {} });
    const attempt = await world.launch(['python3', '-c', server, address], {
      isolationLevel: 'sandbox',
      network,
      ports: [{ host, container: 8080 }],
    });
    await until(
      `the server responds on ${address}`,
      async () => (await ports.probe(host, 5000, '/')) === null,
    );
    return { host, attempt };
  };
  return { world, capabilities, ports, serve };
}

async function get(ports: LoopbackPorts, port: number, path: string): Promise<string> {
  const socket = await ports.connect(port);
  let text = '';
  socket.on('data', (bytes: Buffer) => {
    text += String(bytes);
  });
  socket.write(`GET ${path} HTTP/1.0\r\n\r\n`);
  await once(socket, 'end');
  socket.destroy();
  return text.split('\r\n\r\n')[1] ?? '';
}

async function assertRefused(port: number, address: string): Promise<void> {
  await assert.rejects(once(connect(port, address), 'connect'), /ECONNREFUSED/);
}

test('a server on any address is reachable only through its node', options, async (t) => {
  const { world, ports, serve } = await rig(t);
  // All servers use the same port, because each has its own network namespace.
  const served = await Promise.all(['127.0.0.1', '0.0.0.0', '::1', '::'].map((it) => serve(it)));
  const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  for (const { address } of addresses.filter((it) => !it.address.startsWith('fe80'))) {
    for (const port of [8080, ...served.map(({ host }) => host)]) {
      await assertRefused(port, address);
    }
  }
  const [first] = served;
  assert.ok(first);
  assert.match(await get(ports, first.host, '/'), /unreachable/);
  // The server stays reachable across a daemon restart, until its attempt ends.
  await world.driver.stop();
  assert.match(await get(ports, first.host, '/'), /unreachable/);
  await world.start();
  for (const { attempt } of served) {
    assert.equal(await world.driver.adopt(attempt.key, attempt.directory), 'running');
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  }
  assert.match((await ports.probe(first.host, 5000)) ?? '', /ECONNREFUSED|nothing is listening/);
});

test('network access allows outbound connections but no inbound ones', options, async (t) => {
  const { capabilities, ports, serve } = await rig(t);
  if (!capabilities.networkFeatures?.includes('outbound'))
    return t.skip('slirp4netns is not installed');
  const run = promisify(execFile);
  await run('ip', ['address', 'add', '198.51.100.7/32', 'dev', 'lo']);
  t.after(() => run('ip', ['address', 'del', '198.51.100.7/32', 'dev', 'lo']));
  const other = createServer((socket) => socket.end('hello')).listen(0, '198.51.100.7');
  t.after(() => other.close());
  await once(other, 'listening');
  // A TCP server's address is always an AddressInfo.
  const { port } = other.address() as AddressInfo;
  const { host } = await serve('0.0.0.0', 'outbound');
  assert.equal(await get(ports, host, `/${port}`), 'hello');
  await assertRefused(8080, '198.51.100.7');
});
