/**
 * Runs a task, a service and a memory region on two real nodes, with whatever isolation the machine offers.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmod, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:https';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { runCli } from '../../src/cli/testing.ts';
import { until } from '../support/until.ts';

type NodeName = 'first' | 'second';

/** Unique to this process, so that several clones can run their tests at once. */
const addressOf = (node: NodeName) =>
  `127.${node === 'first' ? 31 : 32}.${(process.pid >> 8) % 256}.${process.pid % 256}`;
/** The user's own node may listen on the default ports of all addresses. */
const ports = {
  http: 17_443,
  link: 17_947,
  gossip: 17_946,
  gateway: 18_443,
  memory: 19_999,
  beacon: 0,
};
let directory = '';

function run(node: NodeName, args: readonly string[], stdin = '') {
  const env = { HOME: directory, MUSTER_MEMORY_LEND: '64m', MUSTER_CONSOLE_REDIRECT: 'off' };
  return runCli(args, { home: join(directory, node), cwd: directory, env, stdin });
}

async function muster(node: NodeName, args: readonly string[], stdin = ''): Promise<string> {
  const { code, stdout, stderr } = await run(node, args, stdin);
  assert.equal(code, 0, `muster ${args.join(' ')}: ${stderr}`);
  return stdout;
}

async function start(node: NodeName, ...command: readonly string[]): Promise<void> {
  const portFlags = Object.entries(ports).map(([name, port]) => `--${name}-port=${port}`);
  await muster(node, [
    ...command,
    '--detach',
    '--name',
    node,
    '--bind',
    addressOf(node),
    ...portFlags,
  ]);
}

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'cluster-'));
  // Under root, attempts have their own uids and must be able to reach their directories.
  await chmod(directory, 0o711);
  await start('first', 'up');
  const { code } = JSON.parse(await muster('first', ['nodes', 'invite', '--format=json']));
  await start('second', 'join', code);
  await until('both nodes are online', async () => {
    return JSON.parse(await muster('first', ['status', '--format=json'])).nodes.online === 2;
  });
});

after(async () => {
  for (const node of ['second', 'first'] as const) await run(node, ['down', '--kill-tasks']);
  await rm(directory, { recursive: true, force: true });
});

test('a task on another node receives its input, and returns its output and exit status', async () => {
  await writeFile(join(directory, 'in'), 'hello');
  const script = 'tr a-z A-Z <in >out; echo "$MUSTER_NODE"';
  const flags = ['--on=second', '--input=in', '--output=out'];
  assert.equal(await muster('first', ['run', ...flags, '--', 'sh', '-c', script]), 'second\n');
  assert.equal(await readFile(join(directory, 'out'), 'utf8'), 'HELLO');
  assert.equal((await run('first', ['run', '--', 'sh', '-c', 'exit 7'])).code, 7);
});

test('a service responds through the gateway of another node', async () => {
  const server = `Bun.serve({ hostname: '127.0.0.1', fetch: () => new Response(process.env.MUSTER_NODE) })`;
  // Upload Bun, because the machine may have no HTTP server that is visible in a sandbox.
  const flags = ['--on=second', '--port=http', `--input=${process.execPath}:bun`];
  await muster('first', ['deploy', 'web', ...flags, '--', './bun', '-e', server]);
  const request = {
    host: addressOf('first'),
    port: ports.gateway,
    servername: 'web.local',
    headers: { host: 'web.local' },
    ca: await muster('first', ['ca', 'show', '--pem']),
  };
  const body = await until('the gateway has a route to the service', async () => {
    const [response] = await once(get(request), 'response');
    const content = await text(response);
    assert.equal(response.statusCode, 200, content);
    return content;
  });
  assert.equal(body, 'second');
  await muster('first', ['services', 'remove', 'web', '--yes']);
});

test('a memory region on another node is written and read', async () => {
  const handle = (await muster('first', ['mem', 'alloc', '1m', '--node=second', '--quiet'])).trim();
  await muster('first', ['mem', 'write', handle], 'hello');
  assert.equal(await muster('first', ['mem', 'read', handle, '--length=5']), 'hello');
  await muster('first', ['mem', 'free', handle]);
});

test('a node that cannot listen names the node that holds its port', async () => {
  const flags = [`--bind=${addressOf('first')}`, `--http-port=${ports.http}`];
  const { stderr } = await runCli(['up', '--detach', ...flags], { home: join(directory, 'third') });
  assert.match(stderr, /port 17443 is already in use by the Muster node first of cluster/);
});

test('down reports the workloads that have outlived their daemon, and its flags stop them', async () => {
  const marker = `sleeper-${process.pid}`;
  const isRunning = async () => {
    const read = (pid: string) => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    const lines = await Promise.all((await readdir('/proc')).map(read));
    return lines.some((line) => line.includes(marker));
  };
  const command = ['sh', '-c', 'cd /; sleep 9999; true', marker];
  await muster('first', ['deploy', 'sleeper', '--on=first', '--', ...command]);
  for (const flag of ['--stop-tasks', '--kill-tasks']) {
    await start('first', 'up');
    await until('the service runs', isRunning);
    await muster('first', ['down']);
    assert.match(
      (await run('first', ['down'])).stderr,
      /workloads still run.* down --stop-tasks --kill-tasks/,
    );
    assert.ok(await isRunning());

    await muster('first', ['down', flag]);
    assert.equal(await isRunning(), false);
    await assert.rejects(once(connect(ports.gateway, addressOf('first')), 'connect'));
    // The daemon that stopped them has used the node's own address.
    const { controllers } = JSON.parse(await readFile(join(directory, 'first/node.json'), 'utf8'));
    assert.deepEqual(controllers, [`https://${addressOf('first')}:${ports.http}`]);
    await until('down finds nothing', async () =>
      (await run('first', ['down'])).stderr.includes('there is nothing to stop'),
    );
  }
});
