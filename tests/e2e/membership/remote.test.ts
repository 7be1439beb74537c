/** End-to-end tests of machines outside the LAN: behind NAT, behind an HTTP proxy and on a VPN. */

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { MemberView } from '../../../src/cluster/membership/gossip/api.ts';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import type { DoctorReport } from '../../../src/observability/doctor/model/diagnose.ts';
import { until } from '../../support/until.ts';
import { untilLeader, untilRedundant } from '../support/controllers.ts';
import { execute } from '../support/execute.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const skip = spawnSync('tinyproxy', ['-v']).status !== 0 && 'tinyproxy is not installed';
const publicAddress = '198.51.100.1';
const password = 'hunter2-of-the-proxy';
const proxyWith = (secret: string) => ({ HTTPS_PROXY: `http://me:${secret}@192.168.2.1:3128` });
const server = `import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = b'x' * int(self.path[1:])
        self.send_response(200); self.send_header('content-length', len(body)); self.end_headers()
        self.wfile.write(body)
http.server.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()`;

const sh = (machine: Machine, script: string) => machine.expect('sh', '-ec', script);

/** Requests some bytes from the service on a node through a gateway, and returns how many arrived. */
async function get(gateway: MusterNode, { name }: MusterNode, bytes: number): Promise<number> {
  const target = `--resolve on-${name}.local:443:127.0.0.1 https://on-${name}.local/${bytes}`;
  return Number(await sh(gateway.machine, `curl -fsk -m 60 ${target} | wc -c`));
}

/** Connects two machines with an interface of this name. They get the addresses `.1` and `.2`. */
async function cable(name: string, network: string, one: Machine, other: Machine): Promise<void> {
  const pair = `link add ${name} netns ${one.firstPid} type veth peer name ${name} netns ${other.firstPid}`;
  assert.equal((await execute('ip', pair.split(' '))).stderr, '');
  for (const [at, machine] of [one, other].entries())
    await sh(machine, `ip address add ${network}.${at + 1}/24 dev ${name}; ip link set ${name} up`);
}

/**
 * The controller "hub" and the node "near" share a LAN, whose router forwards only port 443. A second
 * router serves the other site. It masquerades for "far", and offers "office" only a proxy with a password.
 * The borrowed machine "vpn" reaches the controller only over a second interface.
 */
describe('machines outside the LAN', { skip }, () => {
  let bed: TestBed;
  let gate: Machine;
  let hub: MusterNode;
  let near: MusterNode;
  let far: MusterNode;
  let office: MusterNode;
  let vpn: MusterNode;

  const invite = async (lent = false) =>
    (await (await hub.client()).request('POST /join/codes', lent ? { lent, name: 'vpn' } : {}))
      .code;
  const viewOf = async ({ name }: MusterNode) =>
    (await hub.nodes()).find((node) => node.name === name);
  const gossipKeyOf = ({ home }: MusterNode): string =>
    JSON.parse(readFileSync(join(home, 'identity', 'membership.json'), 'utf8')).gossip_key;
  const memberNames = async (node: MusterNode) =>
    (await node.json<MemberView[]>('members'))
      .map(({ name, status }) => `${name} ${status}`)
      .sort();
  const linksOpened = (node: MusterNode) => node.log(10_000).split('control link opened').length;

  useTestBed(async (created) => {
    bed = created;
    hub = await bed.node('hub');
    near = await bed.node('near');
    gate = await bed.machine('gate');
    const edge = await bed.machine('edge');
    far = await bed.node('far');
    office = await bed.node('office');
    vpn = await bed.node('vpn');
    for (const machine of [edge, far.machine, office.machine, vpn.machine])
      await sh(machine, 'ip link delete eth0');
    await cable('wan', '198.51.100', gate, edge);
    for (const [at, { name, machine }] of [far, office, vpn].entries()) {
      await cable(`lan-${name}`, `192.168.${at + 1}`, edge, machine);
      await sh(machine, `ip route add default via 192.168.${at + 1}.1`);
    }
    await cable('tailscale0', '100.64.27', hub.machine, vpn.machine);
    await sh(hub.machine, `ip route add default via ${bed.lan.addressOf(gate)}`);
    const router = (rules: string) => `echo 1 >/proc/sys/net/ipv4/ip_forward; nft 'table ip router {
      chain out { type nat hook postrouting priority 100; oifname wan masquerade; }; ${rules}; }'`;
    const forward = `iifname wan tcp dport 443 dnat to ${bed.lan.addressOf(hub.machine)}:7443`;
    await sh(gate, router(`chain in { type nat hook prerouting priority -100; ${forward}; }`));
    const filter = 'type filter hook forward priority 0; iifname { lan-office, lan-vpn } drop;';
    await sh(edge, router(`chain through { ${filter} }`));
    await sh(edge, 'ip route add blackhole default');
    const config = join(edge.directory, 'tinyproxy.conf');
    writeFileSync(
      config,
      `Port 3128\nConnectPort 443\nConnectPort 444\nConnectPort 445\nBasicAuth me ${password}\nMaxClients 200\n`,
    );
    // The proxy ends with its machine.
    spawn(...edge.command('tinyproxy', ['-d', '-c', config]), { stdio: 'ignore' });

    await hub.up({ args: ['--advertise', `${publicAddress}:443`] });
    await Promise.all([
      near.up({ join: await invite() }),
      far.up({ join: await invite() }),
      vpn.up({ join: await invite(true) }),
      (async () => {
        const code = await invite();
        await assert.rejects(office.up({ join: code, env: proxyWith('wrong') }), {
          details: /the proxy 192.168.2.1:3128 did not connect to 198.51.100.1:443: HTTP 40[17]/,
        });
        await until('the daemon has exited', () => !office.isRunning);
        await office.up({ join: code, env: proxyWith(password) });
      })(),
    ]);
    await untilOnline(hub, 5);
  });

  test('remote machines are detected as outbound-only, and take no part in gossip', async () => {
    const outbound = (await hub.nodes()).filter((node) => node.outbound_only);
    assert.deepEqual(
      outbound.map(({ name }) => name),
      ['far', 'office', 'vpn'],
    );
    assert.deepEqual([far, office, vpn].map(gossipKeyOf), ['', '', '']);
    assert.notEqual(gossipKeyOf(near), '');
    assert.doesNotMatch(await far.machine.expect('ss', '-lntu'), /:(7946|47100)\b/);
    await until('the LAN has met', async () => (await memberNames(hub)).length === 2);
    assert.deepEqual(await memberNames(hub), ['hub alive', 'near alive']);
    assert.deepEqual(await memberNames(office), []);
    assert.match(await hub.expect('nodes', 'list'), /far +online, outbound-only/);
    assert.match(await hub.expect('nodes', 'show', 'vpn'), /100\.64\.27\.2,192\.168\.3\.2/);
  });

  test("a task gets its node's proxy without the password", async () => {
    const line = [
      'run',
      '--on',
      'office',
      '--network',
      '--',
      'printenv',
      'https_proxy',
      'no_proxy',
    ];
    assert.match(await hub.expect(...line), /^http:\/\/192.168.2.1:3128\nlocalhost,.*\.local,/);
  });

  test('tasks with files and terminals run on them', async () => {
    const cwd = await bed.sharedDirectory('files');
    writeFileSync(join(cwd, 'in'), 'data');
    await Promise.all(
      [far, office, vpn].map(async ({ name }) => {
        const flags = ['--on', name, '--allow-untrusted', '--input', 'in', '--output', name];
        const ran = await hub.muster(['run', ...flags, '--', 'cp', '-v', 'in', name], { cwd });
        assert.match(ran.stdout, /in.* -> /, ran.stderr);
        assert.equal(readFileSync(join(cwd, name), 'utf8'), 'data');
      }),
    );
    // Both WebSockets pass through the proxy: the client's and the worker's.
    const shell = await office.startAtTerminal(['run', '-it', '--on', 'office', '--', 'tty']).ended;
    assert.match(shell.stdout, /\/dev\//);
    assert.ok(!office.log(10_000).includes(password));
  });

  test('every gateway reaches the services of every node', async () => {
    const hosts = [near, far, office, vpn];
    for (const { name } of [near, far, office]) await hub.expect('nodes', 'gateway', name, 'on');
    await Promise.all(
      hosts.map(({ name }) => {
        const flags = ['--on', name, '--allow-untrusted', '--port', 'http'];
        return hub.expect('deploy', `on-${name}`, ...flags, '--', 'python3', '-c', server);
      }),
    );
    for (const gateway of [hub, near, far, office]) {
      for (const host of hosts)
        await until(
          `${gateway.name} reaches ${host.name}`,
          async () => (await get(gateway, host, 5)) === 5,
        );
    }
    assert.equal(await get(office, far, 20_000_000), 20_000_000);
    const restartFiles = await sh(office.machine, `cat ${office.home}/run/gw/*[0-9]`);
    assert.ok(restartFiles.includes('"relay"') && !restartFiles.includes(password));
  });

  test('an interrupted link costs no attempt', async () => {
    const start = async ({ name }: MusterNode) => {
      const id = await hub.submit(['--on', name, '--cpus', '0.1'], 'sleep', '600');
      return await hub.untilTask(id, 'is running', ({ state }) => state === 'running');
    };
    const tasks = await Promise.all([far, office].map(start));
    const before = [far, office].map(linksOpened);
    const reset = 'ip daddr 198.51.100.2 tcp sport 7443 reject with tcp reset';
    const chain = `chain out { type filter hook output priority 0; ${reset}; }`;
    await sh(hub.machine, `nft 'table ip outage { ${chain}; }'`);
    for (const node of [far, office])
      await until(`${node.name} is suspect`, async () => (await viewOf(node))?.state === 'suspect');
    await sh(hub.machine, 'nft delete table ip outage');
    for (const [at, node] of [far, office].entries())
      await until(`${node.name} has a new link`, () => linksOpened(node) > (before[at] ?? 0));
    await untilOnline(hub, 5);
    for (const { id } of tasks) {
      const { state, attempt } = await hub.task(id);
      assert.deepEqual({ state, attempt }, { state: 'running', attempt: 1 });
    }
  });

  test('features that need inbound connections are rejected with the reason', async () => {
    for (const command of ['controllers add far', 'mem alloc 1m --node far']) {
      const { stderr } = await hub.muster(command.split(' '));
      assert.match(stderr, /node far is outbound-only and cannot/);
    }
  });

  test('the doctor reports no false problems', async () => {
    // On a busy machine, a probe can time out.
    const [remote, local] = await Promise.all(
      [office, hub].map((node) => until('no blocker', () => node.json<DoctorReport>('doctor'))),
    );
    const network = /^(reach|peer:|multicast|interfaces|firewall|controller)/;
    const levels = (report?: DoctorReport) =>
      report?.findings
        .filter(({ check }) => network.test(check))
        .map(({ check, level }) => `${check} ${level}`);
    assert.deepEqual(levels(remote), ['reach ok']);
    assert.deepEqual(
      levels(local)?.filter((line) => line.startsWith('peer:')),
      ['peer:near ok'],
    );
  });

  test('the relay rejects untrusted initiators, and links need a node certificate', async () => {
    const probe = `import socket, ssl, sys
context = ssl._create_unverified_context(); context.set_alpn_protocols([sys.argv[1]])
if sys.argv[3]: context.load_cert_chain(sys.argv[3])
try:
    peer = context.wrap_socket(socket.create_connection(('127.0.0.1', 7443)))
    peer.send(sys.argv[2].encode() + b'\\n'); print(peer.recv(2))
except OSError: print(b'')`;
    const reply = async (protocol: string, line: string, node?: MusterNode) => {
      const { key = '', cert = '' } = node?.tlsCredentials('gateway') ?? {};
      const file = join(hub.machine.directory, 'client.pem');
      writeFileSync(file, key + cert, { mode: 0o600 });
      const args = ['-c', probe, protocol, line, node ? file : ''];
      return (await hub.machine.expect('python3', ...args)).trim();
    };
    const toFar = `to ${far.tlsCredentials().nodeId}`;
    assert.equal(await reply('muster-relay/1', toFar, near), "b'+\\n'");
    assert.equal(await reply('muster-relay/1', toFar, vpn), "b''");
    assert.equal(await reply('muster-relay/1', toFar), "b''");
    assert.equal(await reply('muster-relay/1', 'accept 00', far), "b''");
    assert.equal(await reply('muster-link/1', '{}'), "b''");
  });

  test('the reach setting changes the mode of a member in both directions', async () => {
    await near.stop();
    await near.up({ args: ['--reach', 'outbound'] });
    await until('near has no gossip key', () => gossipKeyOf(near) === '');
    assert.equal((await viewOf(near))?.outbound_only, true);
    await near.stop();
    await near.up({ args: ['--reach', 'direct'] });
    await until('near is in gossip', async () => (await memberNames(hub)).includes('near alive'));
    assert.equal((await viewOf(near))?.outbound_only, false);
  });

  test('the loss of the leader costs outbound-only nodes no attempt', async (context) => {
    const spare = await bed.node('spare');
    await near.stop();
    for (const [at, node] of [near, spare].entries()) {
      const port = 444 + at;
      const to = `${bed.lan.addressOf(node.machine)}:7443`;
      await sh(gate, `nft add rule ip router in iifname wan tcp dport ${port} dnat to ${to}`);
      await sh(node.machine, `ip route add default via ${bed.lan.addressOf(gate)}`);
      const args = ['--advertise', `${publicAddress}:${port}`];
      await node.up(node === spare ? { args, join: await invite() } : { args });
    }
    await untilOnline(hub, 6);
    await hub.expect('controllers', 'add', 'near', 'spare');
    await untilRedundant(hub);
    const remotes = [far, office];
    const attemptsOn = async (observer: MusterNode) => {
      const tasks = await observer.json<TaskView[]>('tasks', 'list', '--state', 'running');
      return tasks
        .filter(({ node }) => remotes.some(({ name }) => name === node))
        .map(({ id, node, attempt }) => `${id} ${node} ${attempt}`);
    };
    // The earlier tests have left a task and a replica on each remote node.
    const before = await attemptsOn(near);
    assert.equal(before.length, 4);

    const leader = await untilLeader(hub, [hub, near, spare]);
    const survivors = [hub, near, spare].filter((node) => node !== leader);
    const [observer = near] = survivors;
    const links = remotes.map(linksOpened);
    const cutMs = performance.now();
    await bed.cutPower(leader);
    for (const [at, node] of remotes.entries()) {
      await until(`${node.name} has a new link`, () => linksOpened(node) > (links[at] ?? 0));
      context.diagnostic(`${node.name}: ${Math.round(performance.now() - cutMs)} ms`);
    }
    await untilLeader(observer, survivors);
    for (const node of remotes) {
      for (const gateway of [...survivors, ...remotes]) {
        const isServed = async () => (await get(gateway, node, 5)) === 5;
        await until(`${gateway.name} reaches ${node.name}`, isServed);
      }
      const run = ['run', '--on', node.name, '--cpus', '0.1', '--', 'echo', 'again'];
      assert.equal(await node.expect(...run), 'again\n');
    }
    assert.deepEqual(await attemptsOn(observer), before);
  });
});
