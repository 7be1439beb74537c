import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../src/services/api.ts';
import { until } from '../support/until.ts';
import type { Machine } from './support/machine.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, useTestBed } from './support/test-bed.ts';

/** Answers once, or for ever. */
const server = `import http.server as s, os, time, sys
class H(s.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.end_headers()
        self.wfile.write(b"hello from " + os.environ["MUSTER_NODE"].encode() + b"\\n")
        while self.path == "/ticks":
            self.wfile.write(b"tick\\n"); time.sleep(0.05)
s.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), H).serve_forever()`;

/** Asks the network as a phone does. */
const lookUp = `
  const { whoHas } = await import(process.argv[1]);
  const { createSystemClock } = await import(process.argv[2]);
  console.log((await whoHas('web.local', createSystemClock())).join());
  process.exit();`;
/** Opens a page again and again, and tells of each that did not come. */
const visit = `
  const { request } = require('node:https');
  const [host, caPath] = process.argv.slice(1);
  const ca = require('node:fs').readFileSync(caPath);
  const options = { host, ca, servername: 'web.local', headers: { host: 'web.local' } };
  const say = (word) => console.log(word);
  setInterval(() => {
    request(options, (answer) => {
      say(answer.statusCode === 200 ? 'good' : 'bad ' + answer.statusCode);
      answer.resume();
    }).on('error', (error) => say('bad ' + error.message)).end();
  }, 20);`;
const module = (path: string) => join(import.meta.dirname, '../../src', path);

describe('a service, for a person with a browser', () => {
  let bed: TestBed;
  let phone: Machine;
  let first: MusterNode;
  let nas: MusterNode;
  let pi: MusterNode;
  let caPath: string;

  useTestBed(async (made) => {
    bed = made;
    [first, nas, pi] = await bed.cluster(['first', 'nas', 'pi']);
    phone = await bed.machine('phone');
    caPath = join(bed.directory, 'ca.pem');
    await writeFile(caPath, await first.expect('ca', 'show', '--pem'));
    const command = ['--', 'python3', '-c', server, '$PORT'];
    const told = await first.expect('deploy', 'web', '--node', 'nas', '--port', 'http', ...command);
    assert.match(told, /^URL +https:\/\/web\.local$/m);
  });

  /** What curl, which trusts the CA, does with a page of the service at this address. */
  const curl = (address: string, path = '/') => [
    ...['--silent', '--show-error', '--no-buffer', '--cacert', caPath],
    ...['--resolve', `web.local:443:${address}`, `https://web.local${path}`],
  ];
  const open = async (node: MusterNode) => {
    const address = bed.lan.addressOf(node.machine);
    return (await phone.execute('curl', [...curl(address), '--max-time', '20'])).stdout;
  };

  test('opens by its name, wherever it runs, without a DNS server and without a warning', async () => {
    const args = ['-e', lookUp, module('gateway/mdns-lookup.ts')];
    const clock = module('lib/system/clock.ts');
    const found = await until('somebody has the name', async () => {
      const { stdout } = await phone.execute(process.execPath, [...args, clock]);
      return stdout.trim() !== '' && stdout.trim().split(',');
    });
    const members = bed.nodes.map(({ machine }) => bed.lan.addressOf(machine));
    assert.ok(found.every((address) => members.includes(address)));
    for (const node of [first, nas, pi]) {
      await until(
        `it opens at ${node.name}`,
        async () => (await open(node)) === 'hello from nas\n',
      );
    }
  });

  test('stays open while Muster restarts on every machine', async () => {
    const args = curl(bed.lan.addressOf(pi.machine), '/ticks');
    const reading = phone.start('curl', args, { isLasting: true });
    await until('it ticks', () => reading.stdout.includes('tick'));
    for (const node of [pi, nas, first]) {
      await node.stop();
      const before = reading.stdout.length;
      await until('it ticks without the daemon', () => reading.stdout.length > before);
      await node.up();
    }
    const before = reading.stdout.length;
    await until('it still ticks', () => reading.stdout.length > before);
    assert.equal(reading.child.exitCode, null);
    assert.equal(await open(pi), 'hello from nas\n');
  });

  test('no page fails to come while a machine with a replica loses its power', async () => {
    const command = ['--', 'python3', '-c', server, '$PORT'];
    await first.expect('deploy', 'web', '--replicas', '3', '--port', 'http', ...command);
    const args = ['-e', visit, bed.lan.addressOf(first.machine), caPath];
    const visitor = phone.start(process.execPath, args, { isLasting: true });
    const count = () => visitor.stdout.split('good').length;
    await until('pages come', () => count() > 100);
    const { tasks = [] } = await first.json<ServiceView>('services', 'show', 'web');
    const lost = [nas, pi].find(({ name }) => tasks.some(({ node }) => node === name));
    assert.ok(lost, 'all replicas are on one machine');
    await lost.powerOff();
    const before = count();
    await until('the machine is missed', async () => (await first.status()).nodes.online === 2);
    await until('pages still come', () => count() > before + 500);
    visitor.signal('SIGKILL');
    assert.doesNotMatch(visitor.stdout, /bad .*/);
  });
});
