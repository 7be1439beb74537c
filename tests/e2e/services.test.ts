import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../src/services/api.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { useTestBed } from './support/test-bed.ts';

/** Answers with the name of its node, and what it was told in cookies. */
const server = (greeting: string) =>
  `import http.server as s
class H(s.BaseHTTPRequestHandler):
    def do_GET(self):
        import os
        self.send_response(200); self.end_headers()
        self.wfile.write(b"${greeting} from " + os.environ["MUSTER_NODE"].encode() + self.headers.get("cookie", "").encode())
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
    what: string,
    isIt: (service: ServiceView) => boolean,
  ): Promise<ServiceView> => {
    await until(what, async () => isIt(await show(name)));
    return await show(name);
  };
  const nodesOf = ({ tasks = [] }: ServiceView) => tasks.map(({ node }) => node).toSorted();
  const deploy = (script: string, ...flags: readonly string[]) =>
    controller.muster([
      ...['deploy', 'web', '--port', 'http', '--health', 'http:/', ...flags],
      ...['--', 'python3', '-c', script, '$PORT'],
    ]);

  test('replicas stand on different machines, and each answers before it counts', async () => {
    const { exitCode, stderr } = await deploy(server('one'), '--replicas', '2');
    assert.equal(exitCode, 0, stderr);
    const web = await show('web');
    assert.deepEqual([web.state, web.ready, nodesOf(web)], ['running', 2, ['controller', 'other']]);
  });

  test('a proxy for the internet is told where its nodes are', async () => {
    const options = ['--format', 'caddy', '--domain', 'example.org'];
    const text = await controller.expect('services', 'export', 'web', ...options);
    assert.match(text, /^web\.example\.org \{\n\treverse_proxy( https:\/\/[\d.]+:\d+){2} \{$/m);
  });

  test('a port of it can be opened on the machine of whoever may handle it', async () => {
    const forward = controller.start(['forward', 'web', '4444'], { isLasting: true });
    await until('it listens', () => forward.stdout.includes('127.0.0.1:4444'));
    // Browsers send it there when somebody is signed in at this machine.
    const session = ['--cookie', '__Host-muster_session=abc'];
    const ask = () => controller.machine.expect('curl', '-s', ...session, 'http://127.0.0.1:4444/');
    const answers = await until('both were there while it was used', async () => {
      const pair = [await ask(), await ask()].toSorted();
      // On a busy machine the link to the other one may break: then it leads to this one alone.
      return (await show('web')).ready === 2 && pair;
    });
    const heard = ['controller', 'other'].map(
      (name) => `one from ${name}__Host-muster_session=xxx`,
    );
    assert.deepEqual(answers, heard);
    forward.signal('SIGINT');
    await forward.ended;
  });

  test('a change that does not work is taken back by itself, and says why', async () => {
    const { exitCode, stderr } = await deploy('print("no such table"); exit(3)');
    assert.equal(exitCode, 1);
    assert.match(stderr, /rolled back: it exited with status 3: no such table/);
    const web = await show('web');
    assert.deepEqual([web.state, web.ready, web.version], ['running', 2, 1]);
  });

  test('a change of what listens nowhere is taken back, too, when it ends at once', async () => {
    const bot = (script: string) => controller.muster(['deploy', 'bot', '--', 'sh', '-c', script]);
    assert.equal((await bot('exec sleep 10000')).exitCode, 0);
    const { exitCode, stderr } = await bot('echo no token; exit 3');
    assert.equal(exitCode, 1);
    assert.match(stderr, /rolled back: it exited with status 3: no token/);
    const { state, ready, version } = await show('bot');
    assert.deepEqual([state, ready, version], ['running', 1, 1]);
    await controller.expect('services', 'remove', 'bot', '--yes');
  });

  test('a command beside it says whether it can be used', async () => {
    const script = 'echo up >state; exec python3 -m http.server "$PORT"';
    const deployed = await controller.muster([
      ...['deploy', 'asked', '--port', 'http', '--health', 'cmd:grep up state'],
      ...['--', 'sh', '-c', script],
    ]);
    assert.equal(deployed.exitCode, 0, deployed.stderr);
    await controller.expect('services', 'update', 'asked', '--env', 'A=1');
    const worse = ['--health', 'cmd:echo no luck; exit 3', '--health-start', '1s'];
    const { exitCode, stderr } = await controller.muster(['services', 'update', 'asked', ...worse]);
    assert.equal(exitCode, 1);
    assert.match(stderr, /its check exited with status 3: no luck/);
    // That was no version that worked: what was before the last one is what a rollback leads to.
    await controller.expect('services', 'rollback', 'asked');
    const asked = await show('asked');
    assert.deepEqual([asked.state, asked.version, asked.spec?.env], ['running', 4, undefined]);
    assert.deepEqual(
      asked.previous_versions?.map(({ version }) => version),
      [2],
    );
    await controller.expect('services', 'remove', 'asked', '--yes');
  });

  test('one on each machine: a machine that is drained loses it, and gets it back', async () => {
    const { exitCode, stderr } = await controller.muster([
      ...['deploy', 'agent', '--replicas', 'each', '--', 'sleep', '10000'],
    ]);
    assert.equal(exitCode, 0, stderr);
    assert.deepEqual(nodesOf(await show('agent')), ['controller', 'other']);
    await controller.expect('nodes', 'drain', 'other');
    await untilService('agent', 'it has left', (it) => nodesOf(it).join() === 'controller');
    await controller.expect('nodes', 'undrain', 'other');
    const all = await untilService('agent', 'it is back', ({ ready }) => ready === 2);
    assert.deepEqual([all.replicas, all.state, all.version], [2, 'running', 1]);
    await controller.expect('services', 'scale', 'agent', '1');
    await untilService('agent', 'one is left', ({ tasks = [] }) => tasks.length === 1);
    await controller.expect('services', 'remove', 'agent', '--yes');
  });

  test('whoever names it reaches it by its name, wherever it runs, and nothing else', async () => {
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

  test('a published port leads to it from every machine, and to nothing else', async () => {
    const publish = ['--publish', '5432:tcp'];
    const python = ['--', 'python3', '-m', 'http.server', '5432'];
    const { exitCode, stderr } = await controller.muster(['deploy', 'db', ...publish, ...python]);
    assert.equal(exitCode, 0, stderr);
    for (const node of [controller, other]) {
      const ask = ['-s', '-o', '/dev/null', '-w', '%{http_code}', 'http://127.0.0.1:5432/'];
      const isAnswered = () =>
        node.machine.expect('curl', ...ask).then(
          (status) => status === '200',
          () => false,
        );
      await until('it is open there', isAnswered);
    }
    const second = await controller.muster(['deploy', 'db2', ...publish, ...python]);
    assert.match(second.stderr, /port 5432 is already published/);
    const own = ['--publish', '7443:tcp', ...python.slice(0, -1), '7443'];
    const { stdout } = await controller.muster(['deploy', 'own', ...own]);
    assert.match(
      stdout,
      /running[^]*cannot publish port 7443 on node \w+: the port is reserved for Muster/,
    );
    await controller.expect('services', 'remove', 'own', '--yes');
    await controller.expect('services', 'remove', 'db', '--yes');
  });

  test('a restart of Muster restarts no replica', async () => {
    const { tasks: before } = await show('web');
    for (const node of [controller, other]) {
      await node.stop();
      await node.up();
    }
    const { tasks: after } = await untilService('web', 'all are there', ({ ready }) => ready === 2);
    assert.deepEqual(after, before);
  });

  test('who leaves a drained node is replaced before', async () => {
    await controller.expect('nodes', 'drain', 'other');
    const isMoved = (web: ServiceView) => nodesOf(web).join() === 'controller,controller';
    const web = await untilService('web', 'both are elsewhere', isMoved);
    assert.equal(web.ready, 2);
    await controller.expect('nodes', 'undrain', 'other');
  });

  test('one that was scaled to none starts with one', async () => {
    await controller.expect('services', 'scale', 'web', '0');
    await controller.expect('services', 'start', 'web');
    const { state, replicas } = await show('web');
    assert.deepEqual([state, replicas], ['running', 1]);
  });

  test('it ends with its removal, and another may have the name', async () => {
    const { tasks = [] } = await show('web');
    await controller.expect('services', 'remove', 'web', '--yes');
    for (const { id } of tasks) {
      await controller.untilTask(id, 'is over', ({ state }) => state === 'cancelled');
    }
    assert.deepEqual(await controller.json('services', 'list'), []);
    const { exitCode, stderr } = await deploy(server('two'));
    assert.equal(exitCode, 0, stderr);
  });
});
