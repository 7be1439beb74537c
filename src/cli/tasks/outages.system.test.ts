/** Tests that each kind of transfer survives a controller that stops in the middle of it. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../../tests/support/until.ts';
import { nodeSocketPath } from '../../lib/data-directory.ts';
import { type CliOptions, runCli, startCli } from '../testing.ts';

/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.32.${(process.pid >> 8) % 256}.${process.pid % 256}`;
const directory = await mkdtemp(join(tmpdir(), 'outages-'));
const home = join(directory, 'home');
const mebibyte = 1 << 20;

async function muster(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, { home });
  assert.equal(code, 0, stderr);
  return stdout.trim();
}

const startController = () => muster('system', 'up', '--detach', '--bind', bind);

async function stopController(signal: NodeJS.Signals): Promise<void> {
  const { pid }: { pid: number } = JSON.parse(await readFile(join(home, 'muster.pid'), 'utf8'));
  process.kill(pid, signal);
  await until('the controller has ended', () => !existsSync(`/proc/${pid}/fd/1`));
}

before(startController);
after(async () => {
  await runCli(['system', 'down', '--kill-tasks'], { home });
  await rm(directory, { recursive: true, force: true });
});

async function sizeOfFiles(path: string): Promise<number> {
  const names = await readdir(path, { recursive: true });
  const all = await Promise.all(names.map((name) => stat(join(path, name))));
  return all.reduce((sum, { size }) => sum + size, 0);
}

type Direction = 'up' | 'down';

/** Relays a socket to the controller, and stalls once when `stallBytes` have passed in a direction. */
async function startRelay(path: string, direction: Direction, stallBytes: number) {
  const passed = { up: 0, down: 0 };
  const stalled = Promise.withResolvers<void>();
  const sockets = new Set<Socket>();
  let limit = stallBytes;
  const relay = (from: Socket, to: Socket, way: Direction) => {
    sockets.add(from);
    from.on('error', () => {}).on('close', () => to.end());
    from.on('data', (data: Buffer) => {
      if (way === direction && passed[way] >= limit) return stalled.resolve(void from.pause());
      passed[way] += data.length;
      to.write(data);
    });
  };
  const server = createServer((client) => {
    const controller = connect(nodeSocketPath(home));
    relay(client, controller, 'up');
    relay(controller, client, 'down');
  });
  const open = () => once(server.listen(path), 'listening');
  await open();
  return {
    passed,
    stalled: stalled.promise,
    open,
    close() {
      limit = Number.POSITIVE_INFINITY;
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** Runs a command, and stops and restarts the controller after a mebibyte and a half of its transfer. */
async function throughOutage(
  cwd: string,
  direction: Direction,
  args: readonly string[],
  { signal = 'SIGKILL', ...options }: CliOptions & { signal?: NodeJS.Signals | undefined } = {},
) {
  const ownHome = await mkdtemp(join(directory, 'relay-'));
  const relay = await startRelay(nodeSocketPath(ownHome), direction, 1.5 * mebibyte);
  const child = startCli(args, {
    ...options,
    home: ownHome,
    cwd,
    env: { ...options.env, XDG_CACHE_HOME: ownHome },
  });
  const ended = once(child, 'close');
  let stderr = '';
  child.stderr?.on('data', (data) => (stderr += String(data)));
  const stdout = buffer(child.stdout ?? assert.fail());
  try {
    await Promise.race([relay.stalled, ended.then(() => assert.fail(`no transfer: ${stderr}`))]);
    // Data that is still on its way is lost with the connection.
    if (direction === 'down' && options.program === undefined)
      await until('the data has been saved', async () => (await sizeOfFiles(cwd)) >= mebibyte);
    await stopController(signal);
    relay.close();
    await until('the command waits', () => /reconnecting/.test(stderr) || child.exitCode !== null);
    await startController();
    await relay.open();
    await ended;
  } finally {
    child.kill('SIGKILL');
    relay.close();
  }
  assert.equal(child.exitCode, 0, stderr);
  return { stdout: String(await stdout), passedBytes: relay.passed[direction] };
}

const hashOf = (content: Buffer) => createHash('sha256').update(content).digest('hex');

/** Returns the hash of the files of a directory, in the order of their names. */
async function hashOfFiles(path: string): Promise<string> {
  const names = (await readdir(path)).toSorted();
  return hashOf(Buffer.concat(await Promise.all(names.map((name) => readFile(join(path, name))))));
}

const uploads = [
  ['a large file', 1, 6 * mebibyte, ['--input', 'data']],
  ['a large file to a controller that shuts down', 1, 6 * mebibyte, ['--input', 'data'], 'SIGTERM'],
  ['files that are sent one by one', 12, mebibyte / 2, ['--input', 'data']],
  ['a batch of small files', 100, 32 << 10, ['--input', 'data']],
  ['a synced directory', 12, mebibyte / 2, ['--sync']],
] as const;

for (const [kind, count, sizeBytes, flags, signal] of uploads)
  test(`the upload of ${kind} survives a restart of the controller`, async () => {
    const cwd = await mkdtemp(join(directory, 'work-'));
    await mkdir(join(cwd, 'data'));
    for (let number = 100; number < 100 + count; number++)
      await writeFile(join(cwd, 'data', String(number)), randomBytes(sizeBytes));
    const args = ['map', ...flags, 'cat {}/* | sha256sum', ':::', 'data'];
    const { stdout } = await throughOutage(cwd, 'up', args, { signal });
    assert.equal(stdout, `${await hashOfFiles(join(cwd, 'data'))}  -\n`);
  });

const downloads = [
  ['a large file', '6m', ['--output', 'data'], []],
  ['several files', '512k', ['--output', 'data'], []],
  ['many small files', '4k', ['--output', 'data'], []],
  ['files that their node retains', '512k', ['--discard-changes'], ['--all']],
] as const;

for (const [kind, size, declared, flags] of downloads)
  test(`the download of ${kind} continues after a restart of the controller`, async () => {
    const cwd = await mkdtemp(join(directory, 'work-'));
    const script = `mkdir data; head -c 6M /dev/urandom | split -d -a 4 -b ${size} - data/; cat data/* | sha256sum`;
    const id = await muster('run', '--detach', '--array', '1-1', ...declared, 'sh', '-c', script);
    await muster('tasks', 'wait', id);
    const { passedBytes } = await throughOutage(cwd, 'down', ['fetch', id, ...flags]);
    const hash = await hashOfFiles(join(cwd, 'data'));
    assert.equal(await muster('tasks', 'logs', id), `${hash}  -`);
    // Starting again would take 7.5 MiB. Small files have headers, and a node does send its files again.
    if (size !== '4k' && flags.length === 0)
      assert.ok(passedBytes < 7.25 * mebibyte, `${passedBytes} bytes were sent for 6 MiB`);
  });

const python: CliOptions = {
  program: ['python3', '-B', '-c'],
  env: { PYTHONPATH: join(import.meta.dirname, '../../../clients/python') },
};

for (const direction of ['up', 'down'] as const)
  test(`Python's ${direction}load survives a restart of the controller`, async () => {
    const cwd = await mkdtemp(join(directory, 'work-'));
    const content = randomBytes(6 * mebibyte);
    await writeFile(join(cwd, 'in'), content);
    const program = `import hashlib, muster
task = muster.connect().rspawn(["cp", "in", "out"], inputs=["in"], outputs=["out"])
task.wait()
print(hashlib.sha256(task.read_output("out")).hexdigest())`;
    const { stdout, passedBytes } = await throughOutage(cwd, direction, [program], python);
    assert.equal(stdout, `${hashOf(content)}\n`);
    if (direction === 'down')
      assert.ok(passedBytes < 7.25 * mebibyte, `${passedBytes} bytes were sent for 6 MiB`);
  });

test('an upload fails at once if the controller was never reached', async () => {
  await writeFile(join(directory, 'input'), 'x');
  const args = ['map', '--input', 'input', 'cat', ':::', 'input'];
  const { stderr } = await runCli(args, { cwd: directory });
  assert.match(stderr, /no Muster node is running here/);
  assert.doesNotMatch(stderr, /reconnecting/);
});

test('following the log of a service continues after a restart of the controller', async (t) => {
  const script = 'i=0; while :; do echo $((i += 1)); sleep 0.2; done';
  await muster('deploy', 'counter', '--', 'sh', '-c', script);
  const follower = startCli(['logs', 'counter', '--follow'], { home });
  t.after(() => follower.kill());
  let stdout = '';
  follower.stdout?.on('data', (data) => (stdout += data));
  await until('a line has arrived', () => stdout !== '');
  await stopController('SIGKILL');
  // The outage must outlast the interval at which the command lists the replicas.
  await delay(3000);
  await startController();
  const lines = () => stdout.split('\n').slice(0, -1);
  const wanted = lines().length + 20;
  await until(
    'more lines have arrived',
    () => follower.exitCode !== null || lines().length > wanted,
  );
  assert.equal(follower.exitCode, null);
  assert.deepEqual(
    lines(),
    lines().map((_, at) => String(at + 1)),
  );
});
