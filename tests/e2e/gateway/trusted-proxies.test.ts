/** End-to-end tests of a gateway behind Caddy, which forwards plain HTTP as a tunnel does. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';
import { codeBlocks } from '../support/tutorial.ts';

const echo = `import http.server as s, os
class H(s.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.end_headers()
        self.wfile.write((self.headers["x-forwarded-for"] + " " + self.headers["x-forwarded-proto"]).encode())
s.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), H).serve_forever()`;

/** Like Cloudflare and nginx, this appends to the `X-Forwarded-For` of any client. */
const tunnel = `{
local_certs
skip_install_trust
admin off
http_port 9080
https_port 9443
}
tunnel.example.org, http://tunnel.example.org, web.local {
reverse_proxy 127.0.0.1:80 {
trusted_proxies 0.0.0.0/0
}
}
`;
const remote = '203.0.113.7';
const lan = '192.168.77.7';
const forged = ['-H', `X-Forwarded-For: ${lan}`];

describe('trusted proxies', () => {
  let node: MusterNode;
  let settings = '';

  useTestBed(async (bed) => {
    [node] = await bed.cluster(['gateway'], { env: { MUSTER_ACME_ENABLED: 'off' } });
    const { machine } = node;
    // These routes let curl use addresses that belong to no interface of the node.
    for (const address of [remote, lan])
      await machine.expect('ip', 'route', 'add', 'local', address, 'dev', 'lo');
    const domains = ['--domain', 'tunnel.example.org', '--domain', 'web.example.org'];
    await node.expect('deploy', 'web', '--port', 'http', ...domains, '--', 'python3', '-c', echo);
    const [, recipe, toml] = await codeBlocks('docs/guides/internet.md');
    settings = toml?.code ?? '';
    await writeFile(
      join(machine.directory, 'muster-ca.pem'),
      await node.expect('ca', 'show', '--pem'),
    );
    const caddyfile = join(machine.directory, 'Caddyfile');
    await writeFile(
      caddyfile,
      `${tunnel}${recipe?.code}`
        .replace(/192\.168\.1\.1\d/g, '127.0.0.1')
        .replace('/etc/caddy', machine.directory),
    );
    machine.start('caddy', ['run', '--config', caddyfile], {
      env: { HOME: machine.directory },
      isLongRunning: true,
    });
  });

  /** Returns the body, the status and the target of a redirect. */
  const get = async (from: string, url: string, ...flags: readonly string[]) => {
    const route = ['--interface', from, '--connect-to', '::127.0.0.1:'];
    const args = ['-sk', '-w', ' %{http_code} %{redirect_url}', ...route, ...flags, url];
    return (await node.machine.execute('curl', args)).stdout.trim();
  };
  const untilResponse = (from: string, url: string, expected: string) =>
    until(`${url} returns ${expected}`, async () => (await get(from, url)).endsWith(expected));

  test('by default, no proxy is trusted', async () => {
    await untilResponse(
      remote,
      'https://tunnel.example.org:9443',
      '308 https://tunnel.example.org/',
    );
    await untilResponse(remote, 'https://web.example.org:9443', '127.0.0.1 https 200');
  });

  test('with the documented setting, a service sees the client of a tunnel or proxy', async () => {
    await writeFile(join(node.home, 'muster.toml'), settings);
    await node.kill();
    await node.up();
    for (const name of ['tunnel', 'web'])
      await untilResponse(remote, `https://${name}.example.org:9443`, `${remote} https 200`);
    await untilResponse(
      remote,
      'http://tunnel.example.org:9080',
      '308 https://tunnel.example.org/',
    );
    assert.ok((await node.expect('services', 'logs', 'web', '--access')).includes(remote));
  });

  test('forged headers make no client local or secure', async () => {
    await untilResponse(lan, 'https://web.local:9443', `${lan} https 200`);
    assert.equal(
      await get(remote, 'https://tunnel.example.org:9443', ...forged),
      `${remote} https 200`,
    );
    for (const url of ['https://web.local:9443', 'https://web.local'])
      assert.match(await get(remote, url, ...forged), / 404$/, url);
    assert.match(await get(lan, 'http://web.local', '-H', 'X-Forwarded-Proto: https'), / 308 /);
  });

  test('a request of the proxy without a client is not local', async () => {
    assert.match(await get('127.0.0.1', 'https://web.local'), /trusted_proxies.* 404$/s);
  });
});
