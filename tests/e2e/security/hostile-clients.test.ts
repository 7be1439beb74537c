/**
 * Attacks every port of one node with slow readers, pipelining, long runs of one byte, and floods of
 * connections, handshakes and datagrams. See `tests/e2e/support/hostile-client.ts`.
 */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import { gatewayLimits } from '../../../src/apps/gateway/limits.ts';
import { freeDirectPort } from '../../../src/apps/gateway/model/direct-ports.ts';
import { mdnsQuery } from '../../../src/apps/gateway/model/mdns.ts';
import { commands, encodeFrame } from '../../../src/apps/memory/model/frames.ts';
import type { JoinAnswer } from '../../../src/domain/cluster/join-messages.ts';
import { membershipPath } from '../../../src/lib/data-directory.ts';
import { buildFakeCuda } from '../../support/cuda-stand-in.ts';
import { until } from '../../support/until.ts';
import { clientHello, type Hello } from '../support/client-hello.ts';
import { FakeGpus } from '../support/fake-gpus.ts';
import type { Exchange } from '../support/honest-client.ts';
import type { Attack, TcpTarget } from '../support/hostile-client.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const host = '10.77.0.1';
const loopback = '127.0.0.1';
const ports = {
  api: 7443,
  link: 7947,
  gossip: 7946,
  https: 443,
  http: 80,
  direct: freeDirectPort('web', new Set()),
  published: 5000,
  linked: 8000,
  memory: 9999,
  mdns: 5353,
  beacons: 47_100,
} as const;
/** How much the peak memory of one process may grow during an attack. Without backpressure, it takes GiBs. */
const growthBytesMax = 256 << 20;
const logGrowthBytesMax = 16 << 10;

/** An HTTP server that can hold thousands of connections. The response for `/endless` never ends. */
const service = `import asyncio, resource
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
async def serve(reader, writer):
    try:
        head = await reader.readuntil(b"\\r\\n\\r\\n")
        writer.write(b"HTTP/1.1 200 OK\\r\\nconnection: close\\r\\n\\r\\nhello")
        while b"/endless" in head:
            writer.write(bytes(1 << 16)); await writer.drain(); await asyncio.sleep(0)
    except Exception: pass
    writer.close()
class Responder(asyncio.DatagramProtocol):
    def connection_made(self, transport): self.transport = transport
    def datagram_received(self, data, client): self.transport.sendto(b"hello", client)
async def main():
    await asyncio.get_running_loop().create_datagram_endpoint(Responder, ("127.0.0.1", ${ports.published}))
    servers = [await asyncio.start_server(serve, "127.0.0.1", port, backlog=4096) for port in (8000, ${ports.published})]
    await servers[0].serve_forever()
asyncio.run(main())`;

const latin1 = (...parts: readonly Uint8Array[]) => Buffer.concat(parts).toString('latin1');
const get = (path: string, name = 'web.local') => `GET ${path} HTTP/1.1\r\nhost: ${name}\r\n\r\n`;
const httpTemplate = 'GET / HTTP/1.1\r\nhost: web.local\r\nconnection: a,b@c\r\n\r\n';
const http2Pings = {
  alpn: 'h2',
  start: 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0',
  repeated: '\0\0\x08\x06\0\0\0\0\0pingping',
};
const gatewayTarget = {
  streams: [{ repeated: get('/', 'unknown.local') }, { repeated: get('/endless') }],
  template: httpTemplate,
  runBytes: 32_000,
};
const memoryFrame = (command: number, payload = '') =>
  latin1(encodeFrame({ command }, Buffer.from(payload)));
const memoryTarget = {
  port: ports.memory,
  streams: [
    { repeated: memoryFrame(commands.PING) },
    { repeated: memoryFrame(commands.AUTH, 'wrong') },
  ],
  template: `${memoryFrame(commands.AUTH, 'x'.repeat(65_536)).slice(0, -65_536)}@`,
  runBytes: 65_536,
};
const program = (name: string) => join(import.meta.dirname, '../support', name);

describe('hostile clients', () => {
  let bed: TestBed;
  let node: MusterNode;
  let attacker: Machine;
  let honest: Machine;
  let membership: JoinAnswer;
  let apiKey: string;
  let hasGpu: boolean;
  /** The attacked ports, as `tcp 443`. */
  const attacked = new Set<string>();

  useTestBed(async (testBed) => {
    bed = testBed;
    const env = { MUSTER_MEMORY_LEND: '16m' };
    node = await bed.node('target');
    const gpus = await FakeGpus.plugIn(node.machine);
    hasGpu = (await buildFakeCuda(node.machine.directory)) !== null;
    await node.up({ env: { ...env, PATH: gpus.path, LD_LIBRARY_PATH: node.machine.directory } });
    // The kernel can grow a receive buffer to this size. Start with it, so that every run has the worst case.
    await node.machine.expect(
      'sh',
      '-c',
      'echo 4096 33554432 33554432 >/proc/sys/net/ipv4/tcp_rmem',
    );
    attacker = await bed.machine('attacker');
    honest = await bed.machine('honest');
    await attacker.expect(
      'sh',
      '-c',
      'for n in 1 2 3 4 5; do ip address add 10.77.0.10$n/24 dev eth0; done',
    );
    // Sockets in TIME_WAIT would use up the attacker's source ports, which slows down later floods.
    await attacker.expect('sh', '-c', 'echo 0 >/proc/sys/net/ipv4/tcp_max_tw_buckets');
    const publish = [
      '--port',
      '8000',
      '--publish',
      `${ports.published}:${ports.published}`,
      '--publish',
      `${ports.published}/udp`,
    ];
    await node.expect('deploy', 'web', ...publish, '--', 'python3', '-c', service);
    await node.expect('mem', 'alloc', '1m');
    const created = await node.expect('keys', 'create', '--role', 'submitter', '--name', 'ci');
    [apiKey = ''] = /mk1_\S+/.exec(created) ?? [];
    // The daemon wrote this file.
    membership = JSON.parse(readFileSync(membershipPath(node.home), 'utf8')) as JoinAnswer;
    await until('the service is published', () => request(ports.published, get('/'), 'hello'));
  });

  /** Loopback listeners can be reached only from the node's own machine. */
  function exchange(details: Exchange): Promise<string> {
    const machine = details.host === loopback ? node.machine : honest;
    return machine.expect(process.execPath, program('honest-client.ts'), JSON.stringify(details));
  }

  /** Sends a request on a new connection, and asserts that the response contains `expected`. */
  async function request(
    port: number,
    text: string,
    expected: string,
    more: Partial<Exchange> = {},
  ): Promise<true> {
    const response = await exchange({
      host,
      port,
      ...more,
      kind: 'tcp',
      request: text,
      until: expected,
    });
    assert.ok(response.includes(expected), `unexpected response: ${JSON.stringify(response)}`);
    return true;
  }

  /** Returns a field of /proc/PID/status in bytes, for each of the node's processes that listen. */
  function memoryUse(
    field: 'VmRSS' | 'VmHWM',
  ): ReadonlyMap<string, { pid: number; bytes: number }> {
    return new Map(
      node.machine.processes().flatMap(({ pid, commandLine }) => {
        const [, name] = / __(daemon|gateway|memory)\b/.exec(commandLine) ?? [];
        if (name === undefined) return [];
        const [, kib] =
          new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'latin1')) ??
          [];
        return [[`${name} ${pid}`, { pid, bytes: Number(kib) * 1024 }] as const];
      }),
    );
  }

  /**
   * Runs `honestClient` during an attack. Asserts that no process exits and that memory is bounded.
   * @param enter A command prefix that enters the network namespace of an attempt.
   */
  async function withstand(
    context: TestContext,
    attack: Partial<Attack>,
    honestClient: () => Promise<unknown>,
    enter: readonly string[] = [],
  ) {
    if (attack.tcp && enter.length === 0) attacked.add(`tcp ${attack.tcp.port}`);
    for (const { port } of attack.udp ?? []) attacked.add(`udp ${port}`);
    const before = memoryUse('VmRSS');
    // Reset each process's peak.
    for (const { pid } of before.values()) writeFileSync(`/proc/${pid}/clear_refs`, '5');
    const logBytes = statSync(node.logPath).size;
    const [machine, network] =
      attack.host?.startsWith('127.') === true ? [node.machine, '127.0.0'] : [attacker, '10.77.0'];
    const [command, ...args] = [
      ...enter,
      process.execPath,
      program('hostile-client.ts'),
      JSON.stringify({ host, network, ...attack }),
    ];
    const running = machine.start(command, args);
    try {
      await until('the attack is sustained', () => running.stdout !== '' || running.stderr !== '');
      assert.equal(running.stderr, '');
      await honestClient();
    } finally {
      running.signal('SIGKILL');
      await running.ended;
    }
    // Let the peak include the handling of the connections that the attacker's exit has reset.
    if (attack.tcp) await honestClient();
    const peaks = memoryUse('VmHWM');
    const growth = [...before].map(
      ([name, { bytes }]) => [name, (peaks.get(name)?.bytes ?? Number.NaN) - bytes] as const,
    );
    context.diagnostic(growth.map(([name, bytes]) => `${name}: +${bytes >> 20} MiB`).join(', '));
    for (const [name, bytes] of growth)
      assert.ok(bytes < growthBytesMax, `${name} grew by ${bytes} bytes`);
    assert.ok(statSync(node.logPath).size - logBytes < logGrowthBytesMax, node.log());
  }

  async function untilAudited(action: string, source: string): Promise<void> {
    await until(`${action} from ${source} is audited`, async () => {
      const entries = await (await node.client()).all('GET /audit');
      return entries.some(
        (entry) => entry.action === action && entry.source === source && entry.result === 'denied',
      );
    });
  }

  test('every TLS port rejects old protocol versions and weak cipher suites', async () => {
    const isAccepted = async (port: number, hello: Hello) => {
      const sent = {
        kind: 'tcp',
        host,
        port,
        request: latin1(clientHello(hello)),
        until: '',
      } as const;
      return (await exchange(sent).catch(() => '')).startsWith('\x16');
    };
    // CBC, 3DES, RC4 and NULL suites, and suites without forward secrecy.
    const suites = [
      0xc009, 0xc00a, 0xc023, 0xc024, 0xc013, 0xc014, 0xc008, 0xc007, 0xc006, 0x2f, 0x9c,
    ];
    for (const port of [ports.api, ports.link, ports.https, ports.memory]) {
      const results = await Promise.all([
        isAccepted(port, { version: 'TLSv1.3', suites: [0x1301], keyShare: randomBytes(32) }),
        isAccepted(port, { version: 'TLSv1.2', suites: [0xc02b] }),
        isAccepted(port, { version: 'TLSv1.2', suites }),
        isAccepted(port, { version: 'TLSv1.1', suites }),
      ]);
      assert.deepEqual(results, [true, port !== ports.link, false, false], `port ${port}`);
    }
  });

  test('the API server withstands hostile clients', async (context) => {
    const streams = [{ repeated: get('/ca.pem', host) }, http2Pings];
    const tcp = { port: ports.api, isTls: true, streams, template: httpTemplate, runBytes: 16_000 };
    await withstand(context, { tcp }, () =>
      request(ports.api, get('/health', host), ' 200 ', { tls: {} }),
    );
  });

  test('the control link port withstands hostile clients, and audits them', async (context) => {
    const tcp = {
      port: ports.link,
      isTls: true,
      streams: [{ repeated: '{}\n' }],
      template: '@\n',
      runBytes: 1 << 20,
    };
    const tls = {
      key: node.tlsCredentials().key,
      cert: membership.certificate_pem,
    };
    await withstand(context, { tcp }, () => request(ports.link, '{}\n', '"error"', { tls }));
    await untilAudited('link.connect', '10.77.0.101');
  });

  test('the gossip ports withstand hostile clients', async (context) => {
    // The header of an encrypted stream of 4 MiB.
    const start = '\x0a\0\x40\0\0';
    const tcp = {
      port: ports.gossip,
      isTls: false,
      streams: [{ start, repeated: '\x01' }],
      template: `${start}@`,
      runBytes: 1 << 20,
    };
    const udp = [{ host, port: ports.gossip, prefix: '\x01', bytesMax: 65_507 }];
    await withstand(context, { tcp, udp }, async () => {
      const from = bed.lan.addressOf(honest);
      const response = await exchange({
        kind: 'gossip',
        host,
        port: ports.gossip,
        key: membership.gossip_key ?? '',
        from,
      });
      assert.match(response, /^acknowledged/);
    });
  });

  test('the beacon ports withstand hostile clients', async (context) => {
    const udp = [
      { host: '239.77.77.77', port: ports.beacons, prefix: '{"', bytesMax: 1400 },
      { host, port: ports.beacons + 1, prefix: '{"', bytesMax: 65_507 },
    ];
    await withstand(context, { udp }, async () => {
      const neighbour = await bed.node('neighbour');
      await neighbour.up();
      await until('the neighbour is discovered', async () =>
        JSON.stringify(await (await node.client()).request('GET /network')).includes('"neighbour"'),
      );
      await neighbour.powerOff();
    });
  });

  test('the mDNS responder withstands hostile clients', async (context) => {
    const query = latin1(mdnsQuery('web.local'));
    const group = { host: '224.0.0.251', port: ports.mdns };
    await withstand(context, { udp: [{ ...group, prefix: query, bytesMax: 9000 }] }, async () => {
      const from = bed.lan.addressOf(honest);
      assert.match(await exchange({ kind: 'udp', ...group, request: query, from }), /muster/);
    });
  });

  test("the gateway's HTTPS port withstands hostile clients, and audits rejected tunnels", async (context) => {
    const streams = [
      ...gatewayTarget.streams,
      http2Pings,
      { alpn: 'muster-tunnel/1', repeated: 'a\n' },
    ];
    const tcp = { ...gatewayTarget, port: ports.https, isTls: true, streams };
    const tls = { servername: 'web.local' };
    await withstand(context, { tcp }, () => request(ports.https, get('/'), 'hello', { tls }));
    await untilAudited('tunnel.connect', '10.77.0.101 via target');
  });

  test("the gateway's HTTP port withstands hostile clients", async (context) => {
    const tcp = { ...gatewayTarget, port: ports.http, isTls: false };
    await withstand(context, { tcp }, () => request(ports.http, get('/'), ' 308 '));
  });

  test('a direct port withstands hostile clients', async (context) => {
    const name = `${host}:${ports.direct}`;
    const streams = [{ repeated: get('/', 'unknown.local') }, { repeated: get('/endless', name) }];
    const tcp = { ...gatewayTarget, streams, port: ports.direct, isTls: false };
    await withstand(context, { tcp }, () => request(ports.direct, get('/', name), 'hello'));
  });

  test('a published port withstands hostile clients', async (context) => {
    // The gateway parses a ClientHello on a published port.
    const template = '\x16\x03\x01\x3e\x80\x01\0\x3e\x7c@';
    const tcp = {
      ...gatewayTarget,
      port: ports.published,
      isTls: false,
      template,
      runBytes: 15_996,
    };
    await withstand(context, { tcp }, () => request(ports.published, get('/'), 'hello'));
  });

  test('a published UDP port withstands hostile clients', async (context) => {
    const target = { host, port: ports.published };
    const udp = [{ ...target, prefix: '', bytesMax: 65_507, sourcePorts: 5000 }];
    const descriptors = () => {
      const [, gateway] =
        [...memoryUse('VmRSS')].find(([name]) => name.startsWith('gateway')) ?? [];
      return readdirSync(`/proc/${gateway?.pid}/fd`).length;
    };
    const before = descriptors();
    await withstand(context, { udp }, async () => {
      const from = bed.lan.addressOf(honest);
      assert.equal(await exchange({ kind: 'udp', ...target, request: 'x', from }), 'hello');
      assert.ok(descriptors() - before < gatewayLimits.udpSessionsMax + 300);
    });
  });

  for (const [name, address, source] of [
    ['network', host, '10.77.0.101'],
    ['loopback', loopback, '127.0.0.101'],
  ] as const) {
    test(`the memory server withstands hostile ${name} clients, and audits wrong keys`, async (context) => {
      const tcp: TcpTarget = { ...memoryTarget, isTls: address === host };
      const via = { host: address, ...(tcp.isTls && { tls: {} }) };
      await withstand(context, { host: address, tcp }, () =>
        request(ports.memory, memoryFrame(commands.AUTH, apiKey), 'key:ci', via),
      );
      await untilAudited('memory.connect', `${source} via target`);
    });
  }

  test('the GPU memory server withstands hostile clients', async (context) => {
    if (!hasGpu) return context.skip('needs gcc');
    await until('the GPU is lent', () => node.expect('mem', 'alloc', '1m', '--gpu'));
    const table = await node.machine.expect('ss', '-Hlntp');
    const pid = (await node.machine.expect('pgrep', '-f', '__memory .* gpu$')).trim();
    const port = Number(new RegExp(`:(\\d+) .*pid=${pid},`).exec(table)?.[1]);
    await withstand(context, { tcp: { ...memoryTarget, port, isTls: true } }, () =>
      request(port, memoryFrame(commands.AUTH, apiKey), 'key:ci', { tls: {} }),
    );
  });

  test('a linked port withstands a hostile task', async (context) => {
    const task = await node.submit(
      ['--cpus', '0.1', '--link', `web:${ports.linked}`],
      'sleep',
      '6543',
    );
    const pid = await until('the task runs', () =>
      node.machine.expect('pgrep', '-xf', 'sleep 6543'),
    );
    const enter = ['nsenter', `--net=/proc/${pid.trim()}/ns/net`];
    const inside = (...command: readonly string[]) =>
      node.machine.expect('env', ...enter, ...command);
    const [, address = ''] = await until(
      'the gateway listens for the task',
      async () =>
        new RegExp(`([\\d.]+):${ports.linked} `).exec(await inside('ss', '-Hlnt')) ?? undefined,
    );
    const tcp = { ...gatewayTarget, port: ports.linked, isTls: false };
    const honestClient = async () => {
      assert.equal(await inside('curl', '-s', `http://${address}:${ports.linked}/`), 'hello');
      await request(ports.https, get('/'), 'hello', { tls: { servername: 'web.local' } });
    };
    await withstand(context, { host: address, tcp }, honestClient, enter);
    await node.expect('tasks', 'cancel', task);
  });

  test('guesses of a join code are throttled and audited', async () => {
    const guess = get('/api/v1/join/executables/linux-x64?invitation=0123456789', host);
    await request(ports.api, guess.repeat(6), ' 429 ', { tls: {} });
    await untilAudited('code.use', bed.lan.addressOf(honest));
  });

  test('the tests above have attacked every port on which the node listens', async () => {
    const table = await node.machine.expect(
      'ss',
      '--no-header',
      '--listening',
      '--numeric',
      '--tcp',
      '--udp',
    );
    const listening = table
      .trim()
      .split('\n')
      .map((line) => line.split(/\s+/))
      .map(([protocol, , , , local = '']) => `${protocol} ${local.split(':').at(-1)}`);
    assert.deepEqual([...new Set(listening)].toSorted(), [...attacked].toSorted(), table);
  });
});
