/**
 * Tests the single executable: minimal dependencies, reproducibility, installation and upgrades.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { builtExecutable } from '../support/muster-program.ts';
import { timeoutMs } from '../support/until.ts';

const root = join(import.meta.dirname, '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-one-file-'));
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

describe('the single executable', () => {
  before(async () => {
    if (builtExecutable !== undefined) return;
    const entry = join(root, 'src', 'main.ts');
    await execute(process.execPath, [join(root, 'tools', 'console.ts')]);
    await execute(process.execPath, [entry, '__program', 'linux-x64', program]);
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

  test('rebuilds an identical executable from itself', async () => {
    const again = join(directory, 'again');
    await execute(program, ['__program', 'linux-x64', again], { cwd: '/' });
    assert.equal(hashOf(again), hashOf(program));
  });

  test('preserves remote memory across an upgrade and a downgrade', async () => {
    const newer = join(directory, 'newer');
    cpSync(join(root, 'src'), join(newer, 'src'), { recursive: true });
    symlinkSync(join(root, 'node_modules'), join(newer, 'node_modules'));
    const manifest = readFileSync(join(root, 'package.json'), 'utf8');
    writeFileSync(
      join(newer, 'package.json'),
      manifest.replace(/"version": "[^"]+"/, '"version": "99.0.0"'),
    );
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
    const sources = join(newer, 'src', 'main.ts');
    const home = { MUSTER_HOME: join(directory, 'memory') };
    const env = { ...process.env, ...noEngines, ...programs, sources, ...home };
    const { stdout } = await execute('sh', ['-euc', script], { env, timeout: timeoutMs });
    const [version, ...sums] = stdout.trim().split('\n');
    assert.equal(version, 'muster 99.0.0');
    assert.deepEqual(sums, [sums[2], sums[2], sums[2]]);
  });

  test('installs on another machine with an invitation command, then upgrades itself', async () => {
    const env = { ...process.env, ...noEngines, MUSTER_HOME: join(directory, 'home') };
    await execute(program, ['up', '--detach', '--bind', first], { env });
    try {
      const invited = await execute(program, ['nodes', 'invite', '--format', 'json'], { env });
      const { install_command: line } = JSON.parse(invited.stdout);
      const state = join(directory, 'state');
      mkdirSync(state);
      const otherMachine = ['--ro-bind', '/', '/', '--bind', state, '/var/lib', '--tmpfs', '/run'];
      const output = await runInSandbox(
        [...otherMachine, '--tmpfs', '/usr/local/bin', '--cap-add', 'ALL'],
        `export MUSTER_BIND=${second} MUSTER_NAME=next MUSTER_WORKER_ISOLATION_MAX=sandbox
        ${line}
        muster nodes list --format csv
        cp /usr/local/bin/muster /usr/local/bin/other
        printf x >>/usr/local/bin/other
        MUSTER_SERVER=https://${first}:7443 MUSTER_API_KEY=x other upgrade 2>&1 && exit 9
        cp /usr/local/bin/muster /run/copy
        printf '\\252' | dd of=/run/copy bs=1 seek=170000000 conv=notrunc 2>/dev/null
        other upgrade /run/copy 2>&1 && exit 9
        printf '\\177ELF\\0of another processor' >/run/alien
        printf '\\nsha256:%s\\n' "$(sha256sum </run/alien | cut -c1-64)" >>/run/alien
        chmod +x /run/alien
        other upgrade /run/alien 2>&1 && exit 9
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
      // Any cluster member could respond at that address, so it is not trusted for upgrades.
      assert.match(output, /only be downloaded through the local node/);
      assert.match(output, /or is corrupt/);
      assert.match(output, /this machine needs muster-linux-x64/);
      assert.match(output, /^muster\nother$/m);
      assert.match(output, new RegExp(`^${hashOf(program)} `, 'm'));
    } finally {
      await execute(program, ['down'], { env });
    }
  });
});
