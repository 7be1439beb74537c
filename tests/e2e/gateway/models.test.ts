/** End-to-end test of three models that take turns on two GPUs behind the model endpoint. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import { until } from '../../support/until.ts';
import { FakeGpus } from '../support/fake-gpus.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

/** Responds with its argument. For a request that contains "hold", it never finishes the response. */
const server = `import http.server, os, sys, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(sys.argv[1].encode())
        if b"hold" in body: time.sleep(3600)
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()`;

describe('models that share GPUs', () => {
  let node: MusterNode;
  let curl: readonly string[] = [];

  useTestBed(async (bed) => {
    node = await bed.node('gpu');
    const gpus = await FakeGpus.plugIn(node.machine);
    await node.up({ env: { PATH: gpus.path } });
  });

  const deploy = (name: string) =>
    node.expect(
      ...[
        'deploy',
        name,
        '--model',
        name,
        '--gpus',
        '1',
        '--cpus',
        '0.1',
        '--idle',
        '1h',
        '--port',
        'http',
      ],
      ...['--', 'python3', '-c', server, name],
    );
  const complete = (model: string) =>
    node.machine.expect('curl', ...curl, '-d', JSON.stringify({ model }));
  const untilSleeping = (expected: string) =>
    until(`only ${expected} sleeps`, async () => {
      const services = await node.json<ServiceView[]>('services', 'list');
      return (
        services.flatMap(({ name, state }) => (state === 'sleeping' ? name : [])).join() ===
        expected
      );
    });

  test('a new model evicts the one that has been idle longest', async () => {
    await deploy('a');
    await deploy('b');
    const key = await node.expect(
      'keys',
      'create',
      '--name',
      'chat',
      '--role',
      'viewer',
      '--scope',
      'gateway',
      '-q',
    );
    const { models_url: url } = await node.json<ServiceView>('services', 'show', 'a');
    curl = [
      '-sSkfN',
      '--noproxy',
      '*',
      '--connect-to',
      '::127.0.0.1:',
      '-H',
      `x-api-key: ${key.trim()}`,
      `${url}/completions`,
    ];
    assert.equal(await until('the gateway routes the model', () => complete('b')), 'b');
    await deploy('c');
    await untilSleeping('a');
  });

  test('a request wakes a model, and never evicts one that is responding', async () => {
    const holding = node.machine.start('curl', [...curl, '-d', '{"model":"b","hold":1}']);
    await until('the response has started', () => holding.stdout === 'b');
    assert.equal(await complete('c'), 'c');
    assert.equal(await complete('a'), 'a');
    await untilSleeping('c');
    assert.equal(holding.child.exitCode, null);
    holding.child.kill();
  });

  test('a model requires sign-in, and its name belongs to one owner', async () => {
    const open = await node.muster(['services', 'update', 'a', '--no-auth', '--yes']);
    assert.match(open.stderr, /a serves models, so it requires sign-in/);
    const key = await node.expect('keys', 'create', '--name', 'other', '--role', 'submitter', '-q');
    const args = ['deploy', 'copy', '--model', 'a', '--port', 'http', '--', 'true'];
    const taken = await node.muster(args, {
      env: { MUSTER_SERVER: '127.0.0.1', MUSTER_API_KEY: key.trim() },
    });
    assert.match(taken.stderr, /the service a of \S+ already serves a/);
  });
});
