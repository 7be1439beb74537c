/**
 * Tests the single executable: minimal dependencies, reproducibility, installation and upgrades.
 */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createHash, generateKeyPairSync, type KeyObject } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { connect } from '../../src/client/connect.ts';
import { localBuildMark } from '../../src/cluster/install/model/signature.ts';
import {
  signExecutable,
  signLocalBuild,
  verifyExecutable,
} from '../../src/cluster/install/signed-file.ts';
import {
  localBuildKeyPath,
  localBuildPublicKey,
  publicKeyOf,
  readSigningKey,
} from '../../src/cluster/install/signing-keys.ts';
import { forgeries, writeRelease } from '../../src/cluster/install/testing.ts';
import { nodeSocketPath } from '../../src/lib/data-directory.ts';
import { checksumTrailerBytes } from '../../src/lib/executable.ts';
import { serviceUids } from '../../src/lib/system/service-users.ts';
import { version as ownVersion, releaseVersion } from '../../src/lib/version.ts';
import { builtExecutable } from '../support/muster-program.ts';
import { timeoutMs, until } from '../support/until.ts';

const root = join(import.meta.dirname, '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-one-file-'));
// Keeps the logins that `muster up` saves out of the real home directory.
process.env['XDG_CONFIG_HOME'] = join(directory, 'config');
const program = builtExecutable ?? join(directory, 'muster');
/** Dedicated loopback addresses, so that the default ports are free. */
const first = '127.0.78.1';
const second = '127.0.78.2';
const execute = promisify(execFile);

/** Skips container engine detection, which takes a third of a node's start-up time. */
const noEngines = { MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };

const hashOf = (path: string) => createHash('sha256').update(readFileSync(path)).digest('hex');

/** Returns the paths of a program's shared libraries. `ldd` fails for a static executable. */
async function librariesOf(path: string): Promise<readonly string[]> {
  const { stdout } = await execute('ldd', [path]).catch(() => ({ stdout: '' }));
  return [...stdout.matchAll(/\/\S+/g)].map(([library]) => library);
}

/**
 * Creates a root file system that contains only a shell, the C library and the Muster executable.
 */
async function emptyRoot(): Promise<string> {
  const empty = join(directory, 'root');
  mkdirSync(join(empty, 'bin'), { recursive: true });
  const busybox = (await execute('sh', ['-c', 'command -v busybox'])).stdout.trim();
  const libraries = [...(await librariesOf(program)), ...(await librariesOf(busybox))];
  for (const library of new Set(libraries)) {
    mkdirSync(dirname(join(empty, library)), { recursive: true });
    copyFileSync(library, join(empty, library));
  }
  copyFileSync(busybox, join(empty, 'bin', 'busybox'));
  copyFileSync(program, join(empty, 'bin', 'muster'));
  const { stdout } = await execute(busybox, ['--list']);
  const names = stdout.split('\n').filter((name) => !['', 'busybox'].includes(name));
  for (const name of names) symlinkSync('busybox', join(empty, 'bin', name));
  return empty;
}

/**
 * Runs a script in a bubblewrap sandbox that shares only the host's network. All of its processes
 * exit with the script.
 *
 * @param options Additional bwrap options, such as mounts and the user.
 */
async function runInSandbox(options: readonly string[], script: string): Promise<string> {
  const common = ['--proc', '/proc', '--dev', '/dev', '--tmpfs', '/tmp', '--chdir', '/'];
  const isolation = [
    '--unshare-pid',
    '--as-pid-1',
    '--clearenv',
    '--setenv',
    'PATH',
    '/usr/local/bin:/usr/bin:/bin',
  ];
  const args = [...options, ...common, ...isolation, 'sh', '-euc', script];
  return (await execute('bwrap', args, { timeout: timeoutMs })).stdout;
}

const newer = join(directory, 'newer');
const newerSources = join(newer, 'src', 'main.ts');

/** Creates a clone with a higher version. Only this user can read it, because `directory` is private. */
function createNewerClone(): void {
  for (const name of ['src', 'clients/python'])
    cpSync(join(root, name), join(newer, name), { recursive: true });
  for (const name of ['node_modules', 'dist']) symlinkSync(join(root, name), join(newer, name));
  const manifest = readFileSync(join(root, 'package.json'), 'utf8');
  writeFileSync(
    join(newer, 'package.json'),
    manifest.replace(/"version": "[^"]+"/, '"version": "99.0.0"'),
  );
}

const releaseKey = generateKeyPairSync('ed25519').privateKey;
const release = { key: releaseKey, platform: 'linux-x64', version: '99.0.0' } as const;

/** Installs a copy of the executable in its own directory. It is signed with `releaseKey` by default. */
async function installCopy(name: string, { isSigned = true } = {}) {
  const path = join(directory, name, 'muster');
  mkdirSync(dirname(path));
  copyFileSync(program, path);
  if (isSigned) await signExecutable(path, { ...release, version: ownVersion }, releaseKey);
  const env = { ...process.env, ...noEngines, MUSTER_HOME: join(directory, `${name}-home`) };
  return { path, home: env.MUSTER_HOME, run: (...args: string[]) => execute(path, args, { env }) };
}

/** Builds an executable from the sources. */
async function build(name: string, ...flags: readonly string[]): Promise<string> {
  const path = join(directory, name);
  const entry = join(root, 'src', 'main.ts');
  await execute(process.execPath, [entry, '__program', 'linux-x64', path, ...flags]);
  return path;
}

async function buildOf(path: string): Promise<string> {
  return JSON.parse((await execute(path, ['version', '--format', 'json'])).stdout).build;
}

describe('the single executable', () => {
  before(async () => {
    createNewerClone();
    if (builtExecutable !== undefined) return;
    await execute(process.execPath, [join(root, 'tools', 'console.ts')]);
    await build('muster');
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  test('runs a node and tasks with only a C library and a shell', async () => {
    const output = await runInSandbox(
      ['--bind', await emptyRoot(), '/', '--unshare-user', '--uid', '1000'],
      `export MUSTER_HOME=/muster
      muster up --detach --bind ${first} >/dev/null
      muster run -- echo hello
      wget -qO- --no-check-certificate https://${first}:7443/ | grep '<title>'
      muster down`,
    );
    assert.match(output, /^hello\n.*<title>Muster/);
  });

  test('rebuilds an identical executable from itself, without its signature', async () => {
    const again = join(directory, 'again');
    const { path } = await installCopy('builder');
    await execute(path, ['__program', 'linux-x64', again], { cwd: '/' });
    if ((await buildOf(program)) === 'bytecode')
      return assert.equal(hashOf(again), hashOf(program));
    // Machine code builds bytecode, with a runtime that it downloads.
    assert.equal(await buildOf(again), 'bytecode');
    const third = join(directory, 'third');
    await execute(path, ['__program', 'linux-x64', third], { cwd: '/' });
    assert.equal(hashOf(third), hashOf(again));
  });

  test('works as machine code, and upgrades to bytecode and back', async () => {
    const isBytecode = (await buildOf(program)) === 'bytecode';
    const other = await build('other', ...(isBytecode ? ['--aot'] : []));
    const { path, run } = await installCopy('kinds');
    const kinds = new Set<string>();
    for (const [at, next] of [other, program].entries()) {
      const file = join(directory, `kind-${at}`);
      copyFileSync(next, file);
      await signExecutable(file, { ...release, version: ownVersion }, releaseKey);
      await run('upgrade', file);
      kinds.add(await buildOf(path));
      await run('system', 'up', '--detach', '--bind', first);
      try {
        assert.equal((await run('run', '--', 'echo', 'hello')).stdout, 'hello\n');
        const handle = (await run('mem', 'alloc', '1m')).stdout.trim();
        await run('mem', 'free', handle);
      } finally {
        await run('system', 'down');
      }
      const probe = JSON.stringify({ cuda: 'libc.so.6', devices: [] });
      await assert.rejects(run('__gpu', probe), { stdout: /cuInit/ });
    }
    assert.deepEqual([...kinds].sort(), ['bytecode', 'machine code']);
  });

  test('neither runs nor installs a forged upgrade', async () => {
    const { path, run } = await installCopy('forged');
    const installed = hashOf(path);
    const file = join(directory, 'forgery');
    for (const [name, { write, error }] of Object.entries(forgeries)) {
      await write(file, release);
      await assert.rejects(run('upgrade', '--older', file), { stderr: error }, name);
      assert.ok(!existsSync(`${file}.ran`), name);
    }
    assert.equal(hashOf(path), installed);
    assert.deepEqual(readdirSync(dirname(path)), ['muster']);
  });

  test('downgrades only with --older', async () => {
    const { path, run } = await installCopy('downgraded');
    const file = join(directory, 'older');
    for (const version of ['0.0.1', `${releaseVersion}-0`]) {
      await writeRelease(file, { ...release, version });
      await assert.rejects(run('upgrade', file), { stderr: /older than the installed one/ });
    }
    assert.ok(!existsSync(`${file}.ran`));
    await run('upgrade', '--older', file);
    assert.ok(existsSync(`${file}.ran`));
    assert.equal(hashOf(path), hashOf(file));
  });

  test('rejects every upgrade of an unsigned installation until its owner pins a key', async () => {
    const { path, run } = await installCopy('unpinned', { isSigned: false });
    const file = join(directory, 'release');
    await writeRelease(file, release);
    await assert.rejects(run('upgrade', file), { stderr: /no signing key is pinned/ });
    assert.ok(!existsSync(`${file}.ran`));
    await run('signing-key', 'pin', publicKeyOf(releaseKey));
    const shown = await run('signing-key', 'show', '--format', 'json');
    assert.equal(JSON.parse(shown.stdout).pinned_key, publicKeyOf(releaseKey));
    await run('upgrade', file);
    assert.equal(hashOf(path), hashOf(file));
  });

  test('serves its own release unchanged as a controller, and has no key to sign another', async () => {
    const { home, run } = await installCopy('mirror');
    await run('up', '--detach', '--bind', first);
    try {
      assert.match((await run('upgrade')).stderr, /already up to date/);
      assert.equal(await localBuildPublicKey(home), null);
    } finally {
      await run('down');
    }
  });

  test('preserves remote memory across an upgrade and a downgrade', async () => {
    const script = `
      newer() { "$runtime" "$sources" "$@"; }
      data() { seq 2000000 | head -c 8M; }
      trap '"$old" down' EXIT
      "$old" up --detach --bind ${first} >/dev/null
      handle=$("$old" mem alloc 8m)
      data | "$old" mem write "$handle"
      "$old" down
      newer --version
      newer up --detach --bind ${first} >/dev/null
      newer mem read "$handle" | sha256sum
      newer down
      "$old" up --detach --bind ${first} >/dev/null
      "$old" mem read "$handle" | sha256sum
      data | sha256sum
      "$old" mem free "$handle"`;
    const programs = { old: program, runtime: process.execPath };
    const sources = newerSources;
    const home = { MUSTER_HOME: join(directory, 'memory') };
    const env = { ...process.env, ...noEngines, ...programs, sources, ...home };
    const { stdout } = await execute('sh', ['-euc', script], { env, timeout: timeoutMs });
    const [version, ...sums] = stdout.trim().split('\n');
    assert.equal(version, 'muster 99.0.0');
    assert.deepEqual(sums, [sums[2], sums[2], sums[2]]);
  });

  test('is signed with the local build key when a private clone serves it to an invited machine', async () => {
    const env = { ...process.env, ...noEngines, MUSTER_HOME: join(directory, 'clone-home') };
    const clone = (...args: string[]) =>
      execute(process.execPath, [newerSources, ...args], { env });
    await clone('up', '--detach', '--bind', first);
    try {
      const { id } = JSON.parse((await clone('nodes', 'invite', '--format', 'json')).stdout);
      const url = `https://${first}:7443/api/v1/join/executables/linux-x64/file?invitation=${id}`;
      const file = join(directory, 'served');
      await execute('curl', ['-fsSk', '--noproxy', '*', '-o', file, url]);
      const key = (await clone('signing-key', 'show', '--quiet')).stdout.trim();
      assert.equal(
        (await verifyExecutable(file, { key, platform: 'linux-x64' })).version,
        '99.0.0',
      );
    } finally {
      await clone('down');
    }
  });

  test('upgrade --all upgrades nodes in place, skips a lent one and stops at a failure', async () => {
    const env = { ...process.env, ...noEngines, MUSTER_HOME: join(directory, 'all-home') };
    const clone = (...args: string[]) =>
      execute(process.execPath, [newerSources, ...args], { env });
    // A node that root starts runs from a copy unless other users can read the executable.
    const publicDirectory = mkdtempSync(join(tmpdir(), 'muster-upgrade-'));
    chmodSync(publicDirectory, 0o755);
    const stops = [() => clone('down', '--kill-tasks')];
    try {
      await clone('up', '--detach', '--bind', first, '--name', 'leader');
      const clusterKey = await readSigningKey(localBuildKeyPath(env.MUSTER_HOME));
      const addNode = async (
        name: string,
        host: number,
        key: KeyObject,
        flags: readonly string[] = [],
      ) => {
        const path = join(publicDirectory, name, 'muster');
        mkdirSync(dirname(path));
        copyFileSync(program, path);
        const sign = key === clusterKey ? signLocalBuild : signExecutable;
        await sign(path, { platform: 'linux-x64', version: ownVersion }, key);
        const { code } = JSON.parse((await clone('nodes', 'invite', '--format', 'json')).stdout);
        const home = join(publicDirectory, name, 'home');
        const run = (...args: string[]) =>
          execute(path, args, { env: { ...env, MUSTER_HOME: home } });
        stops.unshift(() => run('down', '--kill-tasks'));
        await run('join', code, '--detach', '--name', name, '--bind', `127.0.78.${host}`, ...flags);
        return { daemonPid: () => readFileSync(join(home, 'muster.pid'), 'utf8') };
      };
      const upgraded = await addNode('a-upgraded', 11, clusterKey);
      await addNode('b-lent', 14, clusterKey, ['--lent']);
      await addNode('c-other-key', 13, releaseKey);
      const sleep = ['run', '--detach', '--on', 'a-upgraded', '--', 'sleep', '1000'];
      const id = (await clone(...sleep)).stdout.trim();
      const task = async () =>
        JSON.parse((await clone('tasks', 'show', id, '--format', 'json')).stdout);
      await until('the task is running', async () => (await task()).state === 'running');
      const pidBefore = upgraded.daemonPid();

      const { code, stdout } = await clone('upgrade', '--all', '--format', 'csv').then(
        () => assert.fail('the command ignored a failure'),
        // `execFile` adds these fields to its errors.
        (error: unknown) => error as { code: number; stdout: string },
      );
      assert.equal(code, 1);
      assert.match(stdout, /^a-upgraded,upgraded,99\.0\.0/m);
      assert.match(stdout, /^b-lent,skipped,.*only signed releases/m);
      assert.match(stdout, /^c-other-key,failed,.*untrusted key/m);
      assert.equal(upgraded.daemonPid(), pidBefore);
      const { state, attempt } = await task();
      assert.deepEqual({ state, attempt }, { state: 'running', attempt: 1 });
      assert.equal((await clone('run', '--on', 'a-upgraded', '--', 'echo', 'hi')).stdout, 'hi\n');
    } finally {
      for (const stop of stops) await stop().catch(() => {});
      rmSync(publicDirectory, { recursive: true, force: true });
    }
  });

  test('upgrade --all upgrades the followers before the leader, and fails no request', async () => {
    const publicDirectory = mkdtempSync(join(tmpdir(), 'muster-upgrade-'));
    chmodSync(publicDirectory, 0o755);
    const [leader, follower, newest] = ['a-leader', 'b-follower', 'c-newest'].map((name, at) => {
      const path = join(publicDirectory, name, 'muster');
      const home = join(publicDirectory, name, 'home');
      mkdirSync(dirname(path));
      copyFileSync(program, path);
      // The long lease keeps a busy machine from changing the leader.
      const settings = {
        MUSTER_NAME: name,
        MUSTER_BIND: `127.0.78.${21 + at}`,
      };
      const env = { ...process.env, ...noEngines, ...settings, MUSTER_HOME: home };
      return { home, env, run: (...args: string[]) => execute(path, args, { env }) };
    });
    assert.ok(leader && follower && newest);
    const nodes = [leader, follower, newest];
    try {
      await leader.run('up', '--detach');
      for (const { run } of [follower, newest]) {
        const { code } = JSON.parse(
          (await leader.run('nodes', 'invite', '--format', 'json')).stdout,
        );
        await run('join', code, '--detach');
      }
      const key = (await localBuildPublicKey(leader.home)) ?? '';
      for (const { run } of [leader, follower]) await run('signing-key', 'pin', key);
      await leader.run('controllers', 'add', 'b-follower', 'c-newest');
      await newest.run('down');
      await execute(process.execPath, [newerSources, 'up', '--detach'], { env: newest.env });

      const client = await connect({ socketPath: nodeSocketPath(newest.home) });
      const view = () => client.request('GET /controllers');
      await until('the controllers are ready', async () => (await view()).survives_failure);
      const small = { requirements: { node: 'a-leader' }, resources: { cpus: 0.1 } };
      const { id } = await client.submitTask({ command: ['sleep', '1000'], ...small });
      const task = () => client.request('GET /tasks/:id', { id });
      await until('the task is running', async () => (await task()).state === 'running');

      // The command runs on the leader, so it also has to survive the restart of its own node.
      const upgrade = leader.run('upgrade', '--all', '--format', 'csv');
      const progress = { isDone: false };
      void Promise.allSettled([upgrade]).then(() => (progress.isDone = true));
      const states = new Set<string>();
      const submitted: string[] = [];
      while (!progress.isDone) {
        submitted.push(
          (await client.submitTask({ command: ['true'], resources: { cpus: 0.1 } })).id,
        );
        const { controllers } = await view();
        const { name } = controllers.find((each) => each.leader) ?? {};
        states.add(`${name} ${controllers.find((each) => each.name === 'b-follower')?.version}`);
        await delay(500);
      }
      const { stdout } = await upgrade;
      assert.match(stdout, /^b-follower,upgraded,99\.0\.0[^]*^a-leader,upgraded,99\.0\.0/m);
      assert.ok(!states.has(`c-newest ${ownVersion}`), [...states].join());
      const { controllers } = await view();
      assert.deepEqual(
        controllers.map(({ version, leader: isLeader, problem }) => [version, isLeader, problem]),
        nodes.map((node) => ['99.0.0', node === newest, null]),
      );
      for (const each of submitted) {
        const read = () => client.request('GET /tasks/:id', { id: each });
        await until('the task has completed', async () => (await read()).state === 'completed');
      }
      const { state, attempt } = await task();
      assert.deepEqual({ state, attempt }, { state: 'running', attempt: 1 });
      await client.close();
    } finally {
      await Promise.allSettled(nodes.map(({ run }) => run('down', '--kill-tasks')));
      rmSync(publicDirectory, { recursive: true, force: true });
    }
  });

  test('installs on another machine with an invitation command, then upgrades itself', async () => {
    const env = { ...process.env, ...noEngines, MUSTER_HOME: join(directory, 'home') };
    await execute(program, ['up', '--detach', '--bind', first], { env });
    try {
      const invited = await execute(program, ['nodes', 'invite', '--login', '--format', 'json'], {
        env,
      });
      const { install_command: line } = JSON.parse(invited.stdout);
      const state = join(directory, 'state');
      mkdirSync(state);
      const otherMachine = ['--ro-bind', '/', '/', '--bind', state, '/var/lib', '--tmpfs', '/run'];
      const output = await runInSandbox(
        [...otherMachine, '--tmpfs', '/usr/local/bin', '--cap-add', 'ALL'],
        `export MUSTER_BIND=${second} MUSTER_NAME=next MUSTER_WORKER_ISOLATION_MAX=sandbox
        export MUSTER_HOME=/var/lib/muster HOME=/tmp
        ${line}
        muster nodes list --format csv
        muster logout
        cp /usr/local/bin/muster /var/lib/installed
        muster signing-key show
        key=$(muster signing-key show --quiet)
        as_daemon="setpriv --reuid=${serviceUids.daemon} --regid=${serviceUids.daemon} --clear-groups"
        MUSTER_HOME=/var/lib/muster $as_daemon muster signing-key pin ${publicKeyOf(releaseKey)} 2>&1 && exit 9
        cp /usr/local/bin/muster /usr/local/bin/other
        printf x >>/usr/local/bin/other
        other signing-key pin ${publicKeyOf(releaseKey)}
        other upgrade 2>&1 && exit 9
        other signing-key pin $key
        other upgrade >/dev/null 2>&1 & killed=$!
        until [ -e /usr/local/bin/other.new-$killed ]; do sleep 0.1; done
        kill -9 $killed
        wait $killed || true
        other upgrade 2>&1
        ls -A /usr/local/bin
        mv /usr/local/bin/other /usr/local/bin/muster
        sha256sum /usr/local/bin/muster
        muster down`,
      );
      assert.match(output, /^next,online/m);
      const key = (await localBuildPublicKey(env.MUSTER_HOME)) ?? 'missing';
      assert.match(output, new RegExp(`^pinned.key:? +${key}$`, 'im'));
      assert.match(output, /cannot change the pinned key/);
      assert.match(output, /signed with an untrusted key/);
      assert.match(output, /^muster\nother\nother\.pinned-key\nother\.previous$/m);
      const installed = join(state, 'installed');
      const signed = await verifyExecutable(installed, { key, platform: 'linux-x64' });
      const content = readFileSync(program).subarray(0, -checksumTrailerBytes);
      assert.equal(
        signed.sha256,
        createHash('sha256').update(content).update(localBuildMark).digest('hex'),
      );
      assert.match(output, new RegExp(`^${hashOf(installed)} `, 'm'));
    } finally {
      await execute(program, ['down'], { env });
    }
  });
});
