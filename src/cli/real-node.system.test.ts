/** Tests the CLI against a real daemon, which the CLI itself starts and stops. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import {
  chmod,
  chown,
  mkdir,
  mkdtemp,
  open,
  readdir,
  readFile,
  realpath,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { musterCommand } from '../../tests/support/muster-program.ts';
import { smallDiskSkipReason } from '../../tests/support/small-disk.ts';
import { until } from '../../tests/support/until.ts';
import type { TaskView } from '../core/tasks/api/tasks.ts';
import { countOf, readControl } from '../lib/linux/cgroups.ts';
import { descendants, readProcessTable } from '../lib/system/process-table.ts';
import { externalAttemptsDirectory } from '../lib/system/task-paths.ts';
import {
  type CliOptions,
  cliEnvironment,
  runCli,
  runCliToCompletion,
  startCli,
} from './testing.ts';

let directory = '';
let home = '';
/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.21.${(process.pid >> 8) % 256}.${process.pid % 256}`;
const upFlags = ['--detach', '--bind', bind, '--name', 'real'];
const muster = (line: string, options: CliOptions = {}) => {
  const canRunInProcess = options.cwd === undefined && options.stdin === undefined;
  const run = canRunInProcess ? runCliToCompletion : runCli;
  return run(line.split(' '), { home, cwd: directory, ...options });
};
const command = (flags: string, script: string) => [
  'run',
  ...flags.split(' '),
  '--',
  'sh',
  '-c',
  script,
];

/** PIDs of the daemons that these tests started. */
const started: number[] = [];

async function startNode(): Promise<string> {
  const { code, stdout, stderr } = await runCli(['up', ...upFlags], { home });
  assert.equal(code, 0, stderr);
  const { pid }: { pid: number } = JSON.parse(await readFile(join(home, 'muster.pid'), 'utf8'));
  started.push(pid);
  return stdout;
}

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'cli-real-'));
  home = join(directory, 'home');
  const stdout = await startNode();
  const head = `Node real of cluster home is up.\n\n  Console  https://${bind}:7443/`;
  assert.equal(stdout.slice(0, head.length), head);
  assert.match(stdout, /Join {5}muster join muster1-/);
});

after(async () => {
  await muster('down --kill-tasks');
  await Promise.all(started.map(killLeftover));
  await rm(directory, { recursive: true, force: true });
});

/** Kills a daemon that is still running, for example after a failed test. */
async function killLeftover(pid: number): Promise<void> {
  const isAlive = (): boolean => existsSync(`/proc/${pid}`);
  for (let tries = 0; isAlive() && tries < 40; tries++) await delay(50);
  if (isAlive()) process.kill(pid, 'SIGKILL');
}

test('a value that the API rejects as out of range is reported with its flag', async () => {
  for (const [line, message] of [
    ['run --grace 0s --timeout 0s -- true', /--timeout: [^]*expected 1ms or more/],
    ['run --gpu-memory 1k --memory 1k -- true', / --memory: [^]*expected 1 MiB or more/],
    ['map --timeout 2h --grace 2h true ::: a', /--grace: [^]*expected 1h or less/],
    ['keys create --name x --role viewer --expires 1ms', /--expires: [^]*expected 1s or more/],
  ] as const) {
    const { code, stderr } = await muster(line);
    assert.equal(code, 2, line);
    assert.match(stderr, message);
  }
});

test('a node stops even if it cannot delete its PID file, as on a read-only disk', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const lock = join(home, 'muster.pid');
  // The data directory is sticky, so the daemon cannot delete a file that belongs to root.
  await chown(lock, 0, 0);
  t.after(startNode);
  const { code, stderr } = await muster('down --timeout 20s');
  assert.equal(code, 0, stderr);
  assert.ok(existsSync(lock), 'the PID file could not be deleted');
});

test('up --detach starts the installed service, unless that would ignore a setting', {
  skip: smallDiskSkipReason,
}, async (t) => {
  await muster('down');
  t.after(startNode);
  await writeFile(
    join(directory, 'unit'),
    (await runCli(['daemon', 'install', '--print'], { home })).stdout,
  );
  await writeFile(join(directory, 'systemctl'), '#!/bin/sh\necho "$@" >>calls\n', { mode: 0o755 });
  const script = `mount -t tmpfs none /run; mount -t tmpfs none /etc/systemd
    mkdir -p /run/systemd/system /etc/systemd/system; cp unit /etc/systemd/system/muster.service
    unset MUSTER_MEMORY_LEND MUSTER_WORKER_ISOLATION_MAX; PATH=$PWD:$PATH exec "$@"`;
  const options: CliOptions = {
    cwd: directory,
    program: ['unshare', '--mount', 'sh', '-ec', script, 'sh', ...musterCommand],
  };
  const { code, stderr } = await muster('system up --detach --quiet', options);
  assert.equal(code, 0, stderr);
  const flagged = await muster('system up --detach --http-port invalid', options);
  assert.match(flagged.stderr, /outside systemd, because the service would ignore --http-port;/);
  const calls = await readFile(join(directory, 'calls'), 'utf8');
  assert.equal(calls, '--system --no-pager restart muster.service\n');
});

test('a second node in the same data directory is rejected, but up --detach is idempotent', async () => {
  const again = await runCli(['up', ...upFlags], { home });
  assert.equal(again.code, 0, again.stderr);
  assert.match(again.stderr, /^node real is already running/);
  const { code, stderr } = await runCli(['up', ...upFlags.slice(1)], { home });
  assert.equal(code, 1);
  assert.match(
    stderr,
    /^ERROR: a node is already running.*\nCode: CONFLICT\n.*\nSuggestion: .*muster system down/,
  );
});

test('a node shuts down cleanly with a low file descriptor limit and idle connections on every port', async () => {
  const few = { home: join(directory, 'few') };
  const host = bind.replace('127.21.', '127.20.');
  const up = ['up', '--detach', '--bind', host, '--name', 'few'];
  // Inherit a descriptor above the limit, as happens under some shells and service managers.
  const others = Array.from({ length: 150 }, (_, index) => (index < 149 ? 'ignore' : 2));
  const shell = ['-c', 'ulimit -n 100; exec "$@"', 'sh', ...musterCommand, ...up];
  const child = spawn('sh', shell, {
    env: cliEnvironment(few),
    stdio: ['ignore', 'ignore', 'ignore', ...others],
  });
  await once(child, 'exit');
  for (const port of [7443, 7946, 7947]) {
    const idleSocket = connect({ host, port });
    idleSocket.on('error', () => {});
    await once(idleSocket, 'connect');
  }
  assert.equal((await muster('down', few)).code, 0);
  const log = await readFile(join(few.home, 'logs', 'muster.log'), 'utf8');
  assert.doesNotMatch(log, /forcing exit/);
});

test('an invalid daemon flag exits with 2, also with --detach', async () => {
  const other = { home: join(directory, 'other') };
  for (const detach of [[], ['--detach']]) {
    const { code, stderr } = await runCli(['up', '--http-port', '99999', ...detach], other);
    assert.equal(code, 2);
    assert.match(stderr, /Code: INVALID_ARGUMENT\nDetails: --http-port: "99999"/);
  }
});

test('node and task lists have stable JSON keys', async () => {
  await muster('run -- true');
  const nodes = JSON.parse((await muster('nodes list --format json')).stdout);
  assert.equal(nodes.length, 1);
  assert.equal(nodes[0].name, 'real');
  for (const key of ['id', 'name', 'state', 'roles', 'address']) assert.ok(key in nodes[0], key);
  const tasks = JSON.parse((await muster('tasks list --format json')).stdout);
  for (const key of ['id', 'state', 'node', 'attempt', 'exit_code'])
    assert.ok(key in tasks[0], key);
});

test('output, stdin and the exit code pass through unchanged', async () => {
  const shouted = await muster('run -- tr a-z A-Z', { stdin: 'hello\n' });
  assert.deepEqual([shouted.code, shouted.stdout, shouted.stderr], [0, 'HELLO\n', '']);
  const failed = await runCli(command('-q', 'echo out; echo err >&2; exit 42'), { home });
  assert.deepEqual([failed.code, failed.stdout, failed.stderr], [42, 'out\n', 'err\n']);
  const binary = await runCli(command('-q', "printf '\\377\\000\\033x'"), { home });
  assert.deepEqual([...binary.stdoutBytes], [0xff, 0, 0x1b, 0x78]);
});

test('a slow reader receives all output', async () => {
  const line = [...musterCommand, 'run', '--', 'seq', '30000'].map((word) => `'${word}'`).join(' ');
  // The shell reads a byte at a time.
  const reader = 'n=0; while read -r line; do n=$((n + 1)); done; echo $n';
  const piped = ['-c', `${line} | { ${reader}; }`];
  const options = { env: cliEnvironment({ home }), encoding: 'utf8', cwd: directory } as const;
  assert.equal(execFileSync('sh', piped, options), '30000\n');
});

test('large output arrives complete and in order', async () => {
  const { stdout } = await runCli(command('-q', 'seq 1 300000'), { home });
  const lines = stdout.split('\n');
  assert.equal(lines.length, 300_001);
  assert.ok(lines.slice(0, -1).every((line, index) => line === String(index + 1)));
});

test('logs -n prints only the last lines of a running task', async () => {
  const script = 'seq 1 300000; echo written >&2; sleep 600';
  const id = (await runCli(command('--detach', script), { home })).stdout.trim();
  const machineIds = startCli(['tasks', 'logs', id, '--stderr', '--follow'], { home });
  await once(machineIds.stderr as NodeJS.ReadableStream, 'data');
  machineIds.kill();
  assert.equal((await muster(`tasks logs ${id} --stdout -n 1`)).stdout, '300000\n');
  assert.equal((await muster(`tasks cancel ${id}`)).code, 0);
});

test('logs --tail prints any number of lines of a long log, and reads little more', async (t) => {
  const count = 200_000;
  const lineBytes = 200;
  const script = `seq -f %0${lineBytes - 1}.0f ${count}; exec sleep 600`;
  const deployed = await runCli(['deploy', 'verbose', '--', 'sh', '-c', script], { home });
  assert.equal(deployed.code, 0, deployed.stderr);
  t.after(() => muster('services remove verbose'));
  const tail = async (name: string, lines: number) =>
    (await muster(`logs ${name} --tail ${lines}`)).stdout;
  await until('the log is complete', async () => (await tail('verbose', 1)).endsWith(`${count}\n`));
  const [replica]: TaskView[] = JSON.parse(
    (await muster('tasks list --name verbose --format json')).stdout,
  );
  const pid = started.at(-1) ?? 0;
  const pids = [pid, ...descendants(await readProcessTable(), pid)];
  const readBytes = () =>
    pids.reduce((sum, it) => sum + countOf(readControl(`/proc/${it}`, 'io') ?? '', 'rchar:'), 0);
  for (const name of ['verbose', replica?.id ?? '']) {
    for (const lines of [0, 2, 12_000]) {
      const beforeBytes = readBytes();
      const numbers = (await tail(name, lines))
        .split('\n')
        .slice(0, -1)
        .map((it) => Number(it.slice(-6)));
      const bytes = readBytes() - beforeBytes;
      assert.deepEqual([numbers.length, numbers[0] ?? count + 1], [lines, count + 1 - lines], name);
      assert.ok(
        bytes < (count * lineBytes) / 4,
        `${bytes} bytes were read for ${lines} lines of ${name}`,
      );
    }
  }
});

test('logs --tail reads only the end of a very long line, and reports that', async () => {
  const script = 'head -c 12000000 /dev/zero | tr -c x x';
  const id = (await runCli(['run', '-d', '--', 'sh', '-c', script], { home })).stdout.trim();
  await muster(`wait ${id}`);
  const { stdout, stderr } = await muster(`logs ${id} --tail 10`);
  assert.ok(stdout.length > 1_000_000 && stdout.length < 10_000_000, `${stdout.length} bytes`);
  assert.match(stderr, /only the last .* omit --tail/);
});

test('an open stdin does not block the command after the task ends', async () => {
  const { code } = await muster('run -- true', { stdin: { open: true } });
  assert.equal(code, 0);
});

test('inputs are uploaded, and only the requested outputs are downloaded', async () => {
  const cwd = join(directory, 'work');
  await mkdir(cwd);
  await writeFile(join(cwd, 'data.csv'), 'b\na\n');
  const script = 'mkdir out; sort data.csv > out/sorted; echo x > other';
  const flags = '--input data.csv --output out/*';
  const { code, stderr } = await runCli(command(flags, script), { home, cwd });
  assert.equal(code, 0);
  assert.match(stderr, /^muster: files that are not in --output .*\(other\)/);
  assert.equal(await readFile(join(cwd, 'out/sorted'), 'utf8'), 'a\nb\n');
  assert.deepEqual((await readdir(cwd)).toSorted(), ['data.csv', 'out']);
});

test('files that only their node has are protected until they have been fetched', async () => {
  const cwd = join(directory, 'only-copy');
  await mkdir(cwd);
  const script = 'mkdir many; cd many; seq 10001 | xargs touch';
  const id = (await runCli(command('-d', script), { home, cwd })).stdout.trim();
  await muster(`tasks wait ${id}`);
  assert.match((await muster(`rm --yes ${id}`)).stderr, /--accept-loss/);
  assert.equal((await muster(`fetch ${id} --all`, { cwd })).code, 0);
  assert.equal((await readdir(join(cwd, 'many'))).length, 10_001);
  assert.equal((await muster(`rm --yes ${id}`)).code, 0);
});

test('a short stdout is protected until it has been read', async () => {
  const id = (await runCli(command('-d', 'echo 42'), { home })).stdout.trim();
  await muster(`tasks wait ${id}`);
  assert.match((await muster(`rm --yes ${id}`)).stderr, /standard output.*--accept-loss/s);
  assert.equal((await muster(`logs ${id}`)).stdout, '42\n');
  assert.equal((await muster(`rm --yes ${id}`)).code, 0);
});

test('outputs of a detached task can be listed and fetched later', async () => {
  const cwd = join(directory, 'later');
  await mkdir(cwd);
  const id = (
    await runCli(command('-d -o out/', 'mkdir out; echo a >out/a; echo b >out/b'), { home })
  ).stdout.trim();
  await muster(`tasks wait ${id}`);
  assert.equal((await muster(`tasks outputs ${id} -q`)).stdout, 'out/a\nout/b\n');
  assert.equal((await muster(`fetch ${id} ./out/b`, { cwd })).code, 0);
  assert.deepEqual(await readdir(join(cwd, 'out')), ['b']);
  assert.equal((await muster(`fetch ${id} --into all`, { cwd })).code, 0);
  assert.equal(await readFile(join(cwd, 'all/out/a'), 'utf8'), 'a\n');
  const missing = await muster(`fetch ${id} none`, { cwd });
  assert.equal(missing.code, 6);
  assert.match(missing.stderr, /no such output file\n[^]*Details: none\n/);
});

test('undeclared files are kept and can be fetched, also after a crash', async () => {
  const cwd = join(directory, 'undeclared');
  await mkdir(cwd);
  for (const name of ['read', 'edited']) await writeFile(join(cwd, name), 'old\n');
  const run = async (flags: string, script: string) =>
    (await runCli(command(flags, script), { home, cwd })).stderr;
  const idIn = (note: string) => /fetch (\w+) --all/.exec(note)?.[1] ?? assert.fail(note);
  const filesIn = async (name: string) =>
    (await readdir(join(cwd, name), { recursive: true })).toSorted();
  const work = 'sleep 0.1; mkdir d; touch -d 2001-01-01 d/model; echo new >edited; kill -SEGV $$';
  for (const flags of ['--sync', '--input read --input edited']) {
    assert.equal(await run(`${flags} -o out --output-dir ../declared`, 'cp read out'), '');
    const notice = await run(`${flags} -o none`, work);
    assert.match(notice, /\(d\/model, edited\)/);
    const id = idIn(notice);
    assert.equal((await muster(`fetch ${id} --follow --into ../${id}`, { cwd })).code, 139);
    assert.deepEqual(await filesIn(`../${id}`), ['d', 'd/model', 'edited']);
  }
  const array = idIn(await run('--array 1-2 -o a', 'touch a b'));
  assert.equal((await muster(`fetch ${array} --all --into items`, { cwd })).code, 0);
  assert.deepEqual(await filesIn(`items/${array}`), ['1', '1/a', '1/b', '2', '2/a', '2/b']);
});

test('fetch --all includes the undeclared files of a running task', async (t) => {
  const { stdout } = await runCli(command('--detach -o a', 'touch a b; echo ready; sleep 600'), {
    home,
  });
  const id = stdout.trim();
  t.after(() => muster(`tasks cancel ${id}`));
  await until('the files exist', async () => (await muster(`logs ${id}`)).stdout === 'ready\n');
  const into = join(directory, id);
  assert.equal((await muster(`fetch ${id} --all --into ${into}`)).code, 0);
  assert.deepEqual((await readdir(into)).toSorted(), ['a', 'b']);
});

test('a reused result reports that it lacks the undeclared files', async () => {
  const run = () => runCli(command('--reuse -o a', 'touch a model'), { home });
  await run();
  assert.match((await run()).stderr, /reused .*, without the files that are not in --output/);
});

test('fetching another user’s files requires an explicit --into directory', async () => {
  const cwd = join(directory, 'careful');
  await mkdir(cwd);
  await writeFile(join(cwd, '.bashrc'), 'mine\n');
  const created = await muster('keys create --role submitter --name other -q');
  const env = { MUSTER_API_KEY: created.stdout.trim(), MUSTER_SERVER: `https://${bind}:7443` };
  const make = (flags: string) =>
    runCli(command(`-d -q -o .bashrc ${flags}`, 'echo theirs >.bashrc'), { cwd, env });
  for (const flags of ['--no-stdin', '--array 1-1']) {
    const { stdout, stderr } = await make(flags);
    const id = stdout.trim();
    assert.equal((await muster(`tasks wait ${id}`)).code, 0, stderr);
    const refused = await muster(`fetch ${id}`, { cwd });
    assert.equal(refused.code, 2, refused.stderr);
    assert.match(refused.stderr, /destination for the files of key:other\n[^]*--into DIRECTORY\n/);
    assert.equal(await readFile(join(cwd, '.bashrc'), 'utf8'), 'mine\n');
    const fetched = await muster(`fetch ${id} --into ${id}`, { cwd });
    assert.equal(fetched.code, 0, fetched.stderr);
    const files = await readdir(join(cwd, id), { recursive: true });
    assert.match(files.join(' '), /\.bashrc/);
    // The submitter may fetch into the current directory.
    assert.equal((await runCli(['fetch', id], { cwd: join(cwd, id), env })).code, 0);
  }
  const foreign = (await muster('run -d -q -- true')).stdout.trim();
  assert.equal((await runCli(['fetch', foreign, '--into', 'x'], { cwd, env })).code, 7);
});

test('prune requires confirmation, and keeps recent outputs unless --unused covers them', async () => {
  const cwd = join(directory, 'pruned');
  await mkdir(cwd);
  const begin = async (line: string) =>
    (await runCli(command('-d -o a', line), { home })).stdout.trim();
  const running = await begin('sleep 600');
  const { stderr } = await muster(`fetch ${running}`, { cwd });
  assert.match(stderr, /: muster fetch \w+ --follow\n/);
  assert.equal((await muster(`tasks cancel ${running}`)).code, 0);
  const id = await begin('echo a >a');
  assert.equal((await muster(`fetch ${id} --follow`, { cwd })).code, 0);
  assert.equal(await readFile(join(cwd, 'a'), 'utf8'), 'a\n');
  const unconfirmed = await muster('prune --unused 0');
  assert.equal(unconfirmed.code, 2);
  assert.match(unconfirmed.stderr, /delete \d+ inputs and outputs[^]*without a terminal\n.*--yes/);
  assert.equal((await muster('tasks prune --yes')).code, 0);
  assert.equal((await muster('prune --yes')).code, 0);
  assert.equal((await muster(`fetch ${id}`, { cwd })).code, 0);
  assert.equal((await muster('prune --unused 0 --yes')).code, 0);
  assert.equal((await muster(`fetch ${id}`, { cwd })).code, 0, 'the local copy is enough');
  await rm(join(cwd, 'a'));
  assert.equal((await muster(`fetch ${id}`, { cwd })).code, 6);
});

test('undeclared output files can be fetched from the node and are deleted with the task', async () => {
  const cwd = join(directory, 'left');
  await mkdir(join(cwd, 'in'), { recursive: true });
  await writeFile(join(cwd, 'in/data'), 'sent along');
  const make = [
    'mkdir -p out in; seq 100000 >model.pt; echo new >in/new; echo b >"out/a[1] b"; echo x >.bashrc',
    'mkfifo pipe; ln -s /etc/passwd secrets; ln -s model.pt latest; truncate -s 64M hole; chmod 600 model.pt',
  ].join('; ');
  const ran = await runCli(command('--input in -o modle.pt', make), { home, cwd });
  assert.notEqual(ran.code, 0);
  const id = /muster fetch (\w+)/.exec(ran.stderr)?.[1] ?? assert.fail(ran.stderr);
  const names = ['hole', 'in/new', 'latest', 'model.pt', 'out/a[1] b'];
  const listed = await muster(`tasks outputs ${id} -q`);
  assert.deepEqual(listed.stdout.trimEnd().split('\n'), names, listed.stderr);
  assert.equal((await muster(`fetch ${id} model.pt in/data --into some`, { cwd })).code, 0);
  assert.deepEqual((await readdir(join(cwd, 'some'), { recursive: true })).toSorted(), [
    ...['in', 'in/data', 'model.pt'],
  ]);
  await mkdir(join(cwd, 'all'));
  await writeFile(join(cwd, 'all/latest'), 'mine');
  const all = await muster(`fetch ${id} --into all`, { cwd });
  assert.equal(all.code, 0, all.stderr);
  assert.equal(await readFile(join(cwd, `all/.muster/replaced/${id}/latest`), 'utf8'), 'mine');
  await rm(join(cwd, 'all/.muster'), { recursive: true });
  const found = await readdir(join(cwd, 'all'), { recursive: true });
  assert.deepEqual(found.toSorted(), [...names, 'in', 'out'].toSorted());
  const { size, blocks } = await stat(join(cwd, 'all/hole'));
  assert.ok(size === 2 ** 26 && blocks * 512 < 1 << 20, `${size} ${blocks}`);
  const missing = await muster(`fetch ${id} modal.pt`, { cwd });
  assert.equal(missing.code, 6);
  assert.match(
    missing.stderr,
    /did not produce this file\n.*\nDetails: .*modal\.pt; found model\.pt/,
  );
  const kept = [join(home, 'attempts'), externalAttemptsDirectory(home)]
    .map((attempts) => join(attempts, 'ended', `${id}.1`))
    .find(existsSync);
  assert.ok(kept);
  assert.equal((await muster(`tasks remove ${id} --accept-loss`)).code, 0);
  await until('the node has deleted the files', () => !existsSync(kept));
});

test('a start failure is explained without exposing sandbox internals', async () => {
  const results = [
    await muster('run --name nowhere --workdir nosuch -- ls'),
    await muster('run --name unknown-program -- ./nosuch'),
    await muster('run --name bare --isolation none -- ./nosuch'),
    await muster('run --array 1-1 -- ./nosuch'),
  ];
  for (const { code } of results) assert.notEqual(code, 0);
  // The task's logs show the same explanation.
  for (const name of ['nowhere', 'unknown-program', 'bare'])
    results.push(await muster(`logs ${name}`));
  results.push(await muster('logs nowhere --follow'));
  for (const { stderr } of results) {
    assert.match(stderr, /could not be started: .*nosuch/);
    assert.doesNotMatch(stderr, /bwrap|runner\.sh/);
  }
});

test('a timeout exits with 8 and a signal with 128 + n', async () => {
  assert.equal((await muster('run --timeout 300ms -- sleep 60')).code, 8);
  assert.equal((await runCli(command('-q', 'kill -9 $$'), { home })).code, 137);
});

test('Ctrl-C cancels the task as well as the command', async () => {
  const child = startCli(command('--name interrupted', 'echo started; sleep 60'), { home });
  child.stdout?.once('data', () => child.kill('SIGINT'));
  await once(child, 'close');
  assert.ok((child.exitCode ?? 0) > 128, String(child.exitCode));
  const tasks = JSON.parse((await muster('tasks list --name interrupted --format json')).stdout);
  assert.equal(tasks[0].state, 'cancelled');
  assert.match((await muster('status')).stdout, /^TASKS .*\b\d+ cancelled$/m);
});

test('exec passes bytes, the end of input and the exit status unchanged', async (t) => {
  const id = (await muster('run --detach --quiet -- sleep 600')).stdout.trim();
  t.after(() => muster(`tasks cancel ${id}`));
  await until('the task is running', async () =>
    /^STATE +running/m.test((await muster(`tasks show ${id}`)).stdout),
  );
  const stdin = `${'x'.repeat(3 << 20)}\r\n\x03\x04\0end`;
  for (const name of ['exec', 'attach']) {
    const script = 'cat; echo problem >&2; exit 7';
    const { code, stdout, stderr } = await runCli([name, id, '--', 'sh', '-c', script], {
      home,
      stdin,
    });
    assert.deepEqual([code, stdout === stdin, stderr], [7, true, 'problem\n']);
  }
  await using endless = await open('/dev/zero');
  const first = await runCli(['exec', id, 'head', '-c1'], { home, stdin: { fd: endless.fd } });
  assert.deepEqual([first.code, first.stdout], [0, '\0']);
  const typed = await runCli(['exec', '-it', id, 'tr', 'a-z', 'A-Z'], { home, stdin: 'hi' });
  assert.equal(typed.code, 0);
  assert.match(typed.stdout, /HI/);

  const interrupted = startCli(['exec', id, 'sh', '-c', 'echo $$ >pid; cat; : >complete'], {
    home,
    stdin: { open: true },
  });
  const succeeds = async (script: string) =>
    (await runCli(['exec', '-n', id, 'sh', '-c', script], { home })).code === 0;
  await until('the command has started', () => succeeds('test -s pid'));
  interrupted.kill('SIGKILL');
  await until('the command has ended', () => succeeds('! kill -0 $(cat pid)'));
  assert.ok(
    await succeeds('! test -e complete'),
    'a broken connection is not the end of the input',
  );
});

test('an interrupted deployment continues, and its table has no empty rows', async () => {
  const child = startCli('deploy slow --health cmd:false -- sleep 600'.split(' '), { home });
  let stderr = '';
  child.stderr?.on('data', (chunk) => (stderr += String(chunk)));
  await until('the command is waiting', () => stderr.includes('0 of 1 ready'));
  child.kill('SIGINT');
  await once(child, 'close');
  assert.match(stderr, /the change continues; see muster services show slow/);
  assert.doesNotMatch((await muster('services show slow')).stdout, /^[A-Z ]+ -$/m);
  assert.match((await muster('services show slow --format csv')).stdout, /,domains,/);
  assert.equal((await muster('services remove slow')).stderr, 'removed the service slow\n');
});

test('an unsatisfiable task is rejected with the reason', async () => {
  const { code, stderr } = await muster('run --on nobody -- true');
  assert.equal(code, 1);
  assert.match(stderr, /Code: UNSATISFIABLE/);
});

test('tasks can read shared directories but write only to caches', async (context) => {
  const data = await realpath(await mkdtemp(join(tmpdir(), 'cli-shared-')));
  context.after(() => rm(data, { recursive: true, force: true }));
  await chmod(data, 0o755);
  await writeFile(join(data, 'weights'), 'w');
  const place = `--mount ${data}:/models`;
  assert.match(
    (await muster(`run ${place} -- ls`)).stderr,
    /shares none: run muster shares create \S+ --node real/,
  );
  assert.equal((await runCli(['share', data, '-q'], { home })).stdout, `${data}\n`);
  const script = 'cat weights; touch new 2>/dev/null; echo $?; echo kept > ~/.cache/x/y';
  const flags = `${place} --workdir /models --cache x`;
  assert.equal((await runCli(command(flags, script), { home })).stdout, 'w1\n');
  const again = await runCli(command('--cache x', 'cat ~/.cache/x/y'), { home });
  assert.equal(again.stdout, 'kept\n');
  assert.equal((await runCli(['unshare', data], { home })).code, 0);
  assert.equal((await muster(`run ${place} -- ls`)).code, 1);
});

test('a running task’s progress appears in show and ps', async () => {
  const script = 'echo "40% of it" >> "$MUSTER_PROGRESS"; sleep 60';
  const id = (await runCli(command('--detach', script), { home })).stdout.trim();
  const shown = async () => (await muster(`tasks show ${id}`)).stdout;
  await until('progress is reported', async () => /^REASON +40%/m.test(await shown()));
  assert.match((await muster('ps')).stdout, new RegExp(`^- +${id.slice(0, 8)} +running 40% `, 'm'));
  assert.equal((await muster(`stop ${id}`)).code, 0);
});

test('plan accepts the flags of run and names the node', async () => {
  const planned = await runCli(
    ['plan', '--on', 'platform:linux -other', '--input', 'x', '--', 'ls'],
    {
      home,
    },
  );
  assert.match(planned.stdout, /^would run on real: 1 of 1 nodes can run the task now\n/);
  assert.equal((await muster('plan --cpus 0.1 -q')).stdout, 'real\n');
  assert.equal((await muster('plan --on os:plan9 -q --queue-if-unsatisfiable')).stdout, '');
  assert.equal((await muster('nodes list --on platform:linux -q')).stdout, 'real\n');
});

test('a followed task and its output survive the restart of a frozen daemon', async () => {
  const script = 'for i in $(seq 1 40); do echo $i; sleep 0.1; done';
  const child = startCli(command('-q', script), { home });
  // The command may exit before `startNode` returns.
  const closed = once(child, 'close');
  const shown = text(child.stdout as NodeJS.ReadableStream);
  await once(child.stdout as NodeJS.ReadableStream, 'readable');
  process.kill(started.at(-1) ?? 0, 'SIGSTOP');
  assert.equal((await muster('down')).code, 0);
  await startNode();
  await closed;
  assert.equal(child.exitCode, 0);
  assert.equal(await shown, Array.from({ length: 40 }, (_, index) => `${index + 1}\n`).join(''));
});

test('detached tasks can be waited for, read, retried and cancelled by ID', async () => {
  const first = (
    await runCli(command('--detach', 'echo one; echo two >&2; exit 3'), { home })
  ).stdout.trim();
  const waited = await muster(`tasks wait ${first} --exit-code --format json`);
  assert.equal(waited.code, 3);
  assert.equal(JSON.parse(waited.stdout)[0].state, 'failed');
  assert.equal((await muster(`tasks logs ${first.slice(0, 18)}`)).stdout, 'one\n');
  const followed = await muster(`tasks logs ${first} --stderr --follow`);
  assert.deepEqual([followed.stdout, followed.stderr], ['', 'two\n']);
  const again = (await muster(`tasks retry ${first}`)).stdout.trim();
  assert.notEqual(again, first);
  const sleeping = (await muster('run -d -- sleep 60')).stdout.trim();
  await until('the task is running', async () =>
    (await muster('tasks list --state running -q')).stdout.includes(sleeping),
  );
  assert.equal((await muster(`tasks cancel ${sleeping}`)).code, 0);
  assert.equal((await muster(`tasks wait ${sleeping} --timeout 30s`)).code, 143);
  const { stderr } = await muster(`tasks cancel ${sleeping} nothing`);
  assert.match(
    stderr,
    new RegExp(`${sleeping}: the task is already cancelled; nothing: there is no`),
  );
});

test('a batch from stdin is submitted in order and can be waited for together', async () => {
  const specs = Array.from({ length: 20 }, (_, index) => ({ command: ['echo', String(index)] }));
  const submitted = await muster('tasks submit', { stdin: JSON.stringify(specs) });
  const ids = submitted.stdout.trim().split('\n');
  assert.equal(ids.length, 20);
  const waited = await muster(`tasks wait ${ids.join(' ')} --format json`);
  const tasks: TaskView[] = JSON.parse(waited.stdout);
  assert.ok(tasks.every(({ state }) => state === 'completed'));
  assert.equal((await muster(`logs ${ids[19]}`)).stdout, '19\n');
});

test('an API key gives HTTPS access limited to its role', async () => {
  const { stdout } = await muster('keys create --role viewer --name eyes --quiet');
  const env = { MUSTER_SERVER: `${bind}:7443`, MUSTER_API_KEY: stdout.trim() };
  const remote = { env, home: '/tmp/cli-nobody-here' };
  assert.equal((await muster('nodes list -q', remote)).stdout, 'real\n');
  assert.equal((await muster('run -- true', remote)).code, 7);
  assert.equal((await muster('keys remove eyes')).code, 0);
  assert.equal((await muster('nodes list', remote)).code, 5);
});

test('an API key with the tasks scope can run tasks but not list nodes', async () => {
  const created = await muster(
    'keys create --role submitter --scope tasks --name worker-bee --quiet',
  );
  const env = { MUSTER_SERVER: `${bind}:7443`, MUSTER_API_KEY: created.stdout.trim() };
  const remote = { env, home: '/tmp/cli-nobody-here' };
  assert.equal((await muster('run -- echo done', remote)).stdout, 'done\n');
  const refused = await muster('nodes list', remote);
  assert.equal(refused.code, 7);
  assert.match(refused.stderr, /has the scopes: tasks/);
});

test('a join code is listed without its secret and revoked by its ID', async () => {
  const { code } = JSON.parse((await muster('nodes invite --format json')).stdout);
  const [listed = ''] = (await muster('nodes invites -q')).stdout.split('\n');
  assert.match(listed, /^[0-9a-f]{10}$/);
  assert.ok(!(await muster('nodes invites --format json')).stdout.includes(code));
  assert.equal((await muster(`nodes uninvite ${listed}`)).code, 0);
  assert.equal((await muster(`nodes uninvite ${listed}`)).code, 6);
});

test('a user is created with a password from stdin, which is never printed', async () => {
  const created = await muster('users create eve --role viewer', { stdin: 'a long password\n' });
  assert.equal(created.code, 0, created.stderr);
  assert.ok(!(created.stdout + created.stderr).includes('a long password'));
  assert.equal((await muster('users role eve submitter')).code, 0);
  assert.equal((await muster('users role eve emperor')).code, 2);
  assert.equal((await muster('users passwd eve', { stdin: 'short' })).code, 2);
  assert.equal((await muster('users passwd eve', { stdin: 'another long one' })).code, 0);
  const [listed] = JSON.parse((await muster('users list --format json')).stdout);
  assert.deepEqual([listed.name, listed.role, listed.sessions], ['eve', 'submitter', 0]);
  assert.equal((await muster('sessions list -q')).stdout, '');
  assert.equal((await muster('sessions remove none')).code, 6);
  assert.equal((await muster('users disable eve')).code, 0);
  const [disabled] = JSON.parse((await muster('users list --format json')).stdout);
  assert.equal(disabled.disabled, true);
  assert.equal((await muster('users enable eve')).code, 0);
  assert.equal((await muster('users remove eve')).code, 0);
  assert.equal((await muster('users remove eve')).code, 6);
});

test('config show reports the origin of each setting', async () => {
  const { stdout } = await muster('config show --format json', { env: { MUSTER_NAME: 'other' } });
  const settings: { key: string; value: string | null }[] = JSON.parse(stdout);
  const find = (setting: string) => settings.find(({ key }) => key === setting);
  assert.deepEqual(find('name'), { key: 'name', value: 'other', origin: 'MUSTER_NAME' });
  assert.equal(find('home')?.value, home);
  await writeFile(join(directory, 'bad.toml'), 'name = "x"\n\n[ports]\nhttps = "many"\n');
  const bad = await muster('config show --config bad.toml');
  assert.equal(bad.code, 3);
  assert.match(bad.stderr, /bad\.toml line 4/);
});

test('a backup can be restored only into an empty data directory', async () => {
  const backup = join(directory, 'backup');
  assert.equal((await muster(`admin backup ${backup}`)).code, 0);
  const empty = { home: join(directory, 'restored') };
  assert.equal(
    (await muster(`admin restore ${backup}`, empty)).code,
    1,
    'the cluster is still running',
  );
  const restored = await muster(`admin restore ${backup} --force`, empty);
  assert.equal(restored.code, 0);
  assert.match(
    restored.stderr,
    /taken at 20.* removed since then have been restored too\n.*muster up\n$/s,
  );
  assert.equal((await muster(`admin restore ${backup} --force`, empty)).code, 1);
});

test('console prints a sign-in link', async () => {
  const { stdout } = await muster('console -q');
  assert.ok(stdout.startsWith(`https://${bind}:7443/signin?token=`), stdout);
});
