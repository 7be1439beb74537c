/** End-to-end tests of automatic backups, the promotion of a worker, and the watcher's alert. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { chown, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { BackupsView } from '../../../src/core/high-availability/backups/api.ts';
import { membershipPath } from '../../../src/lib/data-directory.ts';
import type { AlertMessage } from '../../../src/observability/alerts/model/alert.ts';
import { postgresSkipReason, startPostgres, type TestPostgres } from '../../support/postgres.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

/** A valid age identity that belongs to no cluster. */
const otherKey = 'AGE-SECRET-KEY-1M4MWPS49JZGDX7QSG64TYZCWDTZ3AJZQFTMAWYS936S8LFSFJ5HSC49R2V';
const echoSecret = ['run', '--secret', 'WORD', '--', 'sh', '-c', 'echo "$WORD"'];
const ordinaryUid = 23_456;

/** Appends the body of each request to a file, as one line. */
const webhookServer = `Bun.serve({ port: 8099, hostname: '0.0.0.0', async fetch(request) {
  require('node:fs').appendFileSync(process.argv[1], (await request.text()) + '\\n');
  return new Response();
} }); console.log('listening')`;

const backupsOf = async (node: MusterNode) =>
  (await node.client()).request('GET /controller-backups');
const archivesIn = (path: string) => readdirSync(path).filter((name) => name.endsWith('.age'));
const controllersOf = ({ home }: MusterNode) =>
  JSON.parse(readFileSync(membershipPath(home), 'utf8')) as {
    controllers: { name?: string }[];
    controllers_version?: { generation: number };
  };

async function invite(controller: MusterNode): Promise<string> {
  const client = await controller.client();
  return (await client.request('POST /join/codes')).code;
}

describe('a single controller that is lost', () => {
  let bed: TestBed;
  /** The first controller. */
  let old: MusterNode;
  /** The first worker, which keeps the backups and is the watcher. It is started as root. */
  let keeper: MusterNode;
  /** A worker that an ordinary user has started. */
  let plain: MusterNode;
  let late: MusterNode;
  let keyFile: string;
  let posted: string;
  let webhook: string;
  let shared: string;
  let runningTask: string;
  let waitingTask: string;

  const notifications = () =>
    (existsSync(posted) ? readFileSync(posted, 'utf8').trim().split('\n') : [])
      .flatMap((line) => (JSON.parse(line) as AlertMessage).alerts)
      .filter(({ rule }) => rule === 'controller_unreachable')
      .map(({ state, text }) => `${state}: ${text}`);
  const replicaStarts = () => join(keeper.home, 'attempts', 'volumes', 'web', 'files', 'starts');
  const watchPath = ({ home }: MusterNode) => join(home, 'controller-watch.json');

  useTestBed(async (testBed) => {
    bed = testBed;
    shared = await bed.sharedDirectory('shared');
    keyFile = join(bed.directory, 'key.txt');
    posted = join(bed.directory, 'posted');
    const outside = await bed.machine('outside');
    outside.start(process.execPath, ['-e', webhookServer, posted]);
    webhook = `http://${bed.lan.addressOf(outside)}:8099/hook-secret`;
    old = await bed.node('old');
    await old.up();
    const client = await old.client();
    await client.request('POST /alerts/channels', { kind: 'webhook', url: webhook, test: false });
    await client.request('POST /alerts/channels', { kind: 'command', command: ['/bin/true'] });
  });

  test('the recovery key is shown when a cluster is created', async () => {
    const other = await bed.node('other');
    const [shown] = /AGE-SECRET-KEY-1\w+/.exec(await other.expect('up', '--detach')) ?? [];
    assert.equal(`${shown}\n`, await other.expect('recovery-key', 'show'));
    await other.powerOff();
  });

  test('a cluster of one machine gets a hint instead of an alert', async () => {
    assert.match(await old.expect('status'), /no automatic backups; add a managed worker/);
    assert.doesNotMatch(await old.expect('alerts', 'list'), /backup_stale/);
    assert.match((await old.muster(['auto-backup', 'run'])).stderr, /has no automatic backups/);
  });

  test('only an admin can obtain the recovery key, and the request is audited', async () => {
    keeper = await bed.node('keeper');
    await keeper.up({ join: await invite(old) });
    plain = await bed.node('plain');
    await mkdir(plain.home);
    await chown(plain.home, ordinaryUid, ordinaryUid);
    await plain.up({ join: await invite(old), uid: ordinaryUid });
    await untilOnline(old, 3);
    const key = await old.expect('recovery-key', 'show');
    assert.match(key, /^AGE-SECRET-KEY-1\w{58}\n$/);
    writeFileSync(keyFile, `# the recovery key\n${key}`);
    const submitter = await old.expect('keys', 'create', '--name=ops', '--role=submitter', '-q');
    const env = { MUSTER_API_KEY: submitter.trim() };
    assert.match(
      (await keeper.muster(['recovery-key', 'show'], { env })).stderr,
      /requires the admin role/,
    );
    assert.match(await old.expect('audit'), /recovery_key\.show.*ok/);
    assert.ok(!old.log(1000).includes(key.trim()));
  });

  test('a worker keeps a backup that only the recovery key opens', async (context) => {
    const { exitCode } = await old.muster(['secrets', 'set', 'WORD'], { stdin: 'swordfish' });
    assert.equal(exitCode, 0);
    const onKeeper = ['--on', 'keeper', '--cpus', '0.1'];
    await old.expect(
      'run',
      ...onKeeper,
      '--volume',
      'data:/data',
      '--',
      'sh',
      '-c',
      'echo kept >/data/f',
    );
    const serve = ['sh', '-c', 'echo started >>/data/starts; exec sleep 6000'];
    await old.expect('deploy', 'web', ...onKeeper, '--volume', 'web:/data', '--', ...serve);
    const wait = 'until [ -e /data/go ]; do sleep 0.2; done; echo finished';
    runningTask = await old.submit([...onKeeper, '--volume', 'signal:/data'], 'sh', '-c', wait);
    await old.untilTask(runningTask, 'runs', ({ state }) => state === 'running');
    writeFileSync(join(shared, 'input.txt'), 'the input\n');
    const input = ['--input', `${join(shared, 'input.txt')}:input.txt`];
    waitingTask = await old.submit(
      ['--after', runningTask, ...onKeeper, ...input],
      'cat',
      'input.txt',
    );

    await old.expect('auto-backup', 'run');
    assert.match(await plain.expect('status'), /newest backup is from .* on keeper/);
    const path = join(keeper.home, 'backups', (await backupsOf(old)).newest?.name ?? '');
    assert.equal(statSync(path).mode & 0o777, 0o600);
    assert.equal(spawnSync('grep', ['-rqF', 'AGE-SECRET-KEY', keeper.home]).status === 0, false);
    if (spawnSync('age', ['--version']).error) return context.skip('age is not installed');
    const decrypted = execFileSync('age', ['--decrypt', '--identity', keyFile, path]);
    const listed = execFileSync('tar', ['-tz'], { input: decrypted, encoding: 'utf8' });
    assert.match(listed, /^store\.sqlite\n[^]*^ca\/ca\.key\n[^]*^manifest\.json\n$/m);
  });

  test('one trusted worker receives the alert channels, except for the command', async () => {
    await old.expect('alerts', 'rules', 'set', 'controller_unreachable', '--for', '1s');
    const watch = () => readFileSync(watchPath(keeper), 'utf8');
    await until('the watcher has the rule', () => watch().includes('"hold_ms":1000'));
    assert.ok(watch().includes(webhook) && !watch().includes('/bin/true'));
    assert.equal(statSync(watchPath(keeper)).mode & 0o777, 0o600);
    assert.ok(!existsSync(watchPath(plain)));
  });

  test('a worker is not promoted while the controller responds', async () => {
    const { stderr } = await keeper.muster(['promote', '--yes', '--key-file', keyFile]);
    assert.match(stderr, /a controller is running/);
  });

  test('a CA rotation is followed by a backup, and the older one gets a clear error', async () => {
    const { name: older = '' } = (await backupsOf(old)).newest ?? {};
    await old.expect('ca', 'regen', '--yes');
    await until('the new CA is backed up', async () => (await backupsOf(old)).state === 'ok');
    assert.notEqual((await backupsOf(old)).newest?.name, older);
    await until('all nodes have the new CA', async () => {
      const { nodes_pending: pending } = await (await old.client()).request('GET /ca');
      return pending.length === 0;
    });
    const from = ['--from', join(keeper.home, 'backups', older), '--key-file', keyFile];
    const { stderr } = await keeper.muster(['promote', '--yes', '--force', ...from]);
    assert.match(stderr, /this backup is from before a CA rotation/);
    assert.ok(!existsSync(join(keeper.home, 'ca')));
  });

  test('the watcher reports the loss of the controller', async () => {
    // The backup is stopped from catching up, so that it lacks the next node.
    await old.stop();
    await old.up({ env: { MUSTER_BACKUPS_ENABLED: 'off' } });
    late = await bed.node('late');
    await late.up({ join: await invite(old) });
    await untilOnline(old, 4);
    await until('all workers see each other', async () =>
      (await keeper.expect('members')).includes('late'),
    );
    await until(
      'the watcher is appointed again',
      () =>
        existsSync(watchPath(keeper)) &&
        readFileSync(watchPath(keeper), 'utf8').includes('"outage":null'),
    );
    writeFileSync(posted, '{"alerts":[]}\n');
    await old.powerOff();
    await until('the alert arrives', () => notifications().length > 0);
    assert.deepEqual(notifications(), ['firing: node keeper cannot reach the controller (old)']);
  });

  test('a promotion fails without the backup or without its key, and changes nothing', async () => {
    assert.match((await plain.muster(['promote', '--yes'])).stderr, /backup is on node keeper/);
    const wrong = await keeper.muster(['promote', '--yes'], { stdin: otherKey });
    assert.match(wrong.stderr, /does not open this backup/);
    for (const name of ['ca', 'store.sqlite', 'backup-staging'])
      assert.ok(!existsSync(join(keeper.home, name)), name);
  });

  test('a promoted worker has the secrets, services and volumes, and keeps its running work', async () => {
    const { exitCode, stderr } = await keeper.muster(['promote', '--yes', '--key-file', keyFile]);
    assert.equal(exitCode, 0, stderr);
    assert.match(stderr, /Later changes are lost[^]*joined after the backup: late\n/);
    assert.equal(await keeper.expect(...echoSecret), 'swordfish\n');
    assert.equal(
      await keeper.expect('run', '--cpus', '0.1', '--volume', 'data:/data', '--', 'cat', '/data/f'),
      'kept\n',
    );
    await until('the service is ready', async () =>
      /web.*1\/1/.test(await keeper.expect('services')),
    );
    assert.equal(readFileSync(replicaStarts(), 'utf8'), 'started\n');

    writeFileSync(join(keeper.home, 'attempts', 'volumes', 'signal', 'files', 'go'), '');
    await keeper.untilTask(waitingTask, 'completes', ({ state }) => state === 'completed');
    assert.equal(await keeper.expect('logs', runningTask), 'finished\n');
    assert.equal((await keeper.task(runningTask)).attempt, 1);
    assert.equal(await keeper.expect('logs', waitingTask), 'the input\n');
  });

  test('the other workers follow, and the watcher resolves its alert', async () => {
    await untilOnline(keeper, 2);
    assert.match(await plain.expect('status'), /keeper \(controller/);
    await until('the resolution arrives', () => notifications().length > 1);
    assert.deepEqual(
      notifications().map((line) => line.split(':')[0]),
      ['firing', 'resolved'],
    );
    await until('the channels are deleted', () => !existsSync(watchPath(keeper)));
    assert.match(await keeper.expect('alerts', 'test', 'webhook'), /:8099 +yes/);
  });

  test('a node that joined after the backup gets the command to join again', async () => {
    await until('the node follows the new controller', async () =>
      (await late.muster(['status'])).stderr.includes('muster join --new-identity'),
    );
    await late.down();
    await late.up({ join: await invite(keeper), args: ['--new-identity'] });
    await untilOnline(keeper, 3);
    await late.powerOff();
  });

  test('the old controller returns as a worker, and sets its store aside', async () => {
    await bed.powerOn(old);
    await old.up();
    await until('its keys are deleted', () => !existsSync(join(old.home, 'ca')));
    const aside = readdirSync(old.home).find((name) => name.startsWith('superseded-')) ?? '';
    assert.ok(existsSync(join(old.home, aside, 'store.sqlite')));
    assert.equal(await keeper.expect('run', '--on', 'old', '--', 'echo', 'hi'), 'hi\n');
  });

  test('a missing backup is reported in the status and raises an alert', async () => {
    const directory = join(shared, 'backups');
    await keeper.expect('alerts', 'rules', 'set', 'backup_stale', '--for', '0s');
    await keeper.stop();
    await keeper.up({
      env: { MUSTER_BACKUPS_DIRECTORY: directory, MUSTER_BACKUPS_INTERVAL: '1s' },
    });
    await until('the alert fires', async () =>
      /firing +backup_stale/.test(await keeper.expect('alerts', 'list')),
    );
    assert.match(
      await keeper.expect('status'),
      /there is no backup: the directory .* does not exist/,
    );
    await bed.sharedDirectory('shared/backups');
    const view = await keeper.json<BackupsView>('auto-backup', 'run');
    assert.equal(view.state, 'ok');
    assert.ok(archivesIn(directory).includes(view.newest?.name ?? ''));
  });

  test('a node without root is promoted from a configured directory', async () => {
    const directory = join(shared, 'backups');
    await keeper.powerOff();
    for (const name of archivesIn(directory))
      await chown(join(directory, name), ordinaryUid, ordinaryUid);
    const stdin = readFileSync(keyFile, 'utf8');
    const { exitCode, stderr } = await plain.muster(['promote', '--yes', '--from', directory], {
      stdin,
    });
    assert.equal(exitCode, 0, stderr);
    assert.equal(await plain.expect('run', '--on', 'old', ...echoSecret.slice(1)), 'swordfish\n');
  });

  test('an encrypted backup is restored on a new machine, which starts a new generation', async () => {
    const directory = join(shared, 'backups');
    const generation = controllersOf(plain).controllers_version?.generation ?? 0;
    const spare = await bed.node('spare');
    const path = join(directory, archivesIn(directory).toSorted().at(-1) ?? '');
    // The backup does not know that this worker has become the controller.
    const refused = await spare.muster(['admin', 'restore', path, '--key-file', keyFile]);
    assert.match(refused.stderr, /still running[^]*has a leader[^]*--force/);
    assert.ok(!existsSync(membershipPath(spare.home)));
    await plain.powerOff();
    await spare.expect('admin', 'restore', path, '--key-file', keyFile);
    const restored = controllersOf(spare);
    assert.deepEqual(
      restored.controllers.map(({ name }) => name),
      ['keeper'],
    );
    assert.ok((restored.controllers_version?.generation ?? 0) > generation);
    await spare.up({ args: ['--moved'] });
    assert.equal(await spare.expect('run', '--on', 'old', ...echoSecret.slice(1)), 'swordfish\n');
  });
});

describe('a single controller on PostgreSQL', { skip: postgresSkipReason }, () => {
  let bed: TestBed;
  let postgres: TestPostgres;
  after(() => postgres.stop());
  useTestBed(async (testBed) => {
    bed = testBed;
    const machine = await bed.machine('database');
    const wrapper = ['nsenter', `--target=${machine.firstPid}`, '--net', '--'];
    postgres = await startPostgres({ host: bed.lan.addressOf(machine), wrapper });
  });

  test('its keys and its store survive the loss of its machine', async () => {
    const controller = await bed.node('controller');
    const worker = await bed.node('worker');
    const env = {
      MUSTER_STORE: postgres.url(await postgres.createDatabase()),
      MUSTER_STORE_PASSWORD_FILE: postgres.passwordFile,
    };
    await controller.up({ env });
    await worker.up({ join: await invite(controller) });
    await untilOnline(controller, 2);
    await controller.muster(['secrets', 'set', 'WORD'], { stdin: 'swordfish' });
    const stdin = await controller.expect('recovery-key', 'show');
    await controller.expect('auto-backup', 'run');
    await controller.powerOff();
    const { exitCode, stderr } = await worker.muster(['promote', '--yes'], { stdin });
    assert.equal(exitCode, 0, stderr);
    assert.equal(await worker.expect(...echoSecret), 'swordfish\n');
  });
});
