/** End-to-end tests of the virtual IP, with real keepalived. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { processUid } from '../../../src/lib/system/process-table.ts';
import { serviceUids } from '../../../src/lib/system/service-users.ts';
import { until } from '../../support/until.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const address = '10.77.0.250';
const server = `import socket, threading
udp = socket.socket(type=socket.SOCK_DGRAM); udp.bind(('', 7001))
tcp = socket.create_server(('', 7000))
def accept():
    while True: tcp.accept()[0].send(b'tcp')
threading.Thread(target=accept).start()
while True: udp.sendto(b'udp', udp.recvfrom(9)[1])`;
/** A connected UDP socket accepts only a reply from the virtual IP. */
const request = `import socket
socket.setdefaulttimeout(1)
udp = socket.socket(type=socket.SOCK_DGRAM); udp.connect(('${address}', 7001)); udp.send(b'x')
assert udp.recv(9) + socket.create_connection(('${address}', 7000)).recv(9) == b'udptcp'`;

describe('a virtual IP', () => {
  let bed: TestBed;
  let one: MusterNode;
  let two: MusterNode;
  let client: Machine;

  useTestBed(async (testBed) => {
    bed = testBed;
    [one, two] = await bed.cluster(['one', 'two'], { env: { MUSTER_GATEWAY_VIRTUAL_IP: address } });
    client = await bed.machine('client');
    const ports = ['--publish=7000:7000', '--publish=7001:7001/udp'];
    await one.expect('deploy', 'echo', '--on=two', ...ports, '--', 'python3', '-c', server);
  });

  const untilState = ({ name }: MusterNode, state: string) =>
    until(`${name} reports ${state}`, async () =>
      (await one.expect('nodes', 'show', name)).includes(`${address}: ${state}`),
    );
  const holds = async ({ machine }: MusterNode) =>
    (await machine.expect('ip', 'address')).includes(address);
  const untilServed = () =>
    until('the address responds', () => client.expect('python3', '-c', request));
  const pidsOf = ({ machine }: MusterNode, pattern: RegExp) =>
    machine.processes().flatMap(({ pid, commandLine }) => (pattern.test(commandLine) ? pid : []));
  const signal = (node: MusterNode, pattern: RegExp, name: NodeJS.Signals) => {
    for (const pid of pidsOf(node, pattern)) process.kill(pid, name);
  };

  test('only a node with the gateway role holds it, and keepalived does not run as root', async () => {
    await untilState(two, 'the node lacks the gateway role');
    await untilState(one, 'held');
    await untilServed();
    assert.deepEqual(
      new Set(pidsOf(one, /^keepalived/).map(processUid)),
      new Set([serviceUids.vrrp]),
    );
    const { addresses } = await one.json<{ addresses: string[] }>('nodes', 'show', 'one');
    assert.ok(!addresses.includes(address), 'the node advertises the virtual IP as its own');
    await one.expect('nodes', 'gateway', 'two', 'on');
    await untilState(two, 'standby');
  });

  test('it leaves a node that hangs, and a node whose keepalived is killed', async () => {
    // The daemon resumes a stopped gateway, so it must hang too.
    signal(one, /__(daemon|gateway)/, 'SIGSTOP');
    await until('the address has moved', async () => (await holds(two)) && !(await holds(one)));
    await untilServed();
    signal(one, /__(daemon|gateway)/, 'SIGCONT');
    await untilState(one, 'standby');
    signal(two, /^keepalived/, 'SIGKILL');
    await until('the address has returned', async () => (await holds(one)) && !(await holds(two)));
    await untilState(two, 'standby');
    await untilServed();
  });

  test('it survives a power cut of the only controller, and ends with the last node', async (t) => {
    const cutMs = performance.now();
    await bed.cutPower(one);
    await untilServed();
    t.diagnostic(`the takeover took ${Math.round(performance.now() - cutMs)} ms`);
    await two.expect('down');
    await until('the address is released', async () => !(await holds(two)));
  });
});

describe('a leader that holds the virtual IP', () => {
  let bed: TestBed;
  useTestBed(async (testBed) => {
    bed = testBed;
  });

  test('it certifies the name that the controllers share', async () => {
    const env = { MUSTER_GATEWAY_VIRTUAL_IP: address };
    const [one, two] = await bed.cluster(['one', 'two', 'three'], { env });
    await one.expect('deploy', 'echo', '--publish=7000:7000', '--', 'python3', '-c', server);
    await until('the leader holds the address', async () =>
      (await one.machine.expect('ip', 'address')).includes(address),
    );
    await one.expect('controllers', 'add', 'two', 'three');
    const show = 'openssl s_client -connect 127.0.0.1:7443 </dev/null | openssl x509 -noout -text';
    for (const { name, machine } of [one, two])
      await until(`${name} has a certificate for home.local`, async () =>
        (await machine.expect('sh', '-c', show)).includes('DNS:home.local'),
      );
  });
});
