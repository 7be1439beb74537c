/** Runs muster.exe under Wine, as a remote client and as a worker of a Linux controller. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { type MusterHome, startMuster } from '../../browser/muster-home.ts';
import { pidsWith, uniqueSeconds, untilNoneWith } from '../../conformance/driver-world.ts';
import { condaPrefix } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';
import { addProcessPrng, copyForWine } from './support/wine.ts';

const directory = await mkdtemp(join(tmpdir(), 'muster-wine-'));
/** Outside this drive, /proc and /sys would resolve to the directories of the host. */
const drive = join(directory, 'wine', 'drive_c');
const project = join(drive, 'project');
const env = {
  PATH: process.env['PATH'] ?? '',
  HOME: directory,
  LANG: 'C.UTF-8',
  WINEPREFIX: join(directory, 'wine'),
  WINEDEBUG: '-all',
  MUSTER_WORKER_ALLOW_UNCONFINED: 'on',
  // Without its debugger, Wine ends a process that crashes.
  WINEDLLOVERRIDES: 'mscoree,mshtml=;winedbg.exe=d',
};
const installed = join(directory, 'local', 'Programs', 'Muster', 'muster.exe');
let cluster: MusterHome;
let invitation: { code: string; powershell_command: string };
let calls = 0;

/** Output goes to a file, because Wine's background processes would keep a pipe open. */
async function run(program: string, args: readonly string[], variables = {}, input = '') {
  const path = join(directory, `output-${++calls}`);
  await writeFile(`${path}.in`, input);
  await using stdin = await open(`${path}.in`);
  await using output = await open(path, 'a');
  const child = spawn(program, args, {
    cwd: existsSync(project) ? project : directory,
    env: { ...env, ...variables },
    stdio: [stdin.fd, output.fd, output.fd],
  });
  const [exitCode] = await once(child, 'exit');
  return { exitCode, text: await readFile(path, 'utf8') };
}

/** Runs muster.exe, and resolves with its output if it succeeds. */
async function windows(args: readonly string[], variables = {}, input = ''): Promise<string> {
  const { exitCode, text } = await run('wine', ['C:\\muster.exe', ...args], variables, input);
  assert.equal(exitCode, 0, text);
  return text;
}

const asBun = ['--platform', 'windows', '--env', 'BUN_BE_BUN=1', '--', 'C:\\muster.exe', '-e'];
const submit = async (...args: readonly string[]) =>
  (await cluster.muster('run', '--detach', ...args)).trim();
const show = async (id: string) =>
  JSON.parse(await cluster.muster('tasks', 'show', id, '--format', 'json'));
async function ended(id: string) {
  await until(
    'the task has ended',
    async () => !/^(queued|assigned|running)$/.test((await show(id)).state),
  );
  return await show(id);
}
const startWorker = (...command: string[]) => [
  ...command,
  '--detach',
  '--name',
  'win',
  '--bind',
  '127.76.1.2',
];

async function signInAs(role: string): Promise<void> {
  const flags = ['--name', `laptop-${role}`, '--role', role, '--format', 'json'];
  const { key } = JSON.parse(await cluster.muster('keys', 'create', ...flags));
  await windows(['login', cluster.origin], {}, key);
}

before(async () => {
  cluster = await startMuster('127.76.1.1');
  invitation = JSON.parse(await cluster.muster('nodes', 'invite', '--format', 'json'));
  await run('wine', ['wineboot', '-i']);
  await run('wine', ['winecfg', '-v', 'win10']);
  await run('wineserver', ['-p']);
  await mkdir(join(project, 'src'), { recursive: true });
  await addProcessPrng(env.WINEPREFIX);
});

after(async () => {
  await run('wineserver', ['-k']);
  await run('wineserver', ['-w']);
  await cluster.stop();
  await rm(directory, { recursive: true, force: true });
});

test('the PowerShell line installs muster.exe only if the join code vouches for it', async () => {
  // This is PowerShell for Linux, which cannot start the executable, so the last step is replaced.
  await writeFile(join(directory, 'curl.exe'), '#!/bin/sh\nexec curl "$@"\n', { mode: 0o755 });
  const paste = (line: string) =>
    run(
      'pwsh',
      [
        '-NoProfile',
        '-Command',
        line.replace('& $m join --detach', '"joining with $env:MUSTER_JOIN"'),
      ],
      {
        PATH: [directory, join(condaPrefix, 'bin'), env.PATH].join(':'),
        LOCALAPPDATA: join(directory, 'local'),
        POWERSHELL_TELEMETRY_OPTOUT: '1',
      },
    );
  const { powershell_command: line } = invitation;
  const secret = /\$c = '\w{10}(\w+)'/.exec(line)?.[1] ?? '';
  assert.match((await paste(line.replace(secret, 'other'))).text, /revoked or expired/);
  assert.equal(existsSync(installed), false);
  const { text } = await paste(line);
  assert.match(text, new RegExp(`joining with muster1-.*${secret}`));

  await copyForWine(installed, join(drive, 'muster.exe'));
  await writeFile(installed, 'another version');
  assert.match((await paste(line)).text, /already exists/);
});

test('a remote client signs in, sends a directory and downloads nested outputs', async () => {
  await signInAs('submitter');
  await writeFile(join(project, 'src', 'ü.txt'), 'synced ');
  await writeFile(join(drive, 'input.txt'), 'input');
  const script = 'mkdir -p a/b/c; cat src/ü.txt input.txt >a/b/c/d';
  await windows([
    'run',
    '--sync',
    '--input',
    'C:\\input.txt',
    '--output',
    'a',
    '--',
    'sh',
    '-c',
    script,
  ]);
  assert.equal(await readFile(join(project, 'a/b/c/d'), 'utf8'), 'synced input');
});

test('a client does not write an output whose name leads elsewhere on Windows', async () => {
  const args = ['C:\\muster.exe', 'run', '--output', '*', '--', 'touch', 'x\\..\\..\\escaped'];
  assert.match((await run('wine', args)).text, /not valid on Windows/);
  assert.equal(existsSync(join(drive, 'escaped')), false);
});

test('the doctor and discovery work before the machine has joined', async () => {
  const settings = { MUSTER_NTP_SERVERS: '', MUSTER_BIND: '127.76.1.2' };
  const text = await windows(['doctor'], settings);
  assert.match(text, /not in a cluster/);
  assert.doesNotMatch(text, /muster up/);
  const search = ['C:\\muster.exe', 'join', '--yes', '--beacon-port', '47162'];
  assert.match((await run('wine', search, settings)).text, /no cluster found/);
});

test('Windows cannot create a cluster, and joins one as an outbound-only worker without a sandbox', async () => {
  assert.match(
    (await run('wine', ['C:\\muster.exe', 'up', '--detach'])).text,
    /a controller cannot run on Windows/,
  );
  assert.match(
    await windows(startWorker('join'), { MUSTER_JOIN: invitation.code }),
    /has no sandbox/,
  );
  await until('the node is online', async () =>
    /win +online, outbound-only/.test(await cluster.muster('nodes', 'list')),
  );
});

test('the doctor reports no problem that applies only to Linux', async () => {
  const text = await windows(['doctor'], { MUSTER_NTP_SERVERS: '' });
  assert.match(text, /the node is running.*no sandbox on Windows.*No blockers found/s);
  assert.match(text, /outbound-only because it runs on Windows/);
  assert.doesNotMatch(text, /warning|apt-get|microVM/);
});

test('a Windows node holds no backup and cannot become a controller', async () => {
  assert.match(await cluster.muster('status', '--format', 'json'), /no_destination/);
  await assert.rejects(cluster.muster('controllers', 'add', 'win'), /outbound-only/);
});

test('the node runs only the tasks of admins', async () => {
  await assert.rejects(windows(['run', ...asBun, '0']), /worker\.isolation_min/);
});

test('a task has inputs, synced files, standard input, outputs and logs', async () => {
  await signInAs('admin');
  const script = `const fs = require('fs'); fs.mkdirSync('out/deep', { recursive: true });
    fs.writeFileSync(process.cwd() + '/out/deep/a b.txt', [process.cwd() + '/src/ü.txt', 'input.txt', 0].map((from) => fs.readFileSync(from)).join('|'));
    console.log(JSON.stringify(process.argv.slice(1)));`;
  const args = ['a "b" \\', '', '%PATH%'];
  // Wine cannot report the type of an inherited Unix descriptor, so --stdin is explicit.
  const flags = ['--stdin', '--sync', '--input', 'C:\\input.txt', '--output', 'out'];
  const text = await windows(['run', ...flags, ...asBun, script, ...args], {}, 'piped');
  assert.ok(text.includes(JSON.stringify(args)), text);
  assert.equal(await readFile(join(project, 'out/deep/a b.txt'), 'utf8'), 'synced |input|piped');
});

test('exit codes are reported, including those above 255', async () => {
  const exit = async (...command: string[]) =>
    await ended(await submit('--on', 'win', '--', ...command));
  assert.equal((await exit('cmd', '/c', 'echo "a b" && exit 3')).exit_code, 3);
  const large = await exit('cmd', '/c', 'exit 256');
  assert.deepEqual([large.exit_code, large.reason], [255, 'exit code 256 (0x100)']);
  const missing = await exit('echo');
  assert.equal(missing.exit_code, 127);
  assert.match(missing.reason, /need cmd \/c/);
});

test('work that needs Linux is rejected with the reason', async () => {
  await assert.rejects(
    submit('--on', 'win', '--checkpoint', 'state', '--', 'cmd'),
    /Windows node does not support checkpoint/,
  );
});

/** Submits a task with a detached grandchild. Resolves when that process, which `marker` identifies, runs. */
async function startTree(...flags: string[]) {
  const marker = uniqueSeconds();
  const child = `['-e', 'setInterval(() => {}, 1000)', 'child' + '${marker}']`;
  const script = `require('child_process').spawn(process.execPath, ${child}, { detached: true, stdio: 'ignore' }); setInterval(() => console.log('tick'), 100)`;
  const id = await submit(...flags, ...asBun, script);
  await until('the grandchild runs', async () => (await pidsWith(`child${marker}`)).length > 0);
  return { id, marker };
}

test('a timeout ends the whole process tree', async () => {
  const { id, marker } = await startTree('--timeout', '15s');
  assert.equal((await ended(id)).state, 'timeout');
  await untilNoneWith(marker);
});

test('a task survives a restart of the daemon, pauses for the owner, and is cancelled with its tree', async () => {
  const { id, marker } = await startTree();
  await windows(['down']);
  await windows(startWorker('up'));
  const logBytes = async () => (await cluster.muster('logs', id)).length;
  await windows(['lend', 'set', '--when-closed', 'pause']);
  await windows(['lend', 'off']);
  await until('the task writes nothing during a call of the CLI', async () => {
    const first = await logBytes();
    await windows(['lend', 'show']);
    return first > 0 && first === (await logBytes());
  });
  const paused = await logBytes();
  await windows(['lend', 'on']);
  await until('the task continues', async () => (await logBytes()) > paused);
  assert.equal((await show(id)).attempt, 1);
  await cluster.muster('tasks', 'cancel', id);
  await untilNoneWith(marker);
});

test('the node deletes the files of finished tasks, and can leave the cluster', async () => {
  const attempts = join(drive, 'users', userInfo().username, 'AppData/Local/muster/attempts');
  const isEmpty = async (name: string) => (await readdir(join(attempts, name))).length === 0;
  await until(
    'only logs remain',
    async () => (await isEmpty('active')) && (await isEmpty('trash')),
  );
  assert.match(await windows(['daemon', 'install', '--print']), /muster.exe.*up.*--detach/);
  assert.match(await windows(['leave', '--yes']), /has left the cluster/);
});
