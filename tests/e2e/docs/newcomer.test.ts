/** End-to-end walk-through of a new user's first steps with `./muster` in a fresh clone. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chmod, mkdir, readFile, readlink, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { NodeView } from '../../../src/core/nodes/api/nodes.ts';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import { externalAttemptsDirectory } from '../../../src/lib/system/task-paths.ts';
import type { StatusView } from '../../../src/observability/status/api.ts';
import { until } from '../../support/until.ts';
import { cloneMuster } from '../support/clone.ts';
import type { Ended, ExecuteOptions, Running } from '../support/execute.ts';
import type { Machine } from '../support/machine.ts';
import { useTestBed } from '../support/test-bed.ts';

const noEngines = { MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };

describe('a new user with a fresh clone', () => {
  let clone: string;
  let directory: string;
  let shared: string;
  let userHome: string;
  let laptop: Machine;
  let phone: Machine;
  let firstCommand: Ended;

  /** Runs `./muster` in the clone's directory, as a user would. */
  const start = (args: readonly string[], options: ExecuteOptions = {}, on = laptop): Running => {
    // Probing container engines is slow, so only the first node does it.
    const isFirst = args[0] === 'up' && options.env === undefined;
    const home = {
      MUSTER_HOME: join(on.directory, 'home'),
      XDG_CONFIG_HOME: join(on.directory, 'config'),
      ...(isFirst ? {} : noEngines),
    };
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
  /** Runs a command line in the clone as a user without root. */
  const startAsUser = (line: string): Running => {
    const user = ['--reuid=65534', '--regid=65534', '--clear-groups'];
    const env = { HOME: userHome, TMPDIR: userHome, ...noEngines };
    return laptop.start('setpriv', [...user, 'sh', '-c', `exec ${line}`], {
      cwd: clone,
      env,
      isLongRunning: true,
    });
  };
  /** Environment that selects the data directory restored from the backup. */
  const restoredHome = () => ({ MUSTER_HOME: join(directory, 'restored') });
  /** Waits until only the machine's init process and its `sleep` child remain. */
  const untilNothingRuns = () =>
    until('no Muster process remains', () => laptop.processes().length === 2);
  const untilRunning = (id: string) =>
    until('the task is running', async () => (await task(id)).state === 'running');

  useTestBed(async (bed) => {
    directory = bed.directory;
    clone = join(directory, 'clone');
    firstCommand = await cloneMuster(clone);
    shared = await bed.sharedDirectory('shared');
    laptop = await bed.machine('laptop');
    phone = await bed.machine('phone');
    userHome = join(directory, 'user');
    await laptop.expect('install', '-d', '-o', '65534', userHome);
  });

  test('the first command installs the dependencies and prints the version', async () => {
    const { version } = JSON.parse(await readFile(join(clone, 'package.json'), 'utf8'));
    assert.deepEqual(
      // An untagged commit appends its label.
      [firstCommand.exitCode, firstCommand.stdout.replace(/\+\d{14}\.\w{9}/, '')],
      [0, `muster ${version}\n`],
      firstCommand.stderr,
    );
  });

  test("only the first command needs the system's Node.js", async () => {
    const target = await readlink(join(clone, 'node_modules', '.cache', 'muster', 'bun'));
    assert.match(target, /@oven\/bun-linux-\w+\/bin\/bun$/);
  });

  test('without a running node, commands suggest `muster up` and exit with 4', async () => {
    const { exitCode, stderr } = await muster(['status']);
    assert.equal(exitCode, 4);
    assert.match(stderr, /start one with: muster up/);
  });

  test('muster up prints the sign-in link, the join command and an example', async () => {
    const stdout = await expect('up', '--detach');
    assert.match(stdout, /Console +https:\/\/10\.77\.0\.\d+:7443\/signin\?token=\S+/);
    assert.match(stdout, /Join +.*muster join muster1-\S+/);
    assert.match(stdout, /Try +\.\/muster run -- uname -a/);
    assert.match(stdout, /Stop +\.\/muster system down/);
  });

  test('a second muster up reports that the node is already running', async () => {
    const { exitCode, stderr } = await muster(['up', '--detach']);
    assert.equal(exitCode, 0);
    assert.match(stderr, /is already running/);
  });

  test("muster run prints the command's output", async () => {
    const { exitCode, stdout, stderr } = await run('--', 'uname', '-n');
    assert.deepEqual([exitCode, stdout, stderr], [0, 'laptop\n', '']);
  });

  test("muster run exits with the command's exit code, or 128 plus the signal number", async () => {
    assert.equal((await run('--', 'sh', '-c', 'exit 7')).exitCode, 7);
    assert.equal((await run('--', 'sh', '-c', 'kill -TERM $$')).exitCode, 143);
  });

  test('stdout and stderr stay separate', async () => {
    const { stdout, stderr } = await run('--', 'sh', '-c', 'echo out; echo err >&2');
    assert.deepEqual([stdout, stderr], ['out\n', 'err\n']);
  });

  test('binary data passes through stdin and stdout unchanged', async () => {
    assert.equal(
      (await muster(['run', '--', 'tr', 'a-z', 'A-Z'], { stdin: 'hello\n' })).stdout,
      'HELLO\n',
    );
    const bytes = randomBytes(3 << 20);
    const { exitCode, stdoutBytes } = await muster(['run', '--', 'cat'], { stdin: bytes });
    assert.equal(exitCode, 0);
    assert.ok(stdoutBytes.equals(bytes), `${stdoutBytes.length} of ${bytes.length} bytes`);
  });

  test('muster run exits with the task even if its stdin stays open', async () => {
    const { exitCode, stdout } = await muster(['run', '--', 'head', '-1'], {
      stdin: 'first\n',
      keepStdinOpen: true,
    });
    assert.deepEqual([exitCode, stdout], [0, 'first\n']);
  });

  test('output is streamed while the task runs', async () => {
    const running = start(['run', '--', 'sh', '-c', 'echo early; exec sleep 60']);
    await until('the first line arrives', () => running.stdout === 'early\n');
    running.signal('SIGINT');
    await running.ended;
  });

  test('input files and directories are uploaded, and outputs are fetched', async () => {
    const files = join(directory, 'files');
    await mkdir(join(files, 'in', 'deep'), { recursive: true });
    const bytes = randomBytes(100_000);
    await writeFile(join(files, 'with space.bin'), bytes);
    await writeFile(join(files, 'in', 'deep', 'ü.txt'), 'umlaut\n');
    const script = 'mkdir out; cp "with space.bin" "out/copy of it"; cp -r tree/deep out/';
    const { exitCode, stderr } = await muster(
      [
        'run',
        ...['--input', `${files}/with space.bin`, '--input', `${files}/in:tree`],
        ...['--output', 'out', '--output-dir', `${files}/back`],
        ...['--', 'sh', '-c', script],
      ],
      { cwd: clone },
    );
    assert.equal(exitCode, 0, stderr);
    assert.ok((await readFile(join(files, 'back', 'out', 'copy of it'))).equals(bytes));
    assert.equal(await readFile(join(files, 'back', 'out', 'deep', 'ü.txt'), 'utf8'), 'umlaut\n');
  });

  test('a task is stopped when it exceeds its timeout', async () => {
    const { exitCode, stderr } = await run('--timeout', '300ms', '--', 'sleep', '60');
    assert.equal(exitCode, 8);
    assert.match(stderr, /timed out after 300ms/);
  });

  test('Ctrl-C cancels the task and kills its whole process tree', async () => {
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
    const isChildRunning = () =>
      laptop.processes().some(({ commandLine }) => commandLine === `sleep ${marker} `);
    await until('the child process is running', isChildRunning);
    running.signal('SIGINT');
    assert.equal((await running.ended).exitCode, 130);
    assert.equal((await json('tasks', 'list'))[0].state, 'cancelled');
    assert.ok(!isChildRunning());
  });

  test('nodes and tasks can be listed in every format', async () => {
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

  test('muster status reports cluster health', async () => {
    const status: StatusView = await json('status');
    assert.equal(status.nodes.online, 1);
    assert.deepEqual(status.store, { healthy: true, message: null });
    assert.match(await expect('status'), /NODES +1 of 1 online/);
  });

  test('the CLI works from a machine outside the cluster with only an API key', async () => {
    const key = (
      await expect('keys', 'create', '--role', 'submitter', '--name', 'ci', '--quiet')
    ).trim();
    const env = { MUSTER_SERVER: 'https://10.77.0.1:7443', MUSTER_API_KEY: key };
    const ran = await start(['run', '--', 'hostname'], { env }, phone).ended;
    assert.deepEqual([ran.exitCode, ran.stdout], [0, 'laptop\n'], ran.stderr);
    const rejected = await start(['keys', 'list'], { env }, phone).ended;
    assert.equal(rejected.exitCode, 7);
    const wrong = { ...env, MUSTER_API_KEY: `${key.slice(0, -1)}${key.endsWith('0') ? '1' : '0'}` };
    assert.equal((await start(['status'], { env: wrong }, phone).ended).exitCode, 5);
  });

  test('a running task is unaffected by a node restart', async () => {
    // The task waits for this file, so it outlasts the restart even on a slow machine.
    const marker = join(shared, 'up');
    const script = `for i in 1 2 3; do echo $i; done; until [ -e ${marker} ]; do sleep 0.1; done; echo 4; exit 3`;
    const id = await submit('--isolation', 'limits', '--', 'sh', '-c', script);
    await untilRunning(id);
    const stopped = await muster(['down']);
    assert.match(stopped.stdout + stopped.stderr, /1 tasks? keeps? running/);
    const { exitCode: started, stderr } = await muster(['up', '--detach'], { env: noEngines });
    assert.equal(started, 0, stderr);
    await writeFile(marker, '');
    const { exitCode } = await muster(['tasks', 'wait', '--exit-code', id]);
    assert.equal(exitCode, 3);
    assert.equal(await expect('tasks', 'logs', id), '1\n2\n3\n4\n');
    assert.equal((await task(id)).attempt, 1);
  });

  test('a backup can be restored into another data directory', async () => {
    const before = await expect('tasks', 'list', '--quiet');
    await expect('admin', 'backup', join(directory, 'backup'));
    await expect('down');
    const env = restoredHome();
    const restored = await muster(['admin', 'restore', join(directory, 'backup')], { env });
    assert.equal(restored.exitCode, 0, restored.stderr);
    const up = await muster(['up', '--detach'], { env });
    assert.equal(up.exitCode, 0, up.stderr);
    assert.equal((await muster(['tasks', 'list', '--quiet'], { env })).stdout, before);
    assert.equal((await muster(['run', '--', 'echo', 'back'], { env })).stdout, 'back\n');
  });

  test('muster lab runs three nodes beside the local node and cleans up on Ctrl-C', async () => {
    const localNodeEnv = restoredHome();
    const lab = start(['lab', '--nodes', '3'], { isLongRunning: true });
    const home = await until(
      'the lab is ready',
      () => /export MUSTER_HOME=(\S+)/.exec(lab.stdout + lab.stderr)?.[1],
    );
    assert.match(lab.stderr, /^ {2}https:\/\/127\.0\.0\.1:17443\/signin\?token=/m);
    const env = { MUSTER_HOME: home };
    const ran = await muster(['run', '--on', 'lab-3', '--', 'echo', 'third'], { env });
    assert.deepEqual([ran.exitCode, ran.stdout], [0, 'third\n'], ran.stderr);
    const server = ['python3', '-m', 'http.server', '$PORT'];
    await muster(['deploy', 'web', '--port', 'http', '--', ...server], { env });
    const linked = await muster(['run', '--link', 'web', '--', 'curl', 'http://web'], { env });
    assert.match(linked.stdout, /Directory listing/, linked.stderr);
    lab.signal('SIGINT');
    assert.equal((await lab.ended).exitCode, 0);
    const localNodes = await muster(['nodes', 'list', '--quiet'], { env: localNodeEnv });
    assert.equal(localNodes.stdout.trim().split('\n').length, 1, localNodes.stdout);
    assert.equal((await muster(['down'], { env: localNodeEnv })).exitCode, 0);
    await untilNothingRuns();
    await assert.rejects(readFile(join(home, 'muster.pid')), { code: 'ENOENT' });
    assert.equal(
      existsSync(externalAttemptsDirectory(home)),
      false,
      'no attempt directories remain',
    );
  });

  test('two nodes run on the default ports when bound to different addresses', async () => {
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

  test('the demo cleans up and exits with 1 if a step fails', async () => {
    const { exitCode, stderr } = await startAsUser('env MUSTER_MEMORY_LEND=0 ./muster lab --demo')
      .ended;
    assert.match(stderr, /the demo failed: .*mem alloc/);
    assert.equal(exitCode, 1);
    await untilNothingRuns();
  });

  test('`npm start` starts a node from a private clone, and Ctrl-C stops it', async () => {
    await chmod(clone, 0o700);
    // Keep the public copy of the clone out of the host's /var/lib.
    await laptop.expect('mount', '-t', 'tmpfs', '-o', 'mode=755', 'tmpfs', '/var/lib');
    const env = { MUSTER_HOME: join(directory, 'npm-start'), ...noEngines };
    const npm = laptop.start('npm', ['start'], { cwd: clone, env });
    await until('the node is up', () => /Try +\.\/muster run -- uname -a/.test(npm.stdout));
    assert.match(npm.stdout, /Console +https:/);
    assert.match(npm.stdout, /muster join muster1-/);
    assert.equal((await muster(['run', '--', 'echo', 'yes'], { env })).stdout, 'yes\n');
    assert.match(npm.stderr, /the node runs from a copy/);
    const server = ['python3', '-m', 'http.server', '$PORT'];
    const deployed = await muster(['deploy', 'site', '--port', 'http', '--', ...server], { env });
    assert.equal(deployed.exitCode, 0, deployed.stderr);
    npm.signal('SIGINT');
    await npm.ended;
    await untilNothingRuns();
    assert.equal((await stat(clone)).mode & 0o777, 0o700);
  });
});
