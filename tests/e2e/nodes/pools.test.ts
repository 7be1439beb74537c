/** Ephemeral workers, and pools with the `command` and `muster` providers, on real nodes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFile, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { startMuster } from '../../browser/muster-home.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { observe, sharedDirectory } from '../../support/pools.ts';
import { until } from '../../support/until.ts';

// Providers run as the daemon's user, which may be unable to read this checkout.
const directory = await sharedDirectory();
const provider = join(directory, 'local.sh');
await copyFile(new URL('../../../deploy/pools/local.sh', import.meta.url), provider);

const home = await startMuster('127.75.0.1', undefined, { MUSTER_NAME: 'main' });
const muster = (...args: readonly string[]) => home.muster(...args);
const { json, pool, task, submit, nodeNames, running, empty } = observe(home);
const homeDirectory = home.terminalCommand().directory;
const membership = async () =>
  JSON.parse(await readFile(join(homeDirectory, 'identity/membership.json'), 'utf8'));
after(async () => {
  await home.stop();
  await rm(directory, { recursive: true });
});

function addLocalPool(name: string, ...flags: readonly string[]) {
  return muster(
    ...['pools', 'add', name, '--provider', 'command', '--memory', '512m', '--sandbox', 'off'],
    // On a busy machine, a shorter timeout can end a worker before its first task arrives.
    ...['--worker-env', 'MUSTER_WORKER_ISOLATION_MAX=none', '--idle-timeout', '15s', ...flags],
    ...['--', provider, join(directory, name)],
  );
}
const withMuster = ['--program', join(directory, 'bin/muster')];

async function startWorker(env: Readonly<Record<string, string>>, ...flags: readonly string[]) {
  const MUSTER_JOIN = (await muster('nodes', 'invite', '--quiet')).trim();
  const [program, ...args] = musterCommand;
  const child = spawn(program, [...args, 'join', '--ephemeral', ...flags], {
    env: { PATH: process.env['PATH'], TMPDIR: directory, MUSTER_JOIN, ...env },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  let stderr = '';
  child.stderr.on('data', (text) => {
    stderr += text;
  });
  const ended = once(child, 'close').then(([exitCode]) => ({ exitCode, stderr }));
  after(() => void child.kill());
  await until('the worker is up', () => stderr.includes('is up') || child.exitCode !== null);
  assert.match(stderr, /is up/);
  return { child, ended };
}

test('an ephemeral worker keeps to its allocation, hands back work and leaves no trace', async () => {
  const before = await membership();
  const slurm = { SLURM_CPUS_ON_NODE: '1', SLURM_MEM_PER_NODE: '600', MUSTER_WORKER_TAGS: 'brief' };
  const { child, ended } = await startWorker(slurm, '--name', 'brief', '--wall-time', '10m');
  const id = await submit('--tag', 'brief', '--queue-if-unsatisfiable', '--', 'sleep', '600');
  await running(id);
  const node = await json('nodes', 'show', 'brief');
  assert.equal(node.ephemeral, true);
  assert.deepEqual([node.cpus, node.memory_bytes, node.outbound_only], [1, 600 * 2 ** 20, true]);
  await assert.rejects(
    submit('--on', 'brief', '--timeout', '1h', '--', 'true'),
    /wall time leaves/,
  );
  await assert.rejects(submit('--on', 'brief', '--volume', 'v:/v', '--', 'true'), /ephemeral/);

  child.kill('SIGTERM');
  const { exitCode, stderr } = await ended;
  assert.equal(exitCode, 0, stderr);
  const { state, attempts } = await json('tasks', 'show', id);
  assert.equal(state, 'queued');
  assert.deepEqual([attempts[0].state, attempts[0].node], ['returned', 'brief']);
  assert.deepEqual(await nodeNames(), ['main']);
  const { gossip_key: key, removed_nodes: removed = [] } = await membership();
  assert.deepEqual([key, removed], [before.gossip_key, []]);
  assert.deepEqual((await readdir(directory)).toSorted(), ['bin', 'local.sh']);
  await muster('tasks', 'cancel', id);
});

test('an ephemeral worker ends itself when it loses its cluster', async () => {
  const env = {
    MUSTER_EPHEMERAL_DISCONNECT_TIMEOUT: '2s',
    MUSTER_WORKER_ISOLATION_MAX: 'none',
    MUSTER_WORKER_ISOLATION_MIN: 'none',
  };
  const { ended } = await startWorker(env, '--name', 'stray', '--idle-timeout', '0');
  await muster('nodes', 'remove', 'stray', '--yes');
  const { exitCode, stderr } = await ended;
  assert.notEqual(exitCode, 0);
  assert.match(stderr, /had no controller for 2s/);
});

test('an ephemeral worker leaves before its wall time is over', async () => {
  const env = { MUSTER_WORKER_ISOLATION_MAX: 'none', MUSTER_WORKER_ISOLATION_MIN: 'none' };
  const { ended } = await startWorker(env, '--wall-time', '10s', '--idle-timeout', '0');
  assert.match((await ended).stderr, /reached its wall time/);
  await until('the worker has left', async () => (await nodeNames()).length === 1);
});

test('a pool starts workers for waiting tasks, up to its maximum, and they end when idle', async () => {
  const onPool = ['--on', 'pool=local'];
  await assert.rejects(submit(...onPool, '--', 'true'), /no node matches/);
  await addLocalPool('local', '--max', '2', ...withMuster);
  assert.match(await muster('plan', ...onPool, '--', 'true'), /pool local can start a worker/);
  await assert.rejects(submit(...onPool, '--cpus', '2', '--', 'true'), /pool local: size/);
  await assert.rejects(submit(...onPool, '--disk', '1g', '--', 'true'), /pool declares none/);

  const ids: string[] = [];
  for (let n = 0; n < 3; n++) ids.push(await submit(...onPool, '--', 'sleep', '600'));
  const [first = '', second = '', third = ''] = ids;
  const { node: worker } = await running(first);
  await running(second);
  assert.match(await muster('why', third), /pool local is at its maximum of 2/);
  const elsewhere = await submit('--on', 'pool=other', '--queue-if-unsatisfiable', '--', 'true');
  assert.doesNotMatch(await muster('why', elsewhere), /pool local/);
  await muster('tasks', 'cancel', elsewhere);

  await muster('system', 'restart');
  await muster('tasks', 'cancel', second);
  await running(third);
  assert.equal((await readdir(join(directory, 'local'))).length, 4);

  process.kill(Number(await readFile(join(directory, 'local', `${worker}.pid`), 'utf8')));
  assert.notEqual((await running(first, 2)).node, worker);
  await muster('tasks', 'cancel', first, third);
  await empty('local');
  assert.deepEqual(await nodeNames(), ['main']);
  assert.equal((await pool('local')).last_failure, null);
  await muster('pools', 'remove', 'local');
  assert.deepEqual(await readdir(join(directory, 'local')), []);
  assert.doesNotMatch(await readFile(join(homeDirectory, 'logs/muster.log'), 'utf8'), /muster1-/);
});

test('an admin cannot use a provider that the owner of the node has not defined', async () => {
  for (const name of ['other', 'lending'])
    await assert.rejects(muster('pools', 'add', name, '--node', 'main'), /has not defined this/);
});

test('an export restores a removed pool', async () => {
  await addLocalPool('saved', '--max', '1');
  await muster('pools', 'pause', 'saved');
  const git = join(directory, 'git');
  await muster('export', '--into', git);
  assert.match(await muster('apply', '-f', git), /keep pool saved/);
  const file = join(git, 'pools/saved.yaml');
  const text = await readFile(file);
  await rm(file);
  assert.match(await muster('apply', '-f', git, '--prune'), /remove pool saved/);
  await writeFile(file, text);
  await muster('apply', '-f', git);
  assert.equal((await pool('saved')).state, 'paused');
  await muster('pools', 'remove', 'saved');
});

test('a failing pool keeps trying, and shows the output without the join code', async () => {
  const program = join(directory, 'broken');
  await writeFile(program, '#!/bin/sh\necho "no route for $MUSTER_JOIN"\n', { mode: 0o755 });
  await addLocalPool('bad', '--max', '5', '--untrusted', '--program', program);
  await assert.rejects(submit('--on', 'pool=bad', '--', 'true'), /the pool is untrusted/);
  const id = await submit('--on', 'pool=bad', '--allow-untrusted', '--', 'true');
  const prints =
    (pattern: RegExp, ...args: string[]) =>
    async () =>
      pattern.test(await muster(...args));
  await until('the pool backs off', prints(/pool bad retries .* failed workers/, 'why', id));
  await until(
    'the failure is shown',
    prints(/before it joined.*no route for \[join code\]/s, 'pools', 'show', 'bad'),
  );
  const isAlertIn = (state: string) => async () =>
    new RegExp(`${state} +pool_paused .*the pool bad`).test(await muster('alerts', 'list'));
  await until('the alert fires', isAlertIn('firing'));

  await addLocalPool('bad', '--max', '5', '--untrusted', ...withMuster);
  await muster('tasks', 'wait', id);
  await until('the alert is resolved', isAlertIn('resolved'));
  await muster('pools', 'remove', 'bad');
  assert.deepEqual(await nodeNames(), ['main']);
});

test('remove --force removes a pool whose provider cannot stop a worker', async () => {
  const program = join(directory, 'stuck');
  const list = join(directory, 'stuck.list');
  const script = `#!/bin/sh
case $1 in
  start) echo "$2" >>${list} ;;
  list) cat ${list} 2>/dev/null || true ;;
  stop) echo 'access denied'; exit 1 ;;
esac
`;
  await writeFile(program, script, { mode: 0o755 });
  const flags = ['--provider', 'command', '--max', '1', '--join-timeout', '1s'];
  await muster('pools', 'add', 'stuck', ...flags, '--', program);
  const id = await submit('--on', 'pool=stuck', '--', 'true');
  await until('the failure is shown', async () =>
    (await pool('stuck')).status.includes('cannot stop a worker: access denied'),
  );
  const { workers } = await json('pools', 'remove', 'stuck', '--force');
  assert.equal(`${workers[0].id}\n`, await readFile(list, 'utf8'));
  assert.deepEqual(await json('pools', 'list'), []);
  assert.ok(!(await readdir(join(homeDirectory, 'run'))).includes('pool-stuck.json'));
  await muster('tasks', 'cancel', id);
});

test('a pool borrows capacity from another cluster', async (t) => {
  const lender = await startMuster('127.75.0.2', undefined, {
    MUSTER_WORKER_HOST_NETWORK: 'everyone',
  });
  t.after(() => lender.stop());
  const other = observe(lender);
  const { key } = await other.json('keys', 'create', '--name', 'borrower', '--role', 'submitter');
  const variables = `MUSTER_SERVER=${lender.origin}\nMUSTER_API_KEY=${key}\n`;
  await writeFile(join(directory, 'lab.env'), variables, { mode: 0o600 });
  await lender.muster('shares', 'create', join(directory, 'bin'));
  await until('the share is granted', () =>
    lender.muster('shares', 'grant', join(directory, 'bin'), 'key:borrower').then(() => true),
  );
  await muster(
    ...[
      'pools',
      'add',
      'lab',
      '--provider',
      'muster',
      '--sandbox',
      'off',
      '--max',
      '1',
      '--memory',
      '1g',
    ],
    ...['--env-from', join(directory, 'lab.env'), '--program', '/lent/muster'],
    ...['--', '--host-network', '--mount', `${directory}/bin:/lent`],
  );
  const id = await submit('--on', 'pool=lab', '--', 'echo', 'borrowed');
  await until('the task ends', async () => {
    assert.equal((await pool('lab')).last_failure, null);
    return (await task(id)).state === 'completed';
  });
  assert.equal(await muster('logs', id), 'borrowed\n');
  // The pool could never stop this task of another user, which has the name of its worker.
  const [{ name }] = await other.json('tasks', 'list');
  const impostor = await other.submit('--name', name, '--cpus', '0.1', '--', 'sleep', '600');
  await muster('pools', 'remove', 'lab');
  await lender.muster('tasks', 'cancel', impostor);
  assert.deepEqual(await nodeNames(), ['main']);
  assert.deepEqual(await other.json('secrets', 'list'), []);
});
