/**
 * Tests the launcher in a minimal clone, with a fake CLI that echoes its arguments and a fake npm
 * that logs its calls.
 */

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { buildStamp } from './background-build.js';
import { cachedExecutable } from './executable.js';
import { rememberRuntime } from './runtime.js';

let clone: string;

/**
 * A fake npm. It waits until the `gate` file is removed, then atomically writes npm's install
 * record.
 */
const npm = `#!/bin/sh
echo "npm $*" >> "$MUSTER_TEST_LOG"
while [ -e "$MUSTER_TEST_GATE" ]; do sleep 0.02; done
[ -n "$MUSTER_TEST_FAIL" ] && echo 'no network' >&2 && exit 7
mkdir -p node_modules && cp package.json node_modules/requested.json
cp package-lock.json node_modules/.$$ && mv node_modules/.$$ node_modules/.package-lock.json
`;
const commandLine = `
const [verb, argument] = process.argv.slice(2);
if (verb === 'exit') process.exit(Number(argument));
if (verb === 'kill') process.kill(process.pid, argument as NodeJS.Signals);
console.log(verb, argument);
`;

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'muster-launch-'));
  cpSync(import.meta.dirname, join(clone, 'tools', 'launch'), { recursive: true });
  copyFileSync(join(import.meta.dirname, '..', '..', 'muster'), join(clone, 'muster'));
  mkdirSync(join(clone, 'src'));
  writeFileSync(join(clone, 'src', 'main.ts'), commandLine);
  writeFileSync(join(clone, 'package.json'), '{"type":"module"}');
  writeFileSync(join(clone, '.npmrc'), '');
  lockVersion('1.0.0');
  mkdirSync(join(clone, 'bin'));
  writeFileSync(join(clone, 'bin', 'npm'), npm);
  chmodSync(join(clone, 'bin', 'npm'), 0o755);
});
afterEach(() => rmSync(clone, { recursive: true, force: true }));

function lockVersion(version: string): void {
  const packages = { '': {}, 'node_modules/a': { version }, 'node_modules/b': { optional: true } };
  writeFileSync(join(clone, 'package-lock.json'), JSON.stringify({ packages }));
}

function environment(extra: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  return {
    ...process.env,
    PATH: [join(clone, 'bin'), process.env.PATH].join(delimiter),
    MUSTER_TEST_LOG: join(clone, 'npm.log'),
    MUSTER_TEST_GATE: join(clone, 'gate'),
    ...extra,
  };
}

function muster(args: readonly string[], extra: Readonly<Record<string, string>> = {}) {
  const program = join(clone, 'tools', 'launch', 'muster.js');
  return spawnSync(process.execPath, [program, ...args], {
    cwd: tmpdir(),
    env: environment(extra),
    encoding: 'utf8',
  });
}

function start(...args: readonly string[]) {
  const program = join(clone, 'tools', 'launch', 'muster.js');
  return spawn(process.execPath, [program, ...args], { env: environment(), stdio: 'pipe' });
}

/** Returns how many times npm has run. */
function installs(): number {
  const log = join(clone, 'npm.log');
  return existsSync(log) ? readFileSync(log, 'utf8').trim().split('\n').length : 0;
}

/** Returns the temporary files that installations have left in the clone. */
function leftovers(): readonly string[] {
  return readdirSync(clone).filter((name) => name.endsWith('.tmp'));
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await new Promise((resolve) => setTimeout(resolve, 10));
}

test('installs once, reports it on stderr, and runs the CLI', () => {
  const first = muster(['hello', 'world']);
  assert.equal(first.stdout, 'hello world\n');
  assert.match(first.stderr, /installing dependencies/);
  const second = muster(['hello', 'again']);
  assert.deepEqual([second.stdout, second.stderr], ['hello again\n', '']);
  assert.equal(installs(), 1);
  assert.deepEqual(leftovers(), []);
});

test('reinstalls when the lock file changes', () => {
  muster(['x']);
  lockVersion('1.0.1');
  muster(['x']);
  assert.equal(installs(), 2);
});

test('an old Node.js is refused before npm runs', () => {
  writeFileSync(
    join(clone, 'package.json'),
    JSON.stringify({ type: 'module', engines: { node: '>=99' } }),
  );
  const launcher = join(clone, 'tools/launch/muster.js');
  const { status, stderr } = spawnSync('node', [launcher, 'version'], { env: environment() });
  assert.match(String(stderr), /^muster: setup requires Node.js 99 or newer, but this is v\d+/);
  assert.equal(status, 3);
});

test('a first start omits the test tools, and later ones keep the build tools up to date', () => {
  const devDependencies = { oxlint: '1.0.0', preact: '1.0.0' };
  writeFileSync(join(clone, 'package.json'), JSON.stringify({ type: 'module', devDependencies }));
  const requestedWith = (names: readonly string[], version: string) => {
    const packages = Object.fromEntries(
      names.map((name) => [`node_modules/${name}`, { version, dev: true }]),
    );
    writeFileSync(join(clone, 'package-lock.json'), JSON.stringify({ packages }));
    muster(['x']);
    const manifest = readFileSync(join(clone, 'node_modules', 'requested.json'), 'utf8');
    return Object.keys(JSON.parse(manifest).devDependencies);
  };
  assert.deepEqual(requestedWith(['preact'], '1.0.0'), ['preact']);
  assert.deepEqual(requestedWith(['preact', 'oxlint'], '1.0.1'), ['preact']);
  // The fake npm has now installed the linter, as a test run would.
  assert.deepEqual(requestedWith(['preact', 'oxlint'], '1.0.2'), ['oxlint', 'preact']);
  assert.equal(installs(), 3);
});

test('reinstalls when an existing installation lacks the runtime', () => {
  const options = { cwd: clone, env: environment(), encoding: 'utf8' } as const;
  // A clone without Bun starts on Node.
  const startByNode = () =>
    spawnSync('node', [join(clone, 'tools', 'launch', 'muster.js'), 'x'], options);
  startByNode();
  assert.match(startByNode().stderr, /Bun is missing/);
  assert.equal(installs(), 2);
});

test("keeps the existing installation when npm fails, and shows npm's output", () => {
  muster(['x']);
  writeFileSync(join(clone, 'node_modules', 'kept'), '');
  lockVersion('1.0.1');
  const failed = muster(['x'], { MUSTER_TEST_FAIL: 'yes' });
  assert.equal(failed.status, 3);
  assert.match(failed.stderr, /npm ci failed \(exit code 7\).*\n.*no network/);
  assert.ok(existsSync(join(clone, 'node_modules', 'kept')));
  assert.deepEqual(leftovers(), []);
});

test('reports a missing npm in one line', () => {
  const missing = muster(['x'], { PATH: '/nonexistent' });
  assert.equal(missing.status, 3);
  assert.match(missing.stderr, /^muster: .*\nmuster: npm is not installed.*\n$/);
});

test('lets one launcher install while another waits', async () => {
  writeFileSync(join(clone, 'gate'), '');
  const first = start('one');
  await until(() => installs() === 1);
  const second = start('two');
  const [waiting] = await once(second.stderr, 'data');
  assert.match(String(waiting), new RegExp(`waiting for process ${first.pid} to finish`));
  rmSync(join(clone, 'gate'));
  const codes = await Promise.all([once(first, 'exit'), once(second, 'exit')]);
  assert.deepEqual(codes, [
    [0, null],
    [0, null],
  ]);
  assert.equal(installs(), 1);
});

test('takes over the lock of a launcher that was killed during installation', async () => {
  writeFileSync(join(clone, 'gate'), '');
  const killed = start('x');
  await until(() => installs() === 1);
  assert.equal(readlinkSync(join(clone, 'install-lock.tmp')), String(killed.pid));
  killed.kill('SIGKILL');
  await once(killed, 'exit');
  rmSync(join(clone, 'gate'));
  assert.equal(muster(['hello', 'world']).stdout, 'hello world\n');
  assert.deepEqual(leftovers(), []);
});

test('an orphaned npm process does not block installation', async () => {
  const { pid } = spawnSync(process.execPath, ['--version']);
  const abandoned = join(clone, `node_modules.${pid}.tmp`);
  mkdirSync(abandoned);
  const script = `const { writeFileSync } = require('node:fs');
    for (let at = 0; ; at++) {
      try { writeFileSync(process.argv[1] + '/' + at, ''); } catch { process.exit(); }
      if (at === 0) console.log('writing');
    }`;
  const orphanedNpm = spawn(process.execPath, ['-e', script, abandoned], { stdio: 'pipe' });
  await once(orphanedNpm.stdout, 'data');
  const { stdout, stderr } = muster(['hello', 'world']);
  orphanedNpm.kill('SIGKILL');
  assert.equal(stdout, 'hello world\n', stderr);
});

test('rebuilds the console before starting a node if its sources changed, and tolerates build failures', () => {
  const builder = `
    import { mkdirSync, writeFileSync } from 'node:fs';
    mkdirSync('dist/console', { recursive: true });
    writeFileSync('dist/console/index.html', '');`;
  mkdirSync(join(clone, 'console', 'views'), { recursive: true });
  writeFileSync(
    join(clone, 'tools', 'console.ts'),
    `process.chdir(${JSON.stringify(clone)});${builder}`,
  );
  mkdirSync(join(clone, 'node_modules', 'vite'), { recursive: true });
  copyFileSync(join(clone, 'package-lock.json'), join(clone, 'node_modules', '.package-lock.json'));
  const page = join(clone, 'dist', 'console', 'index.html');
  assert.equal(muster(['status']).stderr, '');
  assert.equal(existsSync(page), false);
  assert.match(muster(['up']).stderr, /building the console/);
  assert.equal(existsSync(page), true);
  assert.equal(muster(['up']).stderr, '');
  const later = new Date(statSync(page).mtimeMs + 1000);
  utimesSync(join(clone, 'console', 'views'), later, later);
  assert.match(muster(['join']).stderr, /building the console/);
  writeFileSync(join(clone, 'tools', 'console.ts'), 'process.exit(1)');
  utimesSync(join(clone, 'console', 'views'), later, new Date(Date.now() + 60_000));
  const { status, stdout, stderr } = muster(['up']);
  assert.deepEqual([status, stdout], [0, 'up undefined\n']);
  assert.match(stderr, /console build failed.*Run npm run build for details/);
});

test('starts one background build of the documentation site, and does not wait for it', async () => {
  for (const name of ['bench/support', 'console', 'docs', 'tools/site', 'node_modules/vitepress'])
    mkdirSync(join(clone, name), { recursive: true });
  for (const name of ['bench/results.json', 'bench/support/results.ts', 'console/icon.svg'])
    writeFileSync(join(clone, name), '');
  writeFileSync(
    join(clone, 'tools', 'site.ts'),
    `import { existsSync, renameSync } from 'node:fs';
    while (existsSync('docs') && !existsSync('resume')) await Bun.sleep(20);
    renameSync('resume', 'built');`,
  );
  copyFileSync(join(clone, 'package-lock.json'), join(clone, 'node_modules', '.package-lock.json'));
  assert.equal(muster(['status']).stderr, '');
  const building = /building the documentation site in the background/;
  // A build ends with a node in the foreground, and the next start repeats it.
  assert.match(muster(['up']).stderr, building);
  await until(() => !existsSync(buildStamp(clone, 'site')));
  assert.match(muster(['up', '--detach']).stderr, building);
  assert.equal(muster(['up']).stderr, '');
  writeFileSync(join(clone, 'resume'), '');
  await until(() => existsSync(join(clone, 'built')));
});

test("exits with the CLI's exit code or signal", () => {
  assert.equal(muster(['exit', '6']).status, 6);
  assert.equal(muster(['kill', 'SIGTERM']).signal, 'SIGTERM');
});

/** Runs the clone's `muster` script as `program` in `cwd`, and returns its output and status. */
function runScript(program: string, cwd: string, extra: Readonly<Record<string, string>> = {}) {
  const options = { cwd, env: environment(extra), encoding: 'utf8' } as const;
  const { stdout, stderr, status } = spawnSync(program, ['hello', 'there'], options);
  return [stdout, stderr, status];
}

test('the script works from its directory, from other directories, and through a symbolic link', () => {
  muster(['x']);
  symlinkSync(process.execPath, join(clone, 'bin', 'node'));
  symlinkSync(join(clone, 'muster'), join(clone, 'bin', 'linked'));
  const done = ['hello there\n', '', 0];
  assert.deepEqual(runScript('./muster', clone), done);
  assert.deepEqual(runScript(join(clone, 'muster'), '/'), done);
  assert.deepEqual(runScript('linked', '/'), done);
});

test("the script uses the remembered Bun, and falls back to the system's Node", () => {
  muster(['x']);
  const program = join(clone, 'muster');
  const PATH = join(clone, 'bin');
  const [, missing, status] = runScript(program, '/', { PATH });
  assert.match(String(missing), /^muster: setup requires Node.js 26 or newer and npm/);
  assert.equal(status, 3);
  rememberRuntime(clone, join(clone, 'missing'));
  assert.equal(runScript(program, '/', { PATH })[2], 3);
  rememberRuntime(clone, process.execPath);
  assert.deepEqual(runScript(program, '/', { PATH }), ['hello there\n', '', 0]);
});

/** Runs the launcher's `waitFor`, on Bun instead of Node. */
function waitFor(script: string) {
  const module = JSON.stringify(join(clone, 'tools', 'launch', 'wait-for.js'));
  const program = JSON.stringify([process.execPath, '-e', script]);
  const code = `const [p, ...a] = ${program}; (await import(${module})).waitFor(p, a)`;
  return spawn(process.execPath, ['-e', code], { stdio: 'pipe' });
}

test("waitFor forwards signals and exits with the child's status", async () => {
  const exitOnTerm = "process.on('SIGTERM', () => process.exit(7)); setInterval(() => {}, 1e6);";
  const graceful = waitFor(`${exitOnTerm} console.log('up')`);
  await once(graceful.stdout, 'data');
  graceful.kill('SIGTERM');
  assert.deepEqual(await once(graceful, 'exit'), [7, null]);
  const killed = waitFor("process.kill(process.pid, 'SIGKILL')");
  assert.deepEqual(await once(killed, 'exit'), [null, 'SIGKILL']);
});

test('the script runs client commands from an executable until a source changes', async () => {
  const executable = cachedExecutable(clone);
  const builder = `import { renameSync, writeFileSync } from 'node:fs';
writeFileSync('built', '#!/bin/sh\\necho compiled', { mode: 0o755 });
renameSync('built', ${JSON.stringify(executable)});`;
  writeFileSync(join(clone, 'tools', 'executable.ts'), builder);
  const run = (...args: string[]) => {
    rememberRuntime(clone, process.execPath);
    return spawnSync(join(clone, 'muster'), args, {
      env: environment(),
      encoding: 'utf8',
    }).stdout.trim();
  };
  run('up', '--detach');
  await until(() => existsSync(executable));
  assert.equal(run('run', '--', 'setup'), 'compiled');
  assert.equal(run('system', 'uninstall'), 'system uninstall');
  const later = new Date(Date.now() + 5000);
  utimesSync(join(clone, 'src', 'main.ts'), later, later);
  assert.equal(run('nodes', 'list'), 'nodes list');
});
