/** End-to-end tests of several controllers on etcd: adding, failover, transfer, removal and promotion. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { describe, test } from 'node:test';
import type { ControllerStateView } from '../../src/cluster/controllers/api.ts';
import { peerProtocols } from '../../src/cluster/controllers/model/peer-protocols.ts';
import { encodeFrameHead } from '../../src/lib/rpc/frames.ts';
import { until } from '../support/until.ts';
import { startClients } from './support/clients-in-failover.ts';
import { controllersOf, untilLeader, untilRedundant } from './support/controllers.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, useTestBed } from './support/test-bed.ts';
import { Tunnel } from './support/tunnel.ts';

const echoSecret = ['run', '--secret', 'WORD', '--', 'sh', '-c', 'echo "$WORD"'];

async function setSecret(node: MusterNode, value: string): Promise<void> {
  const { exitCode, stderr } = await node.muster(['secrets', 'set', 'WORD'], { stdin: value });
  assert.equal(exitCode, 0, stderr);
}

/** Submits a task that prints its input file and its stdin, and that waits for a node named `late`. */
async function submitWithFiles(node: MusterNode, input: string): Promise<string> {
  const client = await node.client();
  const [bytes, sha256] = [Buffer.from(input), createHash('sha256').update(input).digest('hex')];
  await client.putBlob(sha256, bytes.length, Readable.from([bytes]));
  const [id = ''] = await client.submitTasks([
    {
      command: ['cat', 'input', '-'],
      inputs: [{ path: 'input', sha256, size_bytes: bytes.length }],
      stdin: 'stream',
      queue_if_unsatisfiable: true,
      requirements: { node: 'late' },
    },
  ]);
  await client.sendStdin(id, Readable.from([Buffer.from('stdin')]));
  return id;
}

const runsEtcd = ({ machine }: MusterNode) =>
  machine.processes().some(({ commandLine }) => commandLine.startsWith('etcd'));

describe('three controllers', () => {
  let bed: TestBed;
  let all: MusterNode[];
  let worker: MusterNode;
  const except = (node: MusterNode) => all.filter((each) => each !== node);

  useTestBed(async (testBed) => {
    bed = testBed;
    const [one, two, three, four] = await bed.cluster(['one', 'two', 'three', 'worker']);
    all = [one, two, three];
    worker = four;
    await setSecret(one, 'first');
    await one.expect('controllers', 'add', 'two', 'three');
  });

  test('the list shows one leader and three voters', async () => {
    await untilRedundant(worker);
    const list = await worker.json<ControllerStateView[]>('controllers', 'list');
    assert.deepEqual(
      list.map(({ name, voter }) => [name, voter]),
      all.map(({ name }) => [name, true]),
    );
    assert.equal(list.filter(({ leader }) => leader).length, 1);
  });

  test("a worker's certificate opens neither the controllers' RPC nor etcd", async () => {
    const [target = worker, controller = worker] = all;
    const tunnel = await Tunnel.open(worker.machine, bed.lan.addressOf(target.machine), 7443);
    const requests = {
      [peerProtocols.rpc]: encodeFrameHead({ type: 'call', id: 1, name: 'snapshot', value: {} }, 0),
      [peerProtocols.etcd]: 'GET /members HTTP/1.1\r\nHost: etcd\r\n\r\n',
    };
    const responds = async (protocol: string, credentials: object) => {
      const socket = await tunnel.connect({ ...credentials, ALPNProtocols: [protocol] });
      socket.write(requests[protocol as keyof typeof requests]);
      const { promise, resolve } = Promise.withResolvers<boolean>();
      socket.once('data', () => resolve(true)).once('close', () => resolve(false));
      return await promise.finally(() => void socket.destroy());
    };
    for (const protocol of Object.keys(requests)) {
      assert.equal(await responds(protocol, controller.tlsCredentials()), true, protocol);
      assert.equal(await responds(protocol, worker.tlsCredentials()), false, protocol);
      assert.equal(await responds(protocol, {}), false, protocol);
    }
  });

  test('a follower passes the doctor, and gives advice on backups and uninstalling', async () => {
    const [follower = worker] = except(await untilLeader(worker, all));
    const { stdout, exitCode } = await follower.muster(['doctor']);
    assert.equal(exitCode, 0, stdout);
    const backup = await follower.muster(['backup', join(bed.directory, 'backup')]);
    assert.match(backup.stderr, /only the leader can write a backup/);
    assert.match((await follower.muster(['uninstall'])).stderr, /controllers remove/);
  });

  test('every controller has a certificate for the stable name, which is reserved', async () => {
    const ca = join(bed.directory, 'ca.pem');
    await writeFile(ca, await worker.expect('ca', 'show', '--pem'));
    for (const { name, machine } of all) {
      const to = ['--resolve', `home.local:7443:${bed.lan.addressOf(machine)}`];
      const curl = ['--silent', '--cacert', ca, ...to, 'https://home.local:7443/health'];
      await until(
        `${name} is trusted as home.local`,
        async () => (await worker.machine.execute('curl', curl)).exitCode === 0,
      );
    }
    assert.match((await worker.muster(['deploy', 'home', '--', 'true'])).stderr, /is reserved/);
    const leader = await untilLeader(worker, all);
    assert.match(
      (await leader.muster(['nodes', 'rename', 'worker', 'home'])).stderr,
      /cluster already has this name/,
    );
  });

  test('another controller takes over when the leader loses power', async (context) => {
    const leader = await untilLeader(worker, all);
    await setSecret(leader, 'second');
    const taskId = await submitWithFiles(worker, 'input and ');
    const clients = await startClients(bed, leader, worker);
    await bed.lan.cut(leader.machine);
    clients.duringFault();
    const startMs = performance.now();
    await leader.powerOff();
    const successor = await untilLeader(worker, except(leader));
    context.diagnostic(`failover took ${Math.round(performance.now() - startMs)} ms`);
    assert.equal(await successor.expect(...echoSecret), 'second\n');
    await until('the takeover is an event', async () =>
      /took over from/.test(await worker.expect('events', '--kind', 'cluster')),
    );
    await clients.check();
    const lookUp = [join(import.meta.dirname, 'support', 'look-up.ts'), 'home.local'];
    const { stdout: owners } = await worker.machine.execute(process.execPath, lookUp);
    assert.equal(owners.trim(), bed.lan.addressOf(successor.machine));
    const failoverAlerts = async () =>
      (await worker.expect('alerts')).match(/leader_changed/g)?.length;
    assert.equal(await failoverAlerts(), 1);
    await successor.expect('nodes', 'rename', 'worker', 'late');
    await successor.untilTask(taskId, 'the task completes', ({ state }) => state === 'completed');
    assert.equal(await successor.expect('tasks', 'logs', taskId), 'input and stdin');
    await successor.expect('nodes', 'rename', 'late', 'worker');
    const backup = await successor.muster(['backup', join(successor.home, '..', 'backup')]);
    assert.match(backup.stderr, new RegExp(`controller ${leader.name} is unreachable`));

    // The old leader misses a CA rotation, and must receive the new key when it returns.
    await successor.expect('ca', 'regen', '--yes');
    await bed.powerOn(leader);
    await leader.up();
    await untilRedundant(worker);
    await successor.expect('controllers', 'transfer', leader.name);
    assert.equal(await leader.expect(...echoSecret), 'second\n');
    assert.equal(await failoverAlerts(), 1, 'a transfer raises no alert');
  });

  test('a removed controller deletes its keys, and the other becomes a standby', async () => {
    await untilRedundant(worker);
    const leader = await untilLeader(worker, all);
    const [removed = leader] = except(leader);
    const refused = await leader.muster(['controllers', 'remove', leader.name]);
    assert.match(refused.stderr, /is the leader and cannot be removed/);
    const { stderr, exitCode } = await leader.muster(['controllers', 'remove', removed.name]);
    assert.equal(exitCode, 0, stderr);
    assert.match(stderr, /is a standby/);
    await until('the keys are deleted', () => !existsSync(join(removed.home, 'ca')));
    for (const name of ['secrets', 'store.sqlite', 'etcd'])
      assert.ok(!existsSync(join(removed.home, name)), name);
    await until('only the leader runs etcd', () => !except(leader).some(runsEtcd));
    all = except(removed);
  });

  test('leadership can be transferred to a standby', async () => {
    const leader = await untilLeader(worker, all);
    const [standby = leader] = except(leader);
    await leader.expect('controllers', 'transfer', standby.name);
    await until('the new leader is the only voter', async () => {
      const voters = (await controllersOf(worker))?.controllers.filter(({ voter }) => voter);
      return voters?.length === 1 && voters[0]?.name === standby.name;
    });
  });

  test('a promoted standby replaces the leader, which returns as a worker', async () => {
    const leader = await untilLeader(worker, all);
    const [standby = leader] = except(leader);
    assert.match(
      (await standby.muster(['promote', '--yes'])).stderr,
      /does not need to be promoted/,
    );
    await setSecret(leader, 'third');
    await until('the standby has caught up', async () =>
      (await controllersOf(worker))?.controllers.every(({ lag }) => lag === 0),
    );
    await bed.lan.cut(leader.machine);
    await leader.powerOff();
    const { stderr } = await worker.muster(['status']);
    assert.match(stderr, new RegExp(`no leader[^]*${leader.name}[^]*muster promote`));

    await standby.expect('promote', '--yes');
    assert.equal(await standby.expect(...echoSecret), 'third\n');
    await bed.powerOn(leader);
    await leader.up();
    await until('the old leader has given up its keys', () => !existsSync(join(leader.home, 'ca')));
    assert.ok(readdirSync(leader.home).some((name) => name.startsWith('superseded-')));
    assert.equal(await standby.expect('run', '--on', leader.name, '--', 'echo', 'hi'), 'hi\n');
    assert.equal((await controllersOf(worker))?.engine, 'sqlite');
  });

  test('a cluster that returns to one controller stops etcd', async () => {
    const leader = await untilLeader(worker, all);
    await leader.expect('controllers', 'add', 'worker');
    await leader.expect('controllers', 'remove', 'worker');
    await until('etcd has stopped', () => !runsEtcd(leader));
    await setSecret(leader, 'fourth');
    await leader.stop();
    await leader.up();
    assert.equal(await leader.expect(...echoSecret), 'fourth\n');
  });
});
