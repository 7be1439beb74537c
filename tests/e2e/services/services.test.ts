/**
 * End-to-end tests of services: placement, health checks, rollback, ports, draining and removal.
 */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import type { NodeView } from '../../../src/core/nodes/api/nodes.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';
import { codeBlocks } from '../support/tutorial.ts';

/** Python HTTP server that responds with a greeting and its node's name. */
const server = (greeting: string) =>
  `import http.server as s
class H(s.BaseHTTPRequestHandler):
    def do_GET(self):
        import os
        self.send_response(200); self.end_headers()
        self.wfile.write(b"${greeting} from " + os.environ["MUSTER_NODE"].encode())
s.HTTPServer(("127.0.0.1", int(__import__("sys").argv[1])), H).serve_forever()`;

describe('services', () => {
  let controller: MusterNode;
  let other: MusterNode;

  useTestBed(async (bed) => {
    [controller, other] = await bed.cluster(['controller', 'other']);
  });

  const show = (name: string) => controller.json<ServiceView>('services', 'show', name);
  const untilService = async (
    name: string,
    label: string,
    predicate: (service: ServiceView) => boolean,
  ): Promise<ServiceView> => {
    await until(label, async () => predicate(await show(name)));
    return await show(name);
  };
  const nodesOf = ({ tasks = [] }: ServiceView) => tasks.map(({ node }) => node).toSorted();
  const deploy = (script: string, ...flags: readonly string[]) =>
    controller.muster([
      ...['deploy', 'web', '--port', 'http', '--health', 'http:/', ...flags],
      ...['--', 'python3', '-c', script, '$PORT'],
    ]);

  test('replicas are spread across nodes and count as ready only after a health check', async () => {
    const { exitCode, stderr } = await deploy(server('one'), '--replicas', '2');
    assert.equal(exitCode, 0, stderr);
    const web = await show('web');
    assert.deepEqual([web.state, web.ready, nodesOf(web)], ['running', 2, ['controller', 'other']]);
  });

  test('the documented Caddyfile publishes only the listed service, and survives a dead gateway', async () => {
    const { machine } = controller;
    const [, recipe] = await codeBlocks('docs/guides/internet.md');
    const [gateway] = await controller.json<NodeView[]>('nodes', 'list');
    const caddyfile = join(machine.directory, 'Caddyfile');
    await writeFile(
      join(machine.directory, 'muster-ca.pem'),
      await controller.expect('ca', 'show', '--pem'),
    );
    // No public CA is reachable, and the gateway of this machine has the default ports.
    const options = 'local_certs\nskip_install_trust\nadmin off\nhttp_port 9080\nhttps_port 9443';
    await writeFile(
      caddyfile,
      `{\n${options}\n}\n${recipe?.code}`
        .replace('192.168.1.10:443', '127.0.0.1:9')
        .replace('192.168.1.11:443', `${gateway?.address}:${gateway?.gateway_port}`)
        .replace('/etc/caddy', machine.directory),
    );
    const caddy = machine.start('caddy', ['run', '--config', caddyfile], {
      env: { HOME: machine.directory },
      isLongRunning: true,
    });
    const site = ['--resolve', 'web.example.org:9443:127.0.0.1', 'https://web.example.org:9443/'];
    const get = async (...flags: string[]) =>
      (await machine.execute('curl', ['-sk', ...flags, ...site])).stdout;
    await until('Caddy serves the service', async () => (await get()).startsWith('one from'));
    assert.match(await get(), /^one from/);
    assert.doesNotMatch(await get('-H', 'Host: web.local'), /one from/);
    caddy.signal('SIGTERM');
    await caddy.ended;
  });

  test('muster forward opens a local port to the service', async () => {
    const forward = controller.start(['forward', 'web', '4444'], { isLongRunning: true });
    await until('the local port is listening', () => forward.stdout.includes('127.0.0.1:4444'));
    const get = () => controller.machine.expect('curl', '-s', 'http://127.0.0.1:4444/');
    const responses = await until('both replicas are ready during the requests', async () => {
      const pair = [await get(), await get()].toSorted();
      // On a busy machine the other node's link may drop, and both requests then reach this node.
      return (await show('web')).ready === 2 && pair;
    });
    const expected = ['controller', 'other'].map((name) => `one from ${name}`);
    assert.deepEqual(responses, expected);
    forward.signal('SIGINT');
    await forward.ended;
  });

  test('a deployment replaces a volume only while it is empty', async () => {
    const mount = (volume: string) =>
      controller.muster(['deploy', 'notes', '--volume', `${volume}:/data`, '--', 'sleep', '600']);
    assert.equal((await mount('first')).exitCode, 0);
    assert.equal((await mount('second')).exitCode, 0);
    await controller.expect('exec', '--no-stdin', 'notes', '--', 'touch', '/data/.note');
    assert.match((await mount('third')).stderr, /would separate notes from its data/);
    await controller.expect('services', 'remove', 'notes', '--yes');
  });

  test('a failed update is rolled back automatically with the reason', async () => {
    const { exitCode, stderr } = await deploy('print("no such table"); exit(3)');
    assert.equal(exitCode, 1);
    assert.match(stderr, /rolled back: the process exited with status 3: no such table/);
    const web = await show('web');
    assert.deepEqual([web.state, web.ready, web.version], ['running', 2, 1]);
  });

  test('an update to a service without ports is rolled back if the replica exits immediately', async () => {
    const bot = (script: string) => controller.muster(['deploy', 'bot', '--', 'sh', '-c', script]);
    assert.equal((await bot('exec sleep 10000')).exitCode, 0);
    const { exitCode, stderr } = await bot('echo no token; exit 3');
    assert.equal(exitCode, 1);
    assert.match(stderr, /rolled back: the process exited with status 3: no token/);
    const { state, ready, version } = await show('bot');
    assert.deepEqual([state, ready, version], ['running', 1, 1]);
    await controller.expect('services', 'remove', 'bot', '--yes');
  });

  test('a command health check determines readiness', async () => {
    const script = 'echo up >state; exec python3 -m http.server "$PORT"';
    const deployed = await controller.muster([
      ...['deploy', 'asked', '--port', 'http', '--health', 'cmd:grep up state'],
      ...['--', 'sh', '-c', script],
    ]);
    assert.equal(deployed.exitCode, 0, deployed.stderr);
    await controller.expect('services', 'update', 'asked', '--env', 'A=1');
    const failingCheck = ['--health', 'cmd:echo no luck; exit 3', '--health-start', '1s'];
    const { exitCode, stderr } = await controller.muster([
      'services',
      'update',
      'asked',
      ...failingCheck,
    ]);
    assert.equal(exitCode, 1);
    assert.match(stderr, /the command exited with status 3: no luck/);
    // The failed version is skipped: the rollback goes to the one before the last working version.
    await controller.expect('rollback', 'asked');
    const rolledBack = await show('asked');
    assert.deepEqual(
      [rolledBack.state, rolledBack.version, rolledBack.spec?.env],
      ['running', 4, undefined],
    );
    assert.deepEqual(
      rolledBack.previous_versions?.map(({ version }) => version),
      [2],
    );
    await controller.expect('services', 'remove', 'asked', '--yes', '--accept-loss');
  });

  test('with --replicas each, a drained node loses its replica and regains it when undrained', async () => {
    const { exitCode, stderr } = await controller.muster([
      ...['deploy', 'agent', '--replicas', 'each', '--', 'sleep', '10000'],
    ]);
    assert.equal(exitCode, 0, stderr);
    assert.deepEqual(nodesOf(await show('agent')), ['controller', 'other']);
    await controller.expect('nodes', 'drain', 'other');
    await untilService(
      'agent',
      'the replica has left the drained node',
      (it) => nodesOf(it).join() === 'controller',
    );
    await controller.expect('nodes', 'undrain', 'other');
    const all = await untilService('agent', 'the replica is back', ({ ready }) => ready === 2);
    assert.deepEqual([all.replicas, all.state, all.version], [2, 'running', 1]);
    await controller.expect('services', 'scale', 'agent', '1');
    await untilService('agent', 'one replica remains', ({ tasks = [] }) => tasks.length === 1);
    await controller.expect('services', 'remove', 'agent', '--yes');
  });

  test('a linked task reaches the service by name from any node, and nothing else', async () => {
    const { exitCode, stderr } = await controller.muster([
      ...['deploy', 'db', '--port', '5432', '--on', 'other'],
      ...['--', 'python3', '-m', 'http.server', '5432'],
    ]);
    assert.equal(exitCode, 0, stderr);
    const script =
      'curl -sf http://db:5432/ | head -c 9; curl -s http://db.local:80/ || printf " $?"';
    for (const node of ['controller', 'other']) {
      const run = ['run', '--on', node, '--link', 'db:5432', '--', 'sh', '-c', script];
      assert.equal(await controller.expect(...run), '<!DOCTYPE 7');
    }
    await controller.expect('services', 'remove', 'db', '--yes');
  });

  test('a published port reaches the service on its node and on the gateway, and port conflicts are reported', async () => {
    const publish = ['--publish', '5432:tcp'];
    const python = ['--', 'python3', '-m', 'http.server', '5432'];
    const { exitCode, stderr } = await controller.muster([
      'deploy',
      'db',
      '--on=other',
      ...publish,
      ...python,
    ]);
    assert.equal(exitCode, 0, stderr);
    for (const node of [controller, other]) {
      const curlArgs = ['-s', '-o', '/dev/null', '-w', '%{http_code}', 'http://127.0.0.1:5432/'];
      const isResponding = () =>
        node.machine.expect('curl', ...curlArgs).then(
          (status) => status === '200',
          () => false,
        );
      await until('the published port responds', isResponding);
    }
    const second = await controller.muster(['deploy', 'db2', ...publish, ...python]);
    assert.match(second.stderr, /port 5432 is already published/);
    const reservedPort = ['--publish', '7443:tcp', ...python.slice(0, -1), '7443'];
    const reserved = await controller.muster(['deploy', 'own', ...reservedPort]);
    assert.equal(reserved.exitCode, 1);
    assert.match(
      reserved.stderr,
      /cannot publish port 7443 on node \w+: the port is reserved for Muster/,
    );
    await controller.expect('services', 'remove', 'own', '--yes');
    await controller.expect('services', 'remove', 'db', '--yes');
  });

  test('restarting the daemons restarts no replica', async () => {
    const { tasks: before } = await show('web');
    for (const node of [controller, other]) {
      await node.stop();
      await node.up();
    }
    const { tasks: after } = await untilService(
      'web',
      'all replicas are ready',
      ({ ready }) => ready === 2,
    );
    assert.deepEqual(after, before);
  });

  test('a replica on a drained node is replaced before it is stopped', async () => {
    await controller.expect('nodes', 'drain', 'other');
    const isMoved = (web: ServiceView) => nodesOf(web).join() === 'controller,controller';
    const web = await untilService('web', 'both replicas are on the controller', isMoved);
    assert.equal(web.ready, 2);
    await controller.expect('nodes', 'undrain', 'other');
  });

  test('starting a service that was scaled to zero runs one replica', async () => {
    await controller.expect('services', 'scale', 'web', '0');
    await controller.expect('start', 'web');
    const { state, replicas } = await show('web');
    assert.deepEqual([state, replicas], ['running', 1]);
  });

  test('removing a service cancels its replicas and frees its name', async () => {
    const { tasks = [] } = await show('web');
    await controller.expect('services', 'remove', 'web', '--yes');
    for (const { id } of tasks) {
      await controller.untilTask(id, 'is cancelled', ({ state }) => state === 'cancelled');
    }
    assert.deepEqual(await controller.json('services', 'list'), []);
    const { exitCode, stderr } = await deploy(server('two'));
    assert.equal(exitCode, 0, stderr);
  });
});
