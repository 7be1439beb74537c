import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, readlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { StatusView } from '../../src/cluster/api.ts';
import type { NodeView } from '../../src/cluster/nodes/api.ts';
import { attemptsElsewhere } from '../../src/platform/store/data-directory.ts';
import type { TaskView } from '../../src/tasks/api/tasks.ts';
import { until } from '../support/until.ts';
import { cloneMuster } from './support/clone.ts';
import type { Ended, ExecuteOptions, Running } from './support/execute.ts';
import type { Machine } from './support/machine.ts';
import { useTestBed } from './support/test-bed.ts';

const noEngines = { MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };

describe('a newcomer with a fresh clone', () => {
  let clone: string;
  let directory: string;
  let shared: string;
  let laptop: Machine;
  let phone: Machine;
  let firstCommand: Ended;

  /** `./muster …` in the folder of the clone, as a person types it. */
  const start = (args: readonly string[], options: ExecuteOptions = {}, on = laptop): Running => {
    // One node tries the container engines of its machine; for each of the others that takes as long again.
    const isFirst = args[0] === 'up' && options.env === undefined;
    const home = { MUSTER_HOME: join(on.directory, 'home'), ...(isFirst ? {} : noEngines) };
    return on.start('./muster', args, { cwd: clone, ...options, env: { ...home, ...options.env } });
  };
  const muster = (args: readonly string[], options?: ExecuteOptions): Promise<Ended> =>
    start(args, options).ended;
  const expect = async (...args: readonly string[]): Promise<string> => {
    const { exitCode, stdout, stderr } = await muster(args);
    assert.equal(exitCode, 0, stdout + stderr);
    return stdout;
  };
  const json = async (...args: readonly string[]) =>
    JSON.parse(await expect(...args, '--format', 'json'));
  const run = (...args: readonly string[]) => muster(['run', ...args]);
  const submit = async (...args: readonly string[]) =>
    (await expect('run', '--detach', ...args)).trim();
  const task = (id: string): Promise<TaskView> => json('tasks', 'show', id);
  /** Of the node that was brought back from a backup. */
  const restoredHome = () => ({ MUSTER_HOME: join(directory, 'restored') });
  /** Every machine has a first process, and that one a child. */
  const untilNothingRuns = () =>
    until('nothing of it is left', () => laptop.processes().length === 2);
  const untilRunning = (id: string) =>
    until('it runs', async () => (await task(id)).state === 'running');

  useTestBed(async (bed) => {
    directory = bed.directory;
    clone = join(directory, 'clone');
    firstCommand = await cloneMuster(clone);
    shared = await bed.sharedDirectory('shared');
    laptop = await bed.machine('laptop');
    phone = await bed.machine('phone');
  });

  test('sees the version from the first command, which installs what is missing', async () => {
    const { version } = JSON.parse(await readFile(join(clone, 'package.json'), 'utf8'));
    assert.deepEqual(
      [firstCommand.exitCode, firstCommand.stdout],
      [0, `muster ${version}\n`],
      firstCommand.stderr,
    );
  });

  test('needs the Node of the machine for the first command only', async () => {
    const target = await readlink(join(clone, 'node_modules', '.cache', 'muster', 'bun'));
    assert.match(target, /@oven\/bun-linux-\w+\/bin\/bun$/);
  });

  test('is told to start a node where none runs, with the exit code of the network', async () => {
    const { exitCode, stderr } = await muster(['status']);
    assert.equal(exitCode, 4);
    assert.match(stderr, /start one with: muster up/);
  });

  test('starts a node and is shown the sign-in link, the join command and what to try', async () => {
    const stdout = await expect('up', '--detach');
    assert.match(stdout, /Console +https:\/\/10\.77\.0\.\d+:7443\/signin\?token=\S+/);
    assert.match(stdout, /Join +.*muster join muster1-\S+/);
    assert.match(stdout, /Try +\.\/muster run -- uname -a/);
    assert.match(stdout, /Stop +\.\/muster down/);
  });

  test('starts it only once', async () => {
    const { exitCode, stderr } = await muster(['up', '--detach']);
    assert.equal(exitCode, 0);
    assert.match(stderr, /is already running/);
  });

  test('runs a command and sees what it prints', async () => {
    const { exitCode, stdout, stderr } = await run('--', 'uname', '-n');
    assert.deepEqual([exitCode, stdout, stderr], [0, 'laptop\n', '']);
  });

  test('gets the exit code of the command, and 128 and the signal that ended it', async () => {
    assert.equal((await run('--', 'sh', '-c', 'exit 7')).exitCode, 7);
    assert.equal((await run('--', 'sh', '-c', 'kill -TERM $$')).exitCode, 143);
  });

  test('gets stdout and stderr apart', async () => {
    const { stdout, stderr } = await run('--', 'sh', '-c', 'echo out; echo err >&2');
    assert.deepEqual([stdout, stderr], ['out\n', 'err\n']);
  });

  test('pipes through a command, byte for byte', async () => {
    assert.equal(
      (await muster(['run', '--', 'tr', 'a-z', 'A-Z'], { stdin: 'hello\n' })).stdout,
      'HELLO\n',
    );
    const bytes = randomBytes(3 << 20);
    const { exitCode, stdoutBytes } = await muster(['run', '--', 'cat'], { stdin: bytes });
    assert.equal(exitCode, 0);
    assert.ok(stdoutBytes.equals(bytes), `${stdoutBytes.length} of ${bytes.length} bytes`);
  });

  test('does not wait for a writer that never closes its pipe', async () => {
    const { exitCode, stdout } = await muster(['run', '--', 'head', '-1'], {
      stdin: 'first\n',
      keepStdinOpen: true,
    });
    assert.deepEqual([exitCode, stdout], [0, 'first\n']);
  });

  test('sees output while the task runs', async () => {
    const running = start(['run', '--', 'sh', '-c', 'echo early; exec sleep 60']);
    await until('the first line is there', () => running.stdout === 'early\n');
    running.signal('SIGINT');
    await running.ended;
  });

  test('sends files and folders along and fetches what was made of them', async () => {
    const files = join(directory, 'files');
    await mkdir(join(files, 'in', 'deep'), { recursive: true });
    const bytes = randomBytes(100_000);
    await writeFile(join(files, 'with space.bin'), bytes);
    await writeFile(join(files, 'in', 'deep', 'ü.txt'), 'umlaut\n');
    const script = 'mkdir out; cp "with space.bin" "out/copy of it"; cp -r folder/deep out/';
    const { exitCode, stderr } = await muster(
      [
        'run',
        ...['--input', `${files}/with space.bin`, '--input', `${files}/in:folder`],
        ...['--output', 'out', '--output-dir', `${files}/back`],
        ...['--', 'sh', '-c', script],
      ],
      { cwd: clone },
    );
    assert.equal(exitCode, 0, stderr);
    assert.ok((await readFile(join(files, 'back', 'out', 'copy of it'))).equals(bytes));
    assert.equal(await readFile(join(files, 'back', 'out', 'deep', 'ü.txt'), 'utf8'), 'umlaut\n');
  });

  test('has a task ended that takes too long', async () => {
    const { exitCode, stderr } = await run('--timeout', '300ms', '--', 'sleep', '60');
    assert.equal(exitCode, 8);
    assert.match(stderr, /timed out after 300ms/);
  });

  test('cancels a task with Ctrl-C, the whole tree of it', async () => {
    const marker = randomBytes(4).readUInt32LE() + 1_000_000;
    const running = start([
      'run',
      '--isolation',
      'limits',
      '--',
      'sh',
      '-c',
      `sleep ${marker} & wait`,
    ]);
    const isThere = () =>
      laptop.processes().some(({ commandLine }) => commandLine === `sleep ${marker} `);
    await until('its child runs', isThere);
    running.signal('SIGINT');
    assert.equal((await running.ended).exitCode, 130);
    assert.equal((await json('tasks', 'list'))[0].state, 'cancelled');
    assert.ok(!isThere());
  });

  test('sees nodes and tasks in every format', async () => {
    const nodes: NodeView[] = await json('nodes', 'list');
    assert.deepEqual(
      nodes.map(({ name, state, address }) => [name, state, address]),
      [['laptop', 'online', '10.77.0.1']],
    );
    const tasks: TaskView[] = await json('tasks', 'list');
    for (const { id, node, attempt } of tasks) {
      assert.match(id, /^[0-9a-z]{20}$/);
      assert.deepEqual([node, attempt], ['laptop', 1]);
    }
    assert.match(await expect('nodes', 'list'), /^NAME +STATE .*\nlaptop +online/);
    assert.match(
      await expect('nodes', 'list', '--format', 'csv'),
      /^name,state,.*\nlaptop,online,/,
    );
    assert.match(
      await expect('nodes', 'list', '--format', 'tsv'),
      /^name\tstate\t.*\nlaptop\tonline/,
    );
    const ids = tasks.map(({ id }) => `${id}\n`).join('');
    assert.equal(await expect('tasks', 'list', '--quiet'), ids);
    const csv = (await expect('tasks', 'list', '--format', 'csv')).trimEnd().split('\n');
    assert.equal(csv.length, tasks.length + 1);
  });

  test('sees how the cluster is', async () => {
    const status: StatusView = await json('status');
    assert.equal(status.nodes.online, 1);
    assert.deepEqual(status.store, { healthy: true, message: null });
    assert.match(await expect('status'), /NODES +1 of 1 online/);
  });

  test('works from a machine that is no member, with a key and nothing else', async () => {
    const key = (
      await expect('keys', 'create', '--role', 'operator', '--name', 'ci', '--quiet')
    ).trim();
    const env = { MUSTER_SERVER: 'https://10.77.0.1:7443', MUSTER_API_KEY: key };
    const ran = await start(['run', '--', 'hostname'], { env }, phone).ended;
    assert.deepEqual([ran.exitCode, ran.stdout], [0, 'laptop\n'], ran.stderr);
    const refused = await start(['keys', 'list'], { env }, phone).ended;
    assert.equal(refused.exitCode, 7);
    const wrong = { ...env, MUSTER_API_KEY: `${key.slice(0, -1)}${key.endsWith('0') ? '1' : '0'}` };
    assert.equal((await start(['status'], { env: wrong }, phone).ended).exitCode, 5);
  });

  test('restarts the node while a task runs, which notices nothing', async () => {
    // However slow this machine is, it still runs when the node stops and when it is up again.
    const isUp = join(shared, 'up');
    const script = `for i in 1 2 3; do echo $i; done; until [ -e ${isUp} ]; do sleep 0.1; done; echo 4; exit 3`;
    const id = await submit('--isolation', 'limits', '--', 'sh', '-c', script);
    await untilRunning(id);
    const stopped = await muster(['down']);
    assert.match(stopped.stdout + stopped.stderr, /1 tasks? keeps? running/);
    const { exitCode: started, stderr } = await muster(['up', '--detach'], { env: noEngines });
    assert.equal(started, 0, stderr);
    await writeFile(isUp, '');
    const { exitCode } = await muster(['tasks', 'wait', '--exit-code', id]);
    assert.equal(exitCode, 3);
    assert.equal(await expect('tasks', 'logs', id), '1\n2\n3\n4\n');
    assert.equal((await task(id)).attempt, 1);
  });

  test('backs the cluster up and brings it back into another folder', async () => {
    const before = await expect('tasks', 'list', '--quiet');
    await expect('backup', join(directory, 'backup'));
    await expect('down');
    const env = restoredHome();
    const restored = await muster(['restore', join(directory, 'backup')], { env });
    assert.equal(restored.exitCode, 0, restored.stderr);
    const up = await muster(['up', '--detach'], { env });
    assert.equal(up.exitCode, 0, up.stderr);
    assert.equal((await muster(['tasks', 'list', '--quiet'], { env })).stdout, before);
    assert.equal((await muster(['run', '--', 'echo', 'back'], { env })).stdout, 'back\n');
  });

  test('tries three nodes in a lab beside its node, which Ctrl-C ends without a trace', async () => {
    const beside = restoredHome();
    const lab = start(['lab', '--nodes', '3'], { isLasting: true });
    const home = await until(
      'the lab is ready',
      () => /export MUSTER_HOME=(\S+)/.exec(lab.stdout + lab.stderr)?.[1],
    );
    assert.match(lab.stderr, /^ {2}https:\/\/127\.0\.0\.1:17443\/signin\?token=/m);
    const env = { MUSTER_HOME: home };
    const ran = await muster(['run', '--on', 'lab-3', '--', 'echo', 'third'], { env });
    assert.deepEqual([ran.exitCode, ran.stdout], [0, 'third\n'], ran.stderr);
    lab.signal('SIGINT');
    assert.equal((await lab.ended).exitCode, 0);
    const own = await muster(['nodes', 'list', '--quiet'], { env: beside });
    assert.equal(own.stdout.trim().split('\n').length, 1, own.stdout);
    assert.equal((await muster(['down'], { env: beside })).exitCode, 0);
    await untilNothingRuns();
    await assert.rejects(readFile(join(home, 'muster.pid')), { code: 'ENOENT' });
    assert.equal(existsSync(attemptsElsewhere(home)), false, 'nothing of it is left elsewhere');
  });

  test('runs two nodes side by side on the default ports, each on its own address', async () => {
    const homes = ['127.0.0.51', '127.0.0.52'].map((address) => ({
      address,
      env: { MUSTER_HOME: join(directory, address) },
    }));
    for (const { address, env } of homes) {
      const up = await muster(['up', '--detach', '--bind', address], { env });
      assert.equal(up.exitCode, 0, up.stderr);
    }
    for (const { env } of homes) {
      assert.equal((await muster(['run', '--', 'echo', 'here'], { env })).stdout, 'here\n');
    }
    for (const { env } of homes) assert.equal((await muster(['down'], { env })).exitCode, 0);
  });

  test('starts with `npm start` and stops with Ctrl-C', async () => {
    const env = { MUSTER_HOME: join(directory, 'npm-start'), ...noEngines };
    const npm = laptop.start('npm', ['start'], { cwd: clone, env });
    await until('it is up', () => /Try +\.\/muster run -- uname -a/.test(npm.stdout));
    assert.match(npm.stdout, /Console +https:/);
    assert.match(npm.stdout, /muster join muster1-/);
    assert.equal((await muster(['run', '--', 'echo', 'yes'], { env })).stdout, 'yes\n');
    npm.signal('SIGINT');
    await npm.ended;
    await untilNothingRuns();
  });
});
