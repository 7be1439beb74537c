/**
 * End-to-end tests that private service ports are reachable through links but not through the
 * gateway.
 */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

/** Listens on each port in its arguments and responds with `port NUMBER`. */
const server = `import http.server as s, socket, sys, threading
socket.getfqdn = str # The lookup would wait for a DNS server, which the test bed lacks.
class H(s.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.end_headers(); self.wfile.write(b"port %d" % self.server.server_port)
for port in sys.argv[1:]:
    threading.Thread(target=s.ThreadingHTTPServer(("", int(port)), H).serve_forever).start()`;
const serve = (...ports: string[]) => ['python3', '-c', server, ...ports];

describe('private ports', () => {
  let controller: MusterNode;
  let other: MusterNode;
  let directory: string;

  useTestBed(async (bed) => {
    directory = bed.directory;
    [controller, other] = await bed.cluster(['controller', 'other']);
  });

  const curl = async (...args: string[]) =>
    (await controller.machine.execute('curl', ['-sk', '--max-time', '20', ...args])).stdout;
  const get = (name: string, ...flags: string[]) =>
    curl(...flags, '--resolve', `${name}.local:443:127.0.0.1`, `https://${name}.local/`);
  const throughLink = (link: string) =>
    controller.expect(
      'run',
      '--on',
      'controller',
      '--link',
      link,
      '--',
      'curl',
      '-s',
      `http://${link}/`,
    );

  test('a link reaches a private port on another node when no service is public', async () => {
    const flags = ['--expose', '5432', '--on', other.name, '--', ...serve('5432')];
    await controller.expect('deploy', 'db', ...flags);
    const db = await controller.json<ServiceView>('services', 'show', 'db');
    assert.deepEqual([db.url, db.private_ports], [null, ['5432']]);
    await until(
      'the link responds',
      async () => (await throughLink('db:5432').catch(() => '')) === 'port 5432',
    );
  });

  test('the gateway serves only the public ports of a Compose file', async () => {
    const path = join(directory, 'compose.yaml');
    const services = {
      search: { command: serve('9200'), expose: [9200] },
      admin: { command: serve('8081'), ports: ['127.0.0.1:8081:8081'] },
      app: { command: serve('8080', '9000'), ports: ['[::1]:9000:9000', '8080:8080'] },
    };
    const named = Object.entries(services).map(([name, service]) => [
      name,
      { ...service, 'x-muster': { name } },
    ]);
    await writeFile(path, JSON.stringify({ services: Object.fromEntries(named) }));
    const { exitCode, stderr } = await controller.muster(['deploy', '-f', path]);
    assert.equal(exitCode, 0, stderr);
    await until('the gateway serves app', async () => (await get('app')) === 'port 8080');
    for (const protocol of ['--http1.1', '--http2']) {
      assert.equal(await get('app', protocol), 'port 8080');
      assert.equal(await get('app', protocol, '-H', 'host: app:9000'), 'port 8080');
      for (const name of ['search', 'admin', 'db']) {
        assert.match(await get(name, protocol), /Service \S+ not found/);
        assert.match(await get('app', protocol, '-H', `host: ${name}`), /Service \S+ not found/);
      }
    }
    assert.equal(await throughLink('search:9200'), 'port 9200');
    assert.equal(await throughLink('app:9000'), 'port 9000');
    assert.equal(await throughLink('app:8080'), 'port 8080');
  });

  test('a published port never leads to a private port', async () => {
    const deploy = (...flags: string[]) =>
      controller.muster(['deploy', 'mixed', ...flags, '--', ...serve('7000', '7001')]);
    const both = await deploy('--expose', '7000', '--publish', '7000');
    assert.match(both.stderr, /port 7000 cannot be both public and private/);
    assert.equal((await deploy('--expose', '7000', '--publish', '7001')).exitCode, 0);
    await until(
      'the port is open',
      async () => (await curl('http://127.0.0.1:7001/')) === 'port 7001',
    );
    assert.equal(await throughLink('mixed:7000'), 'port 7000');
  });
});
