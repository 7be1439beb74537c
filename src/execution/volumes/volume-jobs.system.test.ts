/** Tests volume jobs with real tar and restic, and servers for S3, REST and SFTP. */

import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { garageSkipReason, startGarage } from '../../../tests/support/garage.ts';
import { needsBusybox } from '../../../tests/support/images.ts';
import { until } from '../../../tests/support/until.ts';
import type { HostNetworkRule } from '../../domain/runtimes/network-mode.ts';
import { succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { setXattr } from '../../lib/linux/special-files.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { freePort } from '../network/free-port.ts';
import { runSandboxed } from './job-sandbox.ts';
import { JobOutputDecoder } from './model/job-output.ts';
import type { Repository, VolumeJob } from './model/jobs.ts';
import { SandboxedVolumeJobs } from './volume-jobs.ts';
import { VolumeDirectories } from './volumes.ts';

const noRestic = spawnSync('restic', ['version']).error !== undefined && 'restic is not installed';

const streamed = { action: 'backup', tags: [], at: Date.now(), host: 'muster' } as const;
const local = { ...streamed, data: { id: 'c', names: ['data'], paths: [], live: ['data'] } };

async function setUp(t: TestContext, hostNetwork: HostNetworkRule = 'permitted') {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  t.after(() => rm(root, { recursive: true, force: true }));
  const volumes = new VolumeDirectories(root);
  await volumes.open(['data'], 'a.1', undefined);
  await writeFile(join(volumes.filesOf('data'), 'file'), 'content');
  await volumes.close(['data'], 'a.1');
  const driver = { check: async () => null };
  const jobs = new SandboxedVolumeJobs({
    volumes,
    driver,
    clock: createSystemClock(),
    hostNetwork,
  });
  const run = async (job: VolumeJob, input: Buffer = Buffer.alloc(0)) => {
    const decoder = new JobOutputDecoder();
    const frames: Buffer[] = await (await jobs.run(job, Readable.from([input]))).toArray();
    const output = Buffer.concat(frames.flatMap((chunk) => decoder.push(chunk)));
    decoder.end();
    return output;
  };
  const content = (name: string) => readFile(join(volumes.filesOf(name), 'file'), 'utf8');
  return { volumes, jobs, run, content };
}

test('an import needs an idle volume, and a cancelled one leaves the files unchanged', async (t) => {
  const { volumes, jobs, run, content } = await setUp(t);
  const archive = await run({ action: 'export', name: 'data' });
  await writeFile(join(volumes.filesOf('data'), 'file'), 'changed');
  const job = { action: 'import', name: 'data' } as const;
  volumes.adopt(['data'], 'a.1');
  await assert.rejects(run(job, archive), /still in use/);
  await volumes.close(['data'], 'a.1');

  const input = new PassThrough();
  const output = await jobs.run(job, input);
  input.write(archive);
  const staged = `${volumes.filesOf('data')}.new/file`;
  await until('the file is extracted', () => succeeds(readFile(staged)));
  output.destroy();
  await until('the job has ended', () => succeeds(Promise.try(() => volumes.assertIdle('data'))));
  assert.equal(await content('data'), 'changed');
  await run(job, archive);
  assert.equal(await content('data'), 'content');
});

/** Backs up the volume `data`, checks the repository, and restores the volume under another name. */
async function assertRestorable(t: TestContext, repository: Repository) {
  const { run, content } = await setUp(t);
  await run({ action: 'prepare', repository });
  await run({ ...local, repository });
  await run({ action: 'check', repository });
  const parts = { into: 'c', parts: ['data'], filter: 'include', patterns: ['data'] } as const;
  await run({ action: 'fetch', repository, snapshot: 'latest', ...parts });
  const volumes = [{ part: 'data', name: 'restored', aside: 'aside' }];
  await run({ action: 'restore', id: 'c', phase: 'apply', volumes, targets: [] });
  assert.equal(await content('restored'), 'content');
  return (changes: Partial<Repository>) =>
    run({ action: 'snapshots', repository: { ...repository, ...changes } });
}

test('a volume is backed up to S3 and restored', {
  skip: noRestic || garageSkipReason,
}, async (t) => {
  const garage = await startGarage();
  t.after(() => garage.stop());
  const listWith = await assertRestorable(t, {
    kind: 's3',
    location: `${garage.endpoint}/files/restic`,
    password: 'pw',
    access_key_id: garage.accessKeyId,
    secret_access_key: garage.secretAccessKey,
    region: garage.region,
  });
  await assert.rejects(listWith({ password: 'other' }), { details: /wrong password/ });
});

/** Starts a server of rclone in a directory with the SSH keys `host` and `user`. */
async function startServer(t: TestContext, ...args: readonly string[]) {
  const cwd = await mkdtemp(join(tmpdir(), 'server-'));
  for (const name of ['host', 'user'])
    execFileSync('ssh-keygen', ['-qt', 'ed25519', '-N', '', '-f', name], { cwd });
  const address = `127.31.0.1:${await freePort('127.31.0.1')}`;
  const server = spawn('rclone', ['serve', ...args, '--config=none', `--addr=${address}`, '.'], {
    cwd,
  });
  t.after(async () => {
    server.kill('SIGKILL');
    await once(server, 'exit');
    await rm(cwd, { recursive: true });
  });
  let log = '';
  server.stderr.on('data', (chunk) => (log += String(chunk)));
  await until('the server listens', () => log.includes(address));
  return { address, read: (name: string) => readFile(join(cwd, name), 'utf8') };
}

test('a REST server gets the login, and no error reveals it', { skip: noRestic }, async (t) => {
  const { address } = await startServer(t, 'restic', '--user=ann', '--pass=a:%@/b');
  const location = `http://${address}/backups`;
  const listWith = await assertRestorable(t, {
    kind: 'rest',
    location,
    password: 'pw',
    login: 'ann:a:%@/b',
  });
  await assert.rejects(listWith({ login: 'ann:mistyped' }), { details: /^(?!.*mistyped).*401/s });
});

test('an SFTP server must have the pinned host key', { skip: noRestic }, async (t) => {
  const { address, read } = await startServer(
    t,
    'sftp',
    '--key=host',
    '--authorized-keys=user.pub',
  );
  const listWith = await assertRestorable(t, {
    kind: 'sftp',
    location: `//ann@${address}/backups`,
    password: 'pw',
    login: await read('user'),
    host_key: await read('host.pub'),
  });
  await assert.rejects(listWith({ host_key: await read('user.pub') }), {
    details: /host (key|identification)/i,
  });
});

test('an S3 repository is rejected if the owner forbids the host network', async (t) => {
  const { run } = await setUp(t, 'forbid');
  const repository = { kind: 's3', location: 'http://127.0.0.1:1/bucket', password: 'pw' } as const;
  await assert.rejects(run({ action: 'snapshots', name: 'data', repository }), {
    details: /forbids the host network/,
  });
});

test('the exit status of BusyBox tar is not mistaken for a changed file', async (t) => {
  if (!needsBusybox(t)) return;
  const tolerated = { status: 1, lines: /changed/ };
  await assert.rejects(
    runSandboxed(
      { command: ['busybox', 'tar', '-c', '--xattrs'], mounts: [], tolerated },
      { signal: t.signal },
    ),
    { code: 'UNSATISFIABLE' },
  );
});

test('disappearing files and the lock of an interrupted run prevent neither a backup nor pruning', {
  skip: noRestic,
}, async (t) => {
  const { run, jobs, volumes } = await setUp(t);
  const repository = { kind: 'managed', location: 'data', password: 'pw' } as const;
  await run({ action: 'prepare', repository });
  const interrupted = await jobs.run({ repository, ...streamed }, new PassThrough());
  const locks = join(volumes.path, '.backups/data/locks');
  await until('the repository is locked', async () =>
    (await readdir(locks)).some(({ length }) => length === 64),
  );
  interrupted.destroy();
  const churn = spawn('sh', ['-c', 'until [ -e stop ]; do touch $(seq 300); rm [0-9]*; done'], {
    cwd: volumes.filesOf('data'),
  });
  try {
    await run({ action: 'prepare', repository });
    await run({ repository, ...local });
  } finally {
    await Promise.all([once(churn, 'exit'), writeFile(join(volumes.filesOf('data'), 'stop'), '')]);
  }
  await run({ action: 'forget', repository, snapshots: ['latest'] });
});

test('in a bucket, only the node of an interrupted backup removes its lock', {
  skip: noRestic || garageSkipReason,
}, async (t) => {
  const node = await setUp(t);
  const other = await setUp(t);
  const garage = await startGarage();
  t.after(() => garage.stop());
  const repository = {
    kind: 's3',
    location: `${garage.endpoint}/files/restic`,
    password: 'pw',
    access_key_id: garage.accessKeyId,
    secret_access_key: garage.secretAccessKey,
    region: garage.region,
  } as const;
  await node.run({ action: 'prepare', repository });
  const input = new PassThrough();
  const interrupted = await node.jobs.run({ repository, ...streamed }, input);
  // restic has its lock once it reads the input.
  for (let count = 0; count < 8; count++)
    if (!input.write(Buffer.alloc(1 << 20))) await once(input, 'drain');
  interrupted.destroy();
  await other.run({ action: 'prepare', repository });
  await other.run({ repository, ...local });
  await assert.rejects(other.run({ action: 'forget', repository, snapshots: ['latest'] }), {
    details: /locked/,
  });
  await node.run({ action: 'prepare', repository });
  await node.run({ repository, ...local });
  await node.run({ action: 'forget', repository, snapshots: ['latest'] });
});

test('only its own node removes the mounts of a job', {
  skip: process.getuid?.() !== 0 && 'requires root',
}, async (t) => {
  const { volumes } = await setUp(t);
  using source = Directory.open(volumes.path);
  const entry = MountStage.create(join(volumes.path, 'job-1'), 0).add({
    fd: source.fd,
    isReadOnly: true,
  });
  MountStage.removeStale('/another/node', { isStarting: true });
  // This node has a mount namespace without the stage and without the first node's disk.
  // It loads its code first, because the checkout may be on that disk too.
  const script = `import { execFileSync } from 'node:child_process';
    import { MountStage } from '${import.meta.resolve('../mounts/mount-stage.ts')}';
    execFileSync('umount', ['-l', '${join(entry, '..')}']);
    execFileSync('mount', ['-t', 'tmpfs', 'disk', '${join(volumes.path, '../..')}']);
    MountStage.removeStale('/other');`;
  execFileSync('unshare', ['--mount', process.execPath, '-e', script]);
  const isKept = existsSync(entry);
  MountStage.removeStale(join(volumes.path, '..'), { isStarting: true });
  assert.deepEqual([isKept, existsSync(entry)], [true, false]);
});

test('an export reports the trusted attributes that it omits', {
  skip: process.getuid?.() !== 0 && 'requires root',
}, async (t) => {
  const { volumes, jobs } = await setUp(t);
  assert.ok(setXattr(Buffer.from(join(volumes.filesOf('data'), 'file')), 'trusted.a', 'b'));
  const job = { action: 'export', name: 'data' } as const;
  const frames: Buffer[] = await (await jobs.run(job, Readable.from([]))).toArray();
  const decoder = new JobOutputDecoder();
  for (const frame of frames) decoder.push(frame);
  assert.deepEqual(decoder.warnings, ['./file: trusted.* attributes omitted']);
});
