/** End-to-end tests of several controllers on etcd: adding, failover, transfer, removal and promotion. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { Readable } from 'node:stream';
import { describe, test } from 'node:test';
import { readAuthorityFiles } from '../../../src/cluster/membership/identity/authority-files.ts';
import { openIdentity } from '../../../src/cluster/membership/identity/identity-directory.ts';
import { readMachineIds } from '../../../src/cluster/membership/identity/read-machine-ids.ts';
import { openAuthority } from '../../../src/cluster/membership/pki/x509/authority.ts';
import { createCertificateRequest } from '../../../src/cluster/membership/pki/x509/certificate-request.ts';
import type { ControllerStateView } from '../../../src/core/high-availability/api.ts';
import { identityProof } from '../../../src/core/high-availability/identity-proof.ts';
import { peerProtocols } from '../../../src/core/high-availability/model/peer-protocols.ts';
import { errorText } from '../../../src/lib/errors.ts';
import { encodeFrameHead } from '../../../src/lib/rpc/frames.ts';
import { until } from '../../support/until.ts';
import { startClients } from '../support/clients-in-failover.ts';
import { controllersOf, untilLeader, untilRedundant } from '../support/controllers.ts';
import { shortLeaseEnv } from '../support/machine-loss.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { isAccepted } from '../support/plain-client.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';
import { Tunnel } from '../support/tunnel.ts';

const startOptions = { env: shortLeaseEnv };
const echoSecret = ['run', '--secret', 'WORD', '--', 'sh', '-c', 'echo "$WORD"'];

async function setSecret(node: MusterNode, value: string): Promise<void> {
  const { exitCode, stderr } = await node.muster(['secrets', 'set', 'WORD'], { stdin: value });
  assert.equal(exitCode, 0, stderr);
}

/** Submits a task that prints its input file and its stdin, and that waits for a node named `late`. */
async function submitWithFiles(node: MusterNode, input: string): Promise<string> {
  const client = await node.client();
  const bytes = Buffer.from(input);
  const sha256 = createHash('sha256').update(input).digest('hex');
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

async function proofOf({ home }: MusterNode): Promise<Buffer> {
  const { identity } = await openIdentity(home, await readMachineIds({}));
  return identityProof(identity, identity.tlsKeys.daemon);
}

const runsEtcd = ({ machine }: MusterNode) =>
  machine.processes().some(({ commandLine }) => commandLine.startsWith('etcd'));

describe('three controllers', () => {
  let bed: TestBed;
  let all: MusterNode[];
  let worker: MusterNode;
  let tunnel: Tunnel | undefined;
  const except = (node: MusterNode) => all.filter((each) => each !== node);

  useTestBed(async (testBed) => {
    bed = testBed;
    const [one, two, three, four] = await bed.cluster(
      ['one', 'two', 'three', 'worker'],
      startOptions,
    );
    all = [one, two, three];
    worker = four;
    await setSecret(one, 'first');
    // Concurrent requests take effect one after the other.
    await Promise.all(
      [['two'], ['two', 'three']].map((names) => one.expect('controllers', 'add', ...names)),
    );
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

  /** Returns the protocols on which the first controller responds to a request. */
  async function openProtocols(credentials: object, proof: Buffer): Promise<readonly string[]> {
    const [target = worker] = all;
    tunnel ??= await Tunnel.open(worker.machine, bed.lan.addressOf(target.machine), 7443);
    const requests = {
      [peerProtocols.rpc]: encodeFrameHead({ type: 'call', id: 1, name: 'snapshot', value: {} }, 0),
      [peerProtocols.etcd]: 'GET /members HTTP/1.1\r\nHost: etcd\r\n\r\n',
    };
    const open: string[] = [];
    for (const [protocol, request] of Object.entries(requests)) {
      const socket = await tunnel.connect({ ...credentials, ALPNProtocols: [protocol] });
      socket.write(Buffer.concat([proof, Buffer.from(request)]));
      const { promise, resolve } = Promise.withResolvers<boolean>();
      let receivedBytes = 0;
      // The server's own proof comes first.
      socket.on('data', ({ length }) => (receivedBytes += length) > proof.length && resolve(true));
      socket.once('close', () => resolve(false));
      if (await promise.finally(() => void socket.destroy())) open.push(protocol);
    }
    return open;
  }

  test("a worker's certificate opens neither the controllers' RPC nor etcd", async () => {
    const [, controller = worker] = all;
    const [own, stolen] = await Promise.all([proofOf(worker), proofOf(controller)]);
    assert.equal((await openProtocols(controller.tlsCredentials(), stolen)).length, 2);
    assert.deepEqual(await openProtocols(worker.tlsCredentials(), own), []);
    assert.deepEqual(await openProtocols(worker.tlsCredentials(), stolen), []);
    assert.deepEqual(await openProtocols(controller.tlsCredentials('gateway'), stolen), []);
    assert.deepEqual(await openProtocols({}, stolen), []);
  });

  test('a stolen CA key is not enough to connect as a controller', async () => {
    const [first = worker, controller = worker] = all;
    const [files = assert.fail()] = await readAuthorityFiles(first.home);
    const ca = openAuthority({ ...files, domain: 'muster.internal', wallNow: () => Date.now() });
    const { key } = worker.tlsCredentials();
    const subject = { nodeId: controller.tlsCredentials().nodeId, name: 'two', addresses: [] };
    const request = await createCertificateRequest({ daemon: key, gateway: key, memory: key });
    const { pem: cert } = await ca.issue(request.pem, subject);
    for (const node of [worker, controller])
      assert.deepEqual(await openProtocols({ key, cert }, await proofOf(node)), []);
  });

  test('a backup is not restored while its cluster is running', async () => {
    const leader = await untilLeader(worker, all);
    const backup = join(leader.home, '..', 'running');
    await leader.expect('admin', 'backup', backup);
    const env = { MUSTER_HOME: join(bed.directory, 'restored') };
    const { stderr } = await worker.muster(['admin', 'restore', backup], { env });
    assert.match(stderr, /the cluster in this backup is still running/);
    assert.equal(
      (await worker.muster(['admin', 'restore', '--force', backup], { env })).exitCode,
      0,
    );
  });

  test('a follower that cannot reach the leader is not promoted while another one can', async () => {
    const leader = await untilLeader(worker, all);
    const [follower = worker] = except(leader);
    const route = ['blackhole', bed.lan.addressOf(leader.machine)];
    await follower.stop();
    await follower.machine.execute('ip', ['route', 'add', ...route]);
    await follower.up(startOptions);
    const refusal = await until('the node has taken up its role', async () => {
      const client = await follower.client();
      const outcome = await client.promote({ dry_run: true }).then(() => 'allowed', errorText);
      return !outcome.includes('still starting') && outcome;
    });
    const forced = await (await follower.client()).promote({ dry_run: true, force: true });
    await follower.machine.execute('ip', ['route', 'delete', ...route]);
    assert.match(refusal, /the cluster has a leader/);
    assert.equal(forced.dropped_controllers.length, 2);
    await untilRedundant(worker);
  });

  test('a follower reports a newer schema, and recovers from the loss of its etcd data', async () => {
    const [follower = worker] = except(await untilLeader(worker, all));
    async function restartWith(sql: string): Promise<void> {
      await follower.stop();
      await rm(join(follower.home, 'etcd', 'data'), { recursive: true, force: true });
      const database = new DatabaseSync(join(follower.home, 'store.sqlite'));
      database.exec(sql);
      database.close();
      await follower.up(startOptions);
    }
    await restartWith(`insert into schema_migrations values (9999, 'future', '', 0)`);
    await until('the cause is reported', async () =>
      (await follower.muster(['promote', '--yes'])).stderr.includes('from a newer Muster'),
    );
    await until(
      'the follower is absent',
      async () => !(await controllersOf(worker))?.survives_failure,
    );
    await restartWith('delete from schema_migrations where number = 9999');
    await untilRedundant(worker);
  });

  test('a follower passes the doctor, and gives advice on backups and uninstalling', async () => {
    const [follower = worker] = except(await untilLeader(worker, all));
    const { stdout, exitCode } = await follower.muster(['doctor']);
    assert.equal(exitCode, 0, stdout);
    const backup = await follower.muster(['admin', 'backup', join(bed.directory, 'backup')]);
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
    const elected = await untilLeader(worker, except(leader));
    context.diagnostic(`failover took ${Math.round(performance.now() - startMs)} ms`);
    assert.equal(await elected.expect(...echoSecret), 'second\n');
    await until('the takeover is an event', async () =>
      /took over from/.test(await worker.expect('events', '--kind', 'cluster')),
    );
    await clients.check();
    // On a busy machine, the returning clients can cost the new leader its first, short lease.
    const successor = await untilLeader(worker, except(leader));
    const lookUp = [join(import.meta.dirname, '../support/look-up.ts'), 'home.local'];
    const { stdout: owners } = await worker.machine.execute(process.execPath, lookUp);
    assert.equal(owners.trim(), bed.lan.addressOf(successor.machine));
    const failoverAlerts = async () =>
      (await worker.expect('alerts')).match(/leader_changed/g)?.length;
    // A busy machine may have caused earlier changes of leader.
    const alertCount = await failoverAlerts();
    assert.ok(alertCount);
    await successor.expect('nodes', 'rename', 'worker', 'late');
    await successor.untilTask(taskId, 'the task completes', ({ state }) => state === 'completed');
    assert.equal(await successor.expect('tasks', 'logs', taskId), 'input and stdin');
    await successor.expect('nodes', 'rename', 'late', 'worker');
    const backup = await successor.muster([
      'admin',
      'backup',
      join(successor.home, '..', 'backup'),
    ]);
    assert.match(backup.stderr, new RegExp(`controller ${leader.name} is unreachable`));

    // The old leader misses a CA rotation, and must receive the new key when it returns.
    await successor.expect('ca', 'regen', '--yes');
    await bed.powerOn(leader);
    await leader.up(startOptions);
    await untilRedundant(worker);
    await successor.expect('controllers', 'transfer', leader.name);
    assert.equal(await leader.expect(...echoSecret), 'second\n');
    assert.equal(await failoverAlerts(), alertCount, 'a transfer raises no alert');
  });

  test('a removed controller deletes its keys, and the other becomes a standby', async () => {
    await untilRedundant(worker);
    const leader = await untilLeader(worker, all);
    const [removed = leader] = except(leader);
    const asRoot = {
      certificate: removed.tlsCredentials(),
      header: 'X-Muster-Forwarded-For: local',
    };
    assert.equal(await isAccepted(leader, '/api/v1/keys', asRoot), true);
    const refused = await leader.muster(['controllers', 'remove', leader.name]);
    assert.match(refused.stderr, /is the leader and cannot be removed/);
    const { stderr, exitCode } = await leader.muster(['controllers', 'remove', removed.name]);
    assert.equal(exitCode, 0, stderr);
    assert.match(stderr, /is a standby/);
    assert.equal(await isAccepted(leader, '/api/v1/keys', asRoot), false);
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
    assert.match((await standby.muster(['promote', '--yes'])).stderr, /the cluster has a leader/);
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
    await leader.up(startOptions);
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
    await leader.up(startOptions);
    assert.equal(await leader.expect(...echoSecret), 'fourth\n');
  });
});
