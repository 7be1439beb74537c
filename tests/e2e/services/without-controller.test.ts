/** End-to-end tests of workers that keep their services running while the controller is off. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { chown, mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import type { ServiceRoutes } from '../../../src/apps/gateway/model/routes.ts';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import { serviceUids } from '../../../src/lib/system/service-users.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { addFollowers, describeForControllers } from '../support/controllers.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const nobody = 65_534;
const password = ['open', 'sesame'].join('-');

/** An HTTP server that responds with a random id of its run, and fails on request. */
const program = `import http.server as s, os, urllib.request, uuid
run, status = uuid.uuid4().hex, 200
print("started", run)
class H(s.BaseHTTPRequestHandler):
    def log_message(self, *args): pass
    def do_GET(self):
        global status
        text = run
        if self.path == "/secret": text = os.environ["PASSWORD"]
        if self.path == "/link": text = urllib.request.urlopen("http://api/").read().decode()
        if self.path == "/write": open("/data/file", "w").write("kept")
        if self.path == "/read": text = open("/data/file").read()
        self.send_response(status); self.send_header("content-length", len(text)); self.end_headers()
        self.wfile.write(text.encode())
        if self.path == "/exit": os._exit(3)
        if self.path == "/sick": status = 500
s.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), H).serve_forever()`;

describeForControllers('workers without a controller', (controllerCount) => {
  let bed: TestBed;
  let controller: MusterNode;
  let followers: readonly MusterNode[];
  /** Started as root. It runs `db`, which has a volume and a link, and `site`, which runs an image. */
  let server: MusterNode;
  /** Started without root. It runs `api` on the host network. */
  let laptop: MusterNode;

  const optionsOf = (node: MusterNode) => ({
    // The state of a container engine is on the host, where a simulated reboot does not reset it.
    env: { MUSTER_GATEWAY_PORT: '8443', MUSTER_WORKER_ISOLATION_MAX: 'sandbox' },
    ...(node === laptop && { uid: nobody }),
  });

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller] = await bed.cluster(['controller']);
    [server, laptop] = [await bed.node('server'), await bed.node('laptop')];
    await mkdir(laptop.home);
    await chown(laptop.home, nobody, nobody);
    for (const node of [server, laptop]) {
      const { code } = await (await controller.client()).request('POST /join/codes', {});
      await node.up({ ...optionsOf(node), join: code });
    }
    await untilOnline(controller, 3);
    for (const { name } of [server, laptop])
      await controller.expect('nodes', 'gateway', name, 'on');
    followers = await addFollowers(bed, controller, controllerCount);
    await writeFile(
      join(bed.directory, 'ca.pem'),
      await server.machine.expect('curl', '-sk', 'https://localhost:7443/ca.pem'),
    );
  });

  /** Requests a path through a node's gateway and verifies the certificate. Returns '' on failure. */
  async function get(node: MusterNode, service: string, path = '/'): Promise<string> {
    const host = `${service}.local:8443`;
    const flags = [
      '-sf',
      '-m',
      '10',
      '--cacert',
      join(bed.directory, 'ca.pem'),
      '--resolve',
      `${host}:127.0.0.1`,
    ];
    return (await node.machine.execute('curl', [...flags, `https://${host}${path}`])).stdout;
  }

  const untilServed = (node: MusterNode, service: string, path = '/', previous = '') =>
    until(`${service} responds at ${node.name}`, async () => {
      const text = await get(node, service, path);
      return text !== '' && text !== previous && text;
    });

  const replicasOn = async (node: MusterNode) =>
    (await (await node.client()).request('GET /node/replicas')).replicas;
  const savedOn = async (node: MusterNode) =>
    (await readdir(join(node.home, 'replicas'))).filter((name) => name !== 'key');

  /** Kills every process of the machine, and starts it with another boot ID, but without its node. */
  async function reboot(node: MusterNode): Promise<void> {
    await node.powerOff();
    await bed.powerOn(node);
    const bootId = join(node.machine.directory, 'boot-id');
    const proc = join(node.machine.directory, 'proc');
    await writeFile(bootId, `${randomUUID()}\n`);
    await mkdir(proc, { recursive: true });
    // A sandbox can mount /proc only if some proc file system has nothing mounted over it.
    await node.machine.expect('mount', '-t', 'proc', 'proc', proc);
    await node.machine.expect('mount', '--bind', bootId, '/proc/sys/kernel/random/boot_id');
  }

  test('a node saves a replica and its secrets where only the daemon can read them', async (t) => {
    const script = join(bed.directory, 'server.py');
    await writeFile(script, program);
    await controller.muster(['secrets', 'set', 'PASSWORD'], { stdin: password });
    const deploy = (name: string, ...flags: readonly string[]) =>
      controller.expect(
        ...[
          'deploy',
          name,
          '--port',
          'http',
          '--health',
          'http:/',
          '--secret',
          'PASSWORD',
          ...flags,
        ],
        ...['--input', script, '--', 'python3', 'server.py'],
      );
    const image = await makeImage(t, { files: { 'www/index.html': 'from the image' } });
    const httpd = ['sh', '-c', 'exec httpd -f -p "127.0.0.1:$PORT" -h /www'];
    await deploy('api', '--on', 'laptop', '--host-network');
    await deploy('db', '--on', 'server', '--volume', 'data:/data', '--link', 'api');
    await controller.expect(
      'deploy',
      'site',
      '--on',
      'server',
      '--image',
      image,
      '--port',
      'http',
      '--',
      ...httpd,
    );
    await untilServed(server, 'db', '/write');
    for (const [node, uid, count] of [
      [server, serviceUids.daemon, 2],
      [laptop, nobody, 1],
    ] as const) {
      await until('the replicas are saved', async () => (await savedOn(node)).length === count);
      for (const name of ['', ...(await readdir(join(node.home, 'replicas')))]) {
        const found = await stat(join(node.home, 'replicas', name));
        assert.deepEqual([found.uid, found.mode & 0o077], [uid, 0], name);
      }
      // No client has requested these certificates.
      for (const name of ['api', 'db', 'site'])
        await until(`${node.name} has a certificate`, () =>
          stat(join(node.home, 'services', `${name}.pem`)),
        );
    }
  });

  test('a node restarts a replica that exits or fails its health checks', async () => {
    await untilServed(laptop, 'api');
    // One follower remains, without a majority.
    for (const node of [...followers.slice(1), controller]) await node.powerOff();
    const db = await get(server, 'db', '/exit');
    const api = await get(laptop, 'api', '/sick');
    assert.ok(db !== '' && api !== '');
    await untilServed(laptop, 'db', '/', db);
    await untilServed(server, 'api', '/', api);
    assert.equal(await get(laptop, 'api', '/secret'), password);
  });

  test('after a reboot, a node starts its replicas and its gateway', async () => {
    const saved = await readFile(join(laptop.home, 'services', 'routes.json'), 'utf8');
    const { services } = (JSON.parse(saved) as { value: ServiceRoutes }).value;
    const port = services.find(({ name }) => name === 'api')?.replicas[0]?.port;
    await Promise.all([reboot(server), reboot(laptop)]);
    // A power cut can lose the attempt directories, and another program can take a replica's port.
    await rm(join(laptop.home, 'attempts', 'active'), { recursive: true });
    laptop.machine.start('python3', ['-m', 'http.server', '-b', '127.0.0.1', String(port)], {
      isLongRunning: true,
    });
    await until('the port is taken', () =>
      laptop.machine.expect('curl', '-s', `127.0.0.1:${port}`),
    );
    await Promise.all([server.up(optionsOf(server)), laptop.up(optionsOf(laptop))]);
    for (const node of [server, laptop]) {
      assert.equal(await untilServed(node, 'db', '/read'), 'kept');
      assert.equal(await untilServed(node, 'db', '/secret'), password);
      assert.equal(await untilServed(node, 'api', '/secret'), password);
      assert.equal(await untilServed(node, 'site'), 'from the image');
    }
    assert.equal(await get(server, 'db', '/link'), await untilServed(laptop, 'api'));
  });

  test('logs and doctor work, and report that the controller is unreachable', async () => {
    const { task_id: id = '' } =
      (await replicasOn(server)).find(({ service }) => service === 'db') ?? {};
    const [status, all, last, doctor] = await Promise.all([
      server.muster(['status']),
      server.muster(['services', 'logs', 'db']),
      server.muster(['logs', id, '--lines', '1']),
      laptop.muster(['doctor'], { env: { MUSTER_NTP_SERVERS: '' } }),
    ]);
    assert.match(status.stdout, /^db +\S+ +running/m, status.stderr);
    assert.match(all.stdout, /^(started \w+\n){3}$/);
    assert.match(all.stderr, /no controller is reachable; showing only the replicas on this node/);
    assert.equal(last.stdout, `started ${await get(server, 'db')}\n`);
    assert.equal(doctor.exitCode, 1);
    assert.match(doctor.stdout, /^BLOCKER +no (controller|leader) is reachable/m);
    assert.match(doctor.stdout, /replica \w+ of api is running \(restarts: 2\)/);
  });

  test('a replica is not restarted while its volume is missing', async () => {
    const volume = join(server.home, 'attempts', 'volumes', 'data');
    await rename(volume, `${volume}-away`);
    await get(server, 'db', '/exit');
    const isReported = async () =>
      (await replicasOn(server)).some(({ reason }) =>
        reason?.startsWith('the volume data is missing'),
      );
    await until('the missing volume is reported', isReported);
    await rename(`${volume}-away`, volume);
    assert.equal(await untilServed(server, 'db', '/read'), 'kept');
  });

  test('the returning controller keeps the restarted replicas', async () => {
    const run = await get(laptop, 'api');
    await bed.powerOn(controller);
    await controller.up();
    const [task] = await until('the replica is ready', async () => {
      const { ready, tasks = [] } = await controller.json<ServiceView>('services', 'show', 'api');
      return ready === 1 && tasks;
    });
    const { attempt, reason } = await controller.task(task?.id ?? '');
    assert.deepEqual(
      [attempt, reason],
      [1, 'restarted 2 times by its node while the controller was unreachable'],
    );
    assert.equal(await untilServed(server, 'api'), run);
  });

  test('a saved replica and its secrets are deleted when the replica is stopped', async () => {
    await controller.expect('services', 'stop', 'api');
    await until('the saved replica is deleted', async () => (await savedOn(laptop)).length === 0);
    await server.down('--kill-tasks');
    assert.deepEqual(await savedOn(server), []);
  });
});
