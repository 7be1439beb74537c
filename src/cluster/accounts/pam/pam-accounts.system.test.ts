/** Tests host account authentication against the real PAM library, with temporary service files. */

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log, LogFields } from '../../../lib/ports/log.ts';
import { channelTo } from '../../../lib/rpc/subprocess.ts';
import { subprocessArguments } from '../../../lib/subprocess.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import type { PamProtocol } from './helper.ts';
import { hasPamService, PamAccounts, pamProblem } from './pam-accounts.ts';

const directory = mkdtempSync(join(tmpdir(), 'muster-pam-'));
after(() => rmSync(directory, { recursive: true }));
const system = createSystemClock();
const noop = () => {};
const nextTurn = () => new Promise((resolve) => setImmediate(resolve));
const warned: LogFields[] = [];
const log: Log = {
  debug() {},
  info() {},
  warn: (_message, fields = {}) => warned.push(fields),
  error() {},
};

/** Returns accounts backed by a PAM service file with these lines. */
function accountsBy(lines: readonly string[], clock: Clock = system): PamAccounts {
  writeFileSync(join(directory, 'test'), `${lines.join('\n')}\n`);
  return new PamAccounts({ service: 'test', serviceDirectory: directory }, clock, log);
}

/** Returns a service file line that runs a script as a PAM module, with the password on stdin. */
function script(lines: string): string {
  const path = join(directory, 'module.sh');
  writeFileSync(path, `#!/bin/sh\n${lines}\n`, { mode: 0o755 });
  return `auth required pam_exec.so quiet expose_authtok ${path}`;
}

const permit = 'account required pam_permit.so';
const verify = (accounts: PamAccounts, password = 'right') =>
  accounts.verify('root', password, '192.0.2.7');

test('PAM verifies passwords, including ones with special characters', async () => {
  const accounts = accountsBy([script('[ "$(cat)" = "päss wörd \\"$" ]'), permit]);
  assert.deepEqual(await verify(accounts, 'päss wörd "$'), { kind: 'good' });
  assert.deepEqual(await verify(accounts, 'wrong'), { kind: 'wrong' });
  assert.deepEqual(await verify(accounts, ''), { kind: 'wrong' });
  assert.deepEqual(await verify(accounts, 'päss wörd "$\0'), { kind: 'wrong' });
});

test('PAM receives the user and remote host, but not the daemon’s environment', async () => {
  const seen = join(directory, 'seen');
  process.env['MUSTER_SECRET_OF_A_TEST'] = 'x';
  const accounts = accountsBy([script(`cat >/dev/null; env > ${seen}`), permit]);
  await verify(accounts);
  delete process.env['MUSTER_SECRET_OF_A_TEST'];
  const environment = readFileSync(seen, 'utf8');
  assert.match(environment, /^PAM_USER=root$/m);
  assert.match(environment, /^PAM_RHOST=192\.0\.2\.7$/m);
  assert.doesNotMatch(environment, /MUSTER_SECRET/);
});

test('the password appears in neither the command line nor the environment of the helper', async () => {
  const seen = join(directory, 'processes');
  const dumpProcess = `cat >/dev/null; tr '\\0' '\\n' < /proc/$PPID/cmdline > ${seen}; tr '\\0' '\\n' < /proc/$PPID/environ >> ${seen} || true`;
  await verify(accountsBy([script(dumpProcess), permit]), 'the very secret');
  const shown = readFileSync(seen, 'utf8');
  assert.match(shown, /__accounts/);
  assert.doesNotMatch(shown, /very secret/);
});

for (const [outcome, reason] of [
  ['acct_expired', /the account has expired/],
  ['new_authtok_reqd', /set a new one on the host/],
  ['perm_denied', /denies access to this account/],
] as const) {
  test(`the account status ${outcome} is reported only if the password is correct`, async () => {
    const accounts = accountsBy([
      script('[ "$(cat)" = right ]'),
      `account required pam_debug.so acct=${outcome}`,
    ]);
    const verdict = await verify(accounts);
    assert.equal(verdict.kind, 'unusable');
    assert.match(verdict.kind === 'unusable' ? verdict.reason : '', reason);
    assert.deepEqual(await verify(accounts, 'wrong'), { kind: 'wrong' });
    assert.doesNotMatch(JSON.stringify(warned), /right"|wrong"/);
  });
}

test('an account with an empty password cannot sign in, even under nullok', () => {
  accountsBy(['auth required pam_unix.so nullok nodelay', permit]);
  const program = `import { PamAccounts } from './pam-accounts.ts';
    import { createSystemClock } from '../../../lib/system/clock.ts';
    const settings = { service: 'test', serviceDirectory: '${directory}' };
    const accounts = new PamAccounts(settings, createSystemClock(), { info() {}, warn() {} });
    console.log((await accounts.verify('root', 'guess', '192.0.2.7')).kind);`;
  /** Checks the password in a mount namespace in which root has this password hash. */
  const verdictWith = (hash: string) => {
    writeFileSync(join(directory, 'shadow'), `root:${hash}:20000::::::\n`);
    const line = `mount --bind ${directory}/shadow /etc/shadow && exec "$0" -e "$1"`;
    const args = ['--mount', 'sh', '-c', line, process.execPath, program];
    return execFileSync('unshare', args, { cwd: import.meta.dirname, encoding: 'utf8' }).trim();
  };
  const hash = execFileSync('openssl', ['passwd', '-6', 'guess'], { encoding: 'utf8' }).trim();
  assert.equal(verdictWith(hash), 'good');
  assert.equal(verdictWith(''), 'wrong');
});

test('a second password prompt is not answered', async () => {
  const accounts = accountsBy([
    script('[ "$(cat)" = right ]'),
    // pam_unix prompts again unless it is configured to reuse the first password.
    'auth required pam_unix.so nodelay',
    permit,
  ]);
  assert.notDeepEqual(await verify(accounts), { kind: 'good' });
});

test('a hanging module is killed at the deadline, along with its child processes', async () => {
  const pidFile = join(directory, 'pid');
  const timerStarted = Promise.withResolvers<() => void>();
  const clock = {
    ...system,
    after: (_ms: number, callback: () => void) => (timerStarted.resolve(callback), noop),
  };
  const accounts = accountsBy(
    [script(`echo $$ > ${pidFile}.new; mv ${pidFile}.new ${pidFile}; exec sleep 1000`), permit],
    clock,
  );
  const verified = verify(accounts);
  const expireDeadline = await timerStarted.promise;
  while (!existsSync(pidFile)) await nextTurn();
  expireDeadline();
  await assert.rejects(verified, { code: 'TIMEOUT' });
  const stat = `/proc/${readFileSync(pidFile, 'utf8').trim()}/stat`;
  // The process may still be a zombie that init has not reaped.
  const isGone = () => !existsSync(stat) || /\) [ZX] /.test(readFileSync(stat, 'utf8'));
  while (!isGone()) await nextTurn();
});

test('a crashing module kills only the helper process', async () => {
  const accounts = accountsBy([script('kill -SEGV $PPID'), permit]);
  await assert.rejects(
    verify(accounts),
    (error) => error instanceof MusterError && error.details?.includes('SIGSEGV') === true,
  );
  assert.deepEqual(await verify(accountsBy(['auth required pam_permit.so', permit])), {
    kind: 'good',
  });
});

test('a missing service file or module denies sign-in', async () => {
  const none = new PamAccounts({ service: 'none', serviceDirectory: directory }, system, log);
  await assert.rejects(verify(none), { code: 'UNAVAILABLE' });
  assert.match(JSON.stringify(warned.at(-1)), /PAM service none/);
  assert.notEqual((await verify(accountsBy(['auth required nosuch.so', permit]))).kind, 'good');
});

test('groups come from the host, and unknown names have no groups and are not logged', async () => {
  warned.length = 0;
  const accounts = accountsBy([permit]);
  assert.ok((await accounts.groupsOf('root'))?.includes('root'));
  assert.equal(await accounts.groupsOf('no-such-account'), undefined);
  assert.equal(await accounts.groupsOf('--help'), undefined);
  assert.equal(await accounts.isLockedOrExpired('no-such-account'), false);
  assert.deepEqual(warned, []);
});

test('the availability of PAM and of a service file is detected', async () => {
  assert.equal(await pamProblem(system), null);
  assert.equal(await hasPamService('other'), true);
  assert.equal(await hasPamService('no-such-service'), false);
});

const isRoot = process.getuid?.() === 0;
test('a missing PAM library produces a clear error', {
  skip: !isRoot && 'only root can hide a library',
}, async () => {
  const hide =
    'mount --bind /dev/null "$(ldconfig -p | sed -n "s/.*libpam.so.0 .* => //p" | head -1)"';
  const helper = subprocessArguments('__accounts', import.meta.url);
  const command = [
    '--mount',
    'sh',
    '-c',
    `${hide} && exec "$@"`,
    'sh',
    process.execPath,
    ...helper,
  ];
  const child = spawn('unshare', command, { stdio: ['ignore', 'ignore', 'inherit', 'pipe'] });
  const channel = channelTo<PamProtocol>(child, 'the PAM helper process', 'descriptor');
  const request = { service: 'login', serviceDirectory: null, remoteHost: '', account: null };
  const response = await channel.call('check', request).finally(() => channel.close());
  assert.ok(response.kind === 'unusable', response.kind);
  assert.match(response.problem, /^the library libpam\.so\.0 cannot be used: /);
});

test('a real account signs in with its real password until it is locked or expires', {
  skip: !isRoot && 'only root can create accounts',
}, async () => {
  const name = `mustert${process.pid}`;
  execFileSync('useradd', ['--no-create-home', '--shell', '/bin/sh', name]);
  try {
    execFileSync('chpasswd', { input: `${name}:correct horse battery\n` });
    const accounts = accountsBy([
      'auth required pam_unix.so nodelay',
      'account required pam_unix.so',
    ]);
    const check = (password: string) => accounts.verify(name, password, '127.0.0.1');
    assert.deepEqual(await check('correct horse battery'), { kind: 'good' });
    assert.deepEqual(await check('correct horse'), { kind: 'wrong' });
    assert.ok((await accounts.groupsOf(name))?.includes(name));
    assert.equal(await accounts.isLockedOrExpired(name), false);
    execFileSync('usermod', ['--lock', name]);
    assert.equal(await accounts.isLockedOrExpired(name), true);
    execFileSync('usermod', ['--unlock', name]);
    assert.equal(await accounts.isLockedOrExpired(name), false);
    execFileSync('chage', ['--expiredate', '1', name]);
    assert.equal(await accounts.isLockedOrExpired(name), true);
    assert.deepEqual(await check('correct horse battery'), {
      kind: 'unusable',
      reason: 'the account has expired',
    });
  } finally {
    execFileSync('userdel', [name]);
  }
});
