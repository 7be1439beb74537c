/** Tests the `users` and `login` commands against a real node. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { before, test } from 'node:test';
import { openScreen } from '../../../tests/conformance/screen.ts';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import type { CreatedKeyView } from '../../cluster/accounts/api/keys.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { cliEnvironment, runCli, runCliToCompletion } from '../testing.ts';

const { cluster, client } = await startCluster();
const passwords = ['the first password', 'the second password', 'the third password'] as const;
/** Environment that runs the CLI as alice, an admin, with her own API key. */
let alice: { readonly MUSTER_SERVER: string; readonly MUSTER_API_KEY: string };

const signIn = (password: string) =>
  client.call('POST', '/api/v1/session', { json: { name: 'alice', password } });

before(async () => {
  const stdin = `${passwords[0]}\n`;
  const created = await runCli(['users', 'create', 'alice', '--role', 'admin'], {
    home: cluster.home,
    stdin,
  });
  assert.equal(created.code, 0, created.stderr);
  const server = `https://127.0.0.1:${cluster.apiServer.port}`;
  const signedIn = await signIn(passwords[0]);
  const key = await client.call('POST', '/api/v1/keys', {
    cookie: String(signedIn.headers['set-cookie']).split(';')[0] ?? '',
    headers: { origin: server },
    json: { name: 'of-alice', role: 'admin' },
  });
  const { key: secret }: CreatedKeyView = key.json.data;
  alice = { MUSTER_SERVER: server, MUSTER_API_KEY: secret };
});

test('changing your own password reads the current one from the first line of stdin', async () => {
  const passwd = (stdin: string) => runCli(['users', 'passwd', 'alice'], { env: alice, stdin });
  const without = await passwd(`${passwords[1]}\n`);
  assert.equal(without.code, 2);
  assert.match(without.stderr, /the current and new passwords on separate lines/);
  assert.equal((await passwd(`wrong\n${passwords[1]}\n`)).code, 5);
  assert.equal((await signIn(passwords[0])).status, 201);
  const changed = await passwd(`${passwords[0]}\n${passwords[1]}\n`);
  assert.equal(changed.code, 0, changed.stderr);
  assert.equal((await signIn(passwords[1])).status, 201);
});

test('a terminal prompts for the current password first and does not echo input', async (t) => {
  const argv = [...musterCommand, 'users', 'passwd', 'alice'] as const;
  const env = { ...cliEnvironment({ env: alice }), TERM: 'dumb' };
  const interrupted = await openScreen(t, { argv, env });
  await interrupted.waitFor(/Current password: /);
  interrupted.type('\x03');
  assert.deepEqual(await interrupted.pty.ended, { exitCode: null, signal: 'SIGINT' });
  const screen = await openScreen(t, { argv, env });
  await screen.waitFor(/Current password: /);
  screen.type(`${passwords[1]}\r`);
  await screen.waitFor(/New password: /);
  screen.type(`${passwords[2]}\r`);
  await screen.waitFor(/Confirm password: /);
  screen.type(`${passwords[2]}\r`);
  await screen.waitFor(/alice/);
  assert.doesNotMatch(screen.text, /(second|third) password/);
  assert.equal((await signIn(passwords[2])).status, 201);
});

test('an admin sets a user’s fair-share weight and task limit', async () => {
  const limit = (...args: string[]) =>
    runCliToCompletion(['users', 'limit', 'alice', ...args], { env: alice });
  const shown = async () => {
    const { stdout } = await runCliToCompletion(['users', 'list', '--format', 'json'], {
      env: alice,
    });
    const [{ weight, max_running: maxRunning }] = JSON.parse(stdout);
    return [weight, maxRunning];
  };
  assert.match(
    (await limit('--weight', '2.5', '--max-running', '20')).stderr,
    /^changed the limits of alice \(weight: 2\.5, max running: 20\)\n$/,
  );
  assert.equal((await limit('--weight', '2')).code, 0);
  assert.deepEqual(await shown(), [2, 20], 'limits that are not given stay unchanged');
  assert.equal((await limit('--max-running', 'all')).code, 0);
  assert.deepEqual(await shown(), [2, null]);
  for (const wrong of [[], ['--weight', '0'], ['--max-running', '0'], ['--max-running', 'few']]) {
    assert.equal((await limit(...wrong)).code, 2, wrong.join(' '));
  }
});

test('a login by invitation names --cluster if MUSTER_HOME would hide it', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'cli-login-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const invite = await runCli(['users', 'invite', 'alice', '--quiet'], { env: alice });
  const env = { XDG_CONFIG_HOME: directory, MUSTER_JOIN: invite.stdout.trim() };
  const { stderr } = await runCli(['login'], { env, home: join(directory, 'none') });
  assert.match(stderr, /^signed in to (\S+) as alice .*; to use it, pass --cluster \1/);
});

test('login enables remote use of a cluster and stores the key with mode 0600', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'cli-login-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const { MUSTER_SERVER: server, MUSTER_API_KEY: stdin } = alice;
  // An environment without a local node.
  const env = {
    HOME: directory,
    XDG_CONFIG_HOME: '',
    XDG_DATA_HOME: `${directory}/data`,
    MUSTER_HOME: '',
  };
  const run = (line: string, more: object = {}) => runCli(line.split(' '), { env, ...more });
  const wrong = await run(`login ${server}`, { stdin: 'mk1_no_key' });
  assert.equal(wrong.code, 5, wrong.stderr);
  const signedIn = await run(`login ${server} --cluster home`, { stdin });
  assert.match(signedIn.stderr, /^signed in to home as key:of-alice \(admin\)/);
  assert.equal((await stat(join(directory, '.config/muster/clusters.json'))).mode & 0o777, 0o600);
  assert.equal((await run('users list -q')).stdout, 'alice\nowner\n');
  assert.equal((await run('users list -q --cluster home')).stdout, 'alice\nowner\n');
  assert.match((await run('users list --cluster hme')).stderr, /did you mean home\?/);
  assert.equal((await run('clusters -q')).stdout, 'home\n');
  const laptop = { ...alice, MUSTER_HOME: join(directory, 'none') };
  assert.match((await run('shares list', { env: laptop })).stderr, /select a node with --node/);
  assert.equal((await run('logout home')).code, 0);
  assert.match((await run('users list')).stderr, /no Muster node is running here/);
});
