/** End-to-end tests of project networks and published ports, on nodes with and without root. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { chown, mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import type { ProjectNetwork } from '../../../src/domain/runtimes/project-network.ts';
import {
  replicaAddress,
  serviceAddress,
} from '../../../src/execution/network/projects/model/topology.ts';
import { until } from '../../support/until.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const nobody = 65_534;
const program = readFileSync(join(import.meta.dirname, '../support/network-member.py'), 'utf8');

/** Responds to every DNS query with 192.0.2.7. */
const nameserver = `import socket
server = socket.socket(type=socket.SOCK_DGRAM); server.bind(("127.0.0.53", 53))
while True:
    query, client = server.recvfrom(512)
    answer = bytes.fromhex("c00c000100010000003c0004c0000207")
    server.sendto(query[:2] + bytes.fromhex("81800001000100000000") + query[12:] + answer, client)`;

const udpClient = `import socket, sys
client = socket.socket(type=socket.SOCK_DGRAM); client.settimeout(2)
client.connect((sys.argv[1], int(sys.argv[2]))); client.send("".join(sys.argv[3:]).encode()); print(client.recv(99).decode(), end="")`;

describe('project networks', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let server: MusterNode;
  /** Started without root. */
  let laptop: MusterNode;
  let outsider: Machine;
  let hostNetwork: string;
  /** The node of each service, and the port on which that node's loopback address reaches it. */
  const places = new Map<string, readonly [MusterNode, number]>();

  const describeNetwork = ({ machine }: MusterNode) =>
    machine.expect(
      'sh',
      '-c',
      'ip -br link; ip route; nft list ruleset; cat /proc/sys/net/ipv4/ip_forward',
    );

  useTestBed(async (testBed) => {
    bed = testBed;
    const resolverFile = join(bed.directory, 'resolv.conf');
    await writeFile(resolverFile, 'nameserver 127.0.0.53\n');
    [controller, server] = await bed.cluster(['controller', 'server'], {}, async ({ machine }) => {
      await machine.expect('mount', '--bind', resolverFile, '/etc/resolv.conf');
      machine.start('python3', ['-c', nameserver]);
    });
    laptop = await bed.node('laptop');
    await mkdir(laptop.home);
    await chown(laptop.home, nobody, nobody);
    // udev gives every user access to this device on ordinary machines.
    const openTun = 'mount -t tmpfs -o mode=755 tun /dev/net && mknod -m 666 /dev/net/tun c 10 200';
    await laptop.machine.expect('sh', '-c', openTun);
    const { code } = await (await controller.client()).request('POST /join/codes', {});
    await laptop.up({ uid: nobody, join: code });
    await untilOnline(controller, 3);
    outsider = await bed.machine('outsider');
    outsider.start('python3', ['-c', program, 'outsider'], { env: { MUSTER_TASK: '-' } });
    hostNetwork = await describeNetwork(server);
  });

  async function deploy(
    name: string,
    node: MusterNode,
    network: Partial<ProjectNetwork> = {},
    ports = {},
  ) {
    const publish = places.get(name)?.[1] ?? 9000 + places.size;
    places.set(name, [node, publish]);
    const number = network.share === undefined ? 7000 : 7100;
    const spec = {
      command: [
        'python3',
        '-c',
        program,
        name,
        ...[number, number + 1, ...(name === 'web' ? [53] : [])].map(String),
      ],
      ports: { control: { number, publish, publish_address: '127.0.0.1' }, ...ports },
      project_network: { project: 'shop', names: [name], networks: ['front'], ...network },
      requirements: { node: node.name },
    };
    await (await controller.client()).request('POST /services', { name, spec });
  }

  /** Makes the service `from` perform the action of `network-member.py` at this path. */
  async function act(from: string, path = ''): Promise<string> {
    const [node, port] = places.get(from) ?? assert.fail(from);
    return (await node.machine.execute('curl', ['-s', '-m30', `127.0.0.1:${port}/${path}`])).stdout;
  }

  const untilReached = (from: string, path: string, name: string, previous = '') =>
    until(`${from} reaches ${name} with ${path}`, async () => {
      const text = await act(from, path);
      return text.startsWith(`${name} `) && text !== previous && text;
    });

  const replicaOf = async (name: string) =>
    (await controller.json<ServiceView>('services', 'show', name)).tasks?.[0]?.id ?? '';

  test('members reach each other by every name on undeclared TCP and UDP ports', async () => {
    await deploy('web', server);
    await deploy('app', server, { names: ['app', 'Shop_App.1'], networks: ['front', 'back'] });
    await deploy('db', server, { networks: ['back'], internal: true });
    await deploy('other', server, { project: 'blog' });
    for (const name of places.keys()) await untilReached(name, '', name);
    for (const path of ['tcp/app/7000', 'tcp/shop_app.1/7001', 'udp/app/7001'])
      assert.match(await act('web', path), /^app /);
    assert.match(await act('db', 'tcp/app/7001'), /^app /);
    assert.match(await act('web', 'tcp/web/7001'), /^web /);
    // The resolver leaves port 53 to the member.
    assert.match(await act('app', 'udp/web/53'), /^web /);
    assert.equal(await act('web', 'dns-tcp/app'), await act('web', 'dns/app'));
    assert.equal(await describeNetwork(server), hostNetwork);
  });

  test('clients of a member do not come from one of its own addresses', async () => {
    assert.equal(await act('web', 'client'), '192.0.0.8');
  });

  test('separate networks and projects cannot reach each other', async () => {
    const addressesOf = async (name: string) => [
      serviceAddress({ project: 'shop', names: [name] }),
      replicaAddress(await replicaOf(name)),
    ];
    const db = await addressesOf('db');
    const web = await addressesOf('web');
    for (const address of db) assert.match(await act('app', `tcp/${address}/7000`), /^db /);
    const attempts = [
      ...db.map((address) => ['web', address] as const),
      ...web.map((address) => ['other', address] as const),
    ].flatMap(([from, address]) =>
      ['tcp', 'udp'].map((kind) => act(from, `${kind}/${address}/7000`)),
    );
    for (const result of await Promise.all(attempts)) assert.match(result, /^failed/);
    assert.match(await act('db', 'dns/web'), /^failed/);
    assert.equal(await act('other', 'dns/web'), '192.0.2.7');
    const fromHost = await server.machine.execute('curl', ['-sm1', `${web[1]}:7000`]);
    assert.notEqual(fromHost.exitCode, 0);
  });

  test('only members outside internal networks have outbound access', async () => {
    const address = bed.lan.addressOf(outsider);
    assert.match(await act('web', `tcp/${address}/7000`), /^outsider /);
    assert.equal(await act('web', 'dns/example.org'), '192.0.2.7');
    assert.match(await act('web', 'tcp/192.0.0.130/9000'), /^failed/);
    for (const path of [`tcp/${address}/7000`, `udp/${address}/7000`, 'dns/example.org'])
      assert.match(await act('db', path), /^failed/);
  });

  test('only the owner of a project can join its network', async () => {
    const created = await controller.expect(
      'keys',
      'create',
      '--role',
      'submitter',
      '--name',
      'eve',
    );
    const [key = ''] = /mk1_\S+/.exec(created) ?? [];
    const post = async (path: string, body: object) => {
      const headers = [
        '-H',
        `authorization: Bearer ${key}`,
        '-H',
        'content-type: application/json',
      ];
      const url = `https://localhost:7443/api/v1/${path}`;
      return await controller.machine.expect(
        'curl',
        '-sk',
        ...headers,
        '-d',
        JSON.stringify(body),
        url,
      );
    };
    const specIn = (project: string) => ({
      command: ['true'],
      project_network: { project, names: ['spy'], networks: ['back'] },
    });
    assert.match(
      await post('tasks', specIn('shop')),
      /PERMISSION_DENIED.*network of the project shop/,
    );
    assert.match(
      await post('services', { name: 'spy', spec: specIn('shop') }),
      /PERMISSION_DENIED/,
    );
    assert.match(await post('tasks', specIn('_networks-ann')), /networks of another owner/);
    // A user who joins first must not receive the traffic of a later project with that name.
    const waiting = { ...specIn('wiki'), start_at: '2999-01-01T00:00:00Z' };
    assert.doesNotMatch(await post('tasks', waiting), /"error"/);
    const client = await controller.client();
    await assert.rejects(client.request('POST /services', { name: 'wiki', spec: specIn('wiki') }), {
      code: 'CONFLICT',
    });
  });

  test('a cached address and a UDP flow follow a service that restarts', async () => {
    await deploy('sidecar', server, { networks: [], share: 'app' });
    const sidecar = await untilReached('web', 'tcp/sidecar/7101', 'sidecar');
    assert.equal(await act('app', 'tcp/127.0.0.1/7101'), sidecar);
    const address = await act('web', 'dns/app');
    const before = await untilReached('web', `flow/${address}/7001`, 'app');
    await controller.expect('services', 'restart', 'app');
    await untilReached('web', `flow/${address}/7001`, 'app', before);
    await untilReached('web', `tcp/${address}/7001`, 'app', before);
    await untilReached('app', 'tcp/127.0.0.1/7101', 'sidecar');
  });

  test('members on other nodes, with or without root, are reachable on every port', async () => {
    await deploy('cache', controller, { networks: ['back'] });
    await deploy('worker', laptop);
    await deploy('queue', laptop);
    await untilReached('worker', 'tcp/queue/7001', 'queue');
    for (const kind of ['tcp', 'udp']) {
      await untilReached('db', `${kind}/cache/7001`, 'cache');
      await untilReached('cache', `${kind}/db/7001`, 'db');
      await untilReached('web', `${kind}/worker/7001`, 'worker');
      await untilReached('worker', `${kind}/web/7001`, 'web');
    }
    assert.equal(await act('worker', 'download/web'), String(20 << 20));
    assert.match(await act('worker', `tcp/${bed.lan.addressOf(outsider)}/7000`), /^outsider /);
    const db = replicaAddress(await replicaOf('db'));
    assert.match(await act('worker', `tcp/${db}/7000`), /^failed/);
  });

  test('a fixed address works across nodes, and a published port shows its real clients', async () => {
    const client = bed.lan.addressOf(outsider);
    for (const [index, node] of [server, laptop].entries()) {
      const name = `fixed${index}`;
      const address = `172.29.142.10${index}`;
      const publish = 9100 + index;
      const ports = {
        tcp: { number: 7001, publish },
        udp: { number: 7001, publish, protocol: 'udp' },
      };
      await deploy(name, node, { addresses: [address, `192.168.200.10${index}`] }, ports);
      await untilReached('web', `tcp/${address}/7001`, name);
      await untilReached('worker', `udp/192.168.200.10${index}/7001`, name);
      await untilReached(name, 'tcp/web/7001', 'web');
      assert.equal(await act('web', `dns/${name}`), address);
      assert.match(await act('db', `tcp/${address}/7001`), /^failed/);
      const get = ({ machine }: MusterNode, path: string) =>
        outsider.expect('curl', '-sm20', `${bed.lan.addressOf(machine)}:${publish}/${path}`);
      assert.equal(await get(node, 'client'), client);
      assert.equal(await get(controller, 'client'), '192.0.0.8');
      assert.match(await get(node, `tcp/${client}/7000`), /^outsider /);
      const target = [bed.lan.addressOf(node.machine), String(publish)];
      assert.equal(await outsider.expect('python3', '-c', udpClient, ...target, 'client'), client);
    }
  });

  test('a project regains outbound access after its slirp4netns is killed', async () => {
    for (const [name, { machine }] of [
      ['web', server],
      ['worker', laptop],
    ] as const) {
      const routers = machine.processes().filter((it) => /^\S*slirp4netns /.test(it.commandLine));
      assert.notEqual(routers.length, 0);
      for (const { pid } of routers) process.kill(pid, 'SIGKILL');
      await untilReached(name, `tcp/${bed.lan.addressOf(outsider)}/7000`, 'outsider');
    }
    await untilReached('web', 'tcp/app/7001', 'app');
    await untilReached('web', 'tcp/worker/7001', 'worker');
  });

  test('every gateway forwards published UDP ports, and a port with an address stays there', async () => {
    for (const { name } of [server, laptop])
      await controller.expect('nodes', 'gateway', name, 'on');
    const published = ['67:7000/udp', '67:7001', '127.0.0.1:68:7001/udp'];
    const flags = ['--on', server.name, ...published.flatMap((text) => ['--publish', text])];
    await controller.expect('deploy', 'boot', ...flags, '--', 'python3', '-c', program, 'boot');
    const request = async (from: Machine, host: string, port: number) =>
      (await from.execute('python3', ['-c', udpClient, host, String(port)])).stdout.startsWith(
        'boot ',
      );
    for (const { machine } of [server, controller]) {
      const address = bed.lan.addressOf(machine);
      await until('the UDP port responds', () => request(outsider, address, 67));
      assert.match(await outsider.expect('curl', '-s', `${address}:67`), /^boot /);
      assert.equal(await outsider.expect('curl', '-s', `${address}:67/client`), '192.0.0.8');
      assert.equal(await request(machine, '127.0.0.1', 68), machine === server.machine);
      assert.equal(await request(outsider, address, 68), false);
      assert.notEqual((await outsider.execute('curl', ['-s', `${address}:9000`])).exitCode, 0);
      const byName = ['-sk', '--resolve', `web.local:443:${address}`, 'https://web.local/'];
      assert.match(await outsider.expect('curl', ...byName), /Service web not found/);
    }
    const { reason } = await controller.json<ServiceView>('services', 'show', 'boot');
    assert.match(
      reason ?? '',
      /port 67\/udp on node laptop: .* requires a node that was started as root/,
    );
    const second = (text: string) =>
      controller.muster(['deploy', 'second', '--publish', text, '--', 'true']);
    assert.match((await second('68/udp')).stderr, /port 68\/udp is already published/);
    assert.match((await second('192.0.2.1:69')).stderr, /no connected node has this address/);
  });

  test('a service shares ports 80 and 443 with the gateway and its tunnels', async () => {
    const pem = join(bed.directory, 'proxy.pem');
    const subject = ['-subj', '/CN=proxy', '-keyout', pem, '-out', pem];
    await controller.machine.expect(
      'openssl',
      'req',
      '-x509',
      '-newkey',
      'ed25519',
      '-nodes',
      ...subject,
    );
    const flags = [
      '--on',
      server.name,
      '--publish',
      '80:7000',
      '--publish',
      '443:7443',
      '--input',
      pem,
    ];
    await controller.expect(
      'deploy',
      'proxy',
      ...flags,
      '--',
      'python3',
      '-c',
      program,
      'proxy',
      '7000',
      '7443',
    );
    const expectPage = async (url: string, page: RegExp) => {
      for (const { machine, name } of [server, controller]) {
        const args = ['-skm10', '--connect-to', `::${bed.lan.addressOf(machine)}:`, url];
        await until(`${url} on ${name} matches ${page}`, async () =>
          page.test((await outsider.execute('curl', args)).stdout),
        );
      }
    };
    await expectPage('http://boot.example.org', /^proxy /);
    await expectPage('https://boot.example.org', /^proxy /);
    await expectPage('https://boot.local', /^boot /);
    await expectPage('http://boot.local', /require HTTPS/);
    await expectPage('https://192.0.2.1', /does not name a service/);
    await controller.expect('services', 'remove', 'proxy', '--yes');
    await expectPage('https://boot.example.org', /^boot /);
    await expectPage('http://boot.example.org', /require HTTPS/);
  });

  test('a project survives restarts of the daemon and of its node without the controller', async () => {
    await controller.powerOff();
    await server.kill();
    const before = await untilReached('web', 'tcp/app/7001', 'app');
    await server.up();
    assert.equal(await act('web', 'tcp/app/7001'), before);
    await server.powerOff();
    await bed.powerOn(server);
    const [bootId = '', proc = ''] = ['boot-id', 'proc'].map((name) =>
      join(server.machine.directory, name),
    );
    await writeFile(bootId, `${randomUUID()}\n`);
    await mkdir(proc);
    // A sandbox can mount /proc only if some proc file system has nothing mounted over it.
    await server.machine.expect('mount', '-t', 'proc', 'proc', proc);
    await server.machine.expect('mount', '--bind', bootId, '/proc/sys/kernel/random/boot_id');
    await server.up();
    await untilReached('web', 'tcp/app/7001', 'app');
    await untilReached('worker', 'tcp/web/7001', 'web');
    await bed.powerOn(controller);
    await controller.up();
    await untilOnline(controller, 3);
  });

  test('removing the services leaves no namespace behind', async () => {
    for (const name of places.keys()) await controller.expect('services', 'remove', name, '--yes');
    for (const { home, machine, name } of [controller, server, laptop]) {
      await until(`${name} has no project network`, async () => {
        const files = await readdir(join(home, 'ports'));
        const isLeft = machine
          .processes()
          .some(({ commandLine }) => /muster-network|slirp4netns|__sockets/.test(commandLine));
        return !isLeft && !files.some((file) => /^project-(member|router)/.test(file));
      });
    }
  });
});
