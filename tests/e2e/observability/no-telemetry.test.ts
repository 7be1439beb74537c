/** Checks the promise in docs/getting-started/faq.md that Muster sends no telemetry. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

/** Records and drops the packets for addresses outside the LAN. */
const recordingRules = `
table ip outside {
  set contacted { type ipv4_addr; flags dynamic; }
  chain output {
    type filter hook output priority 0;
    ip daddr != { 10.77.0.0/24, 127.0.0.0/8, 224.0.0.0/4, 255.255.255.255 } add @contacted { ip daddr } drop
  }
}`;

/** A DNS server that appends each queried name to a file, and responds with NXDOMAIN. */
const recordingResolver = String.raw`
import re, socket, sys
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
with open(sys.argv[1], "w", buffering=1) as log:
    while True:
        query, client = server.recvfrom(4096)
        print(b".".join(re.findall(rb"[\w-]+", query[12:].split(b"\0")[0])).decode(), file=log)
        server.sendto(query[:2] + b"\x81\x83" + query[4:], client)
`;

const timeServers = new Set(['pool.ntp.org', 'time.cloudflare.com']);

const queryLog = (machine: Machine) => join(machine.directory, 'dns-queries');

/** Gives the machine a default route and a resolver, both of which only record. */
async function recordTraffic({ machine }: MusterNode): Promise<void> {
  const rules = await machine.execute('nft', ['-f', '-'], { stdin: recordingRules });
  assert.equal(rules.exitCode, 0, rules.stderr);
  await machine.expect('ip', 'route', 'add', 'default', 'dev', 'eth0');
  const settings = join(machine.directory, 'resolv.conf');
  await writeFile(settings, 'nameserver 127.0.0.1\n');
  await machine.expect('mount', '--bind', settings, '/etc/resolv.conf');
  machine.start('python3', ['-c', recordingResolver, queryLog(machine)]);
  await until('the resolver records queries', async () => {
    await machine.execute('getent', ['hosts', 'probe.lan']);
    return (await readFile(queryLog(machine), 'utf8').catch(() => '')).includes('probe.lan');
  });
}

describe('a cluster with default settings', () => {
  let nodes: [MusterNode, MusterNode];

  useTestBed(async (bed) => {
    nodes = await bed.cluster(['controller', 'worker'], {}, recordTraffic);
  });

  test('contacts no outside address and resolves no public name except the time servers', async () => {
    const [controller] = nodes;
    await controller.expect('run', '--on', 'worker', '--', 'true');
    const server = ['python3', '-m', 'http.server', '--bind', '127.0.0.1', '$PORT'];
    await controller.expect('deploy', 'web', '--port', 'http', '--', ...server);
    await controller.muster(['doctor']);
    for (const { machine } of nodes) {
      const contacted = await machine.expect('nft', 'list', 'set', 'ip', 'outside', 'contacted');
      assert.doesNotMatch(contacted, /elements/);
      const names = (await readFile(queryLog(machine), 'utf8')).trim().split('\n');
      const publicNames = names.filter((name) => !/^[^.]*$|\.(?:local|lan|arpa)$/.test(name));
      assert.deepEqual(new Set(publicNames).difference(timeServers), new Set());
    }
  });
});
