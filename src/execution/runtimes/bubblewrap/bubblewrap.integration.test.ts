/** Tests for the bubblewrap options. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { bubblewrapArguments, commandRan, type SandboxSettings } from './bubblewrap.ts';

const settings: SandboxSettings = {
  image: undefined,
  system: {
    directories: ['/usr', '/opt'],
    links: [{ path: '/bin', target: 'usr/bin' }],
    etcDirectory: '/attempts/.exec/etc',
    forDevices: ['/sys/devices'],
    forHostNetwork: ['/sys/class/net'],
  },
  workDirectory: '/attempts/a.1/work',
  temporaryDirectory: '/attempts/a.1/tmp',
  groupDirectory: undefined,
  env: { TOKEN: 'a b', EMPTY: '' },
  packageDirectories: [],
  isHostNetwork: false,
  newNetwork: true,
  devices: [],
  readOnlyMounts: {},
  binds: [],
  supportsTmpfsSize: true,
  memoryBytes: undefined,
  workdir: '/work',
  hiddenDirectories: ['/opt/muster', '/opt/muster/attempts', '/home/muster', '/usr'],
  networkFiles: {},
  seccompFd: 8,
  statusFd: 7,
};

/** Returns the index at which the words appear consecutively in the options, or -1. */
function indexOf(options: readonly string[], ...words: string[]): number {
  return options.findIndex((_, at) => words.every((word, offset) => options[at + offset] === word));
}

test('all namespaces are unshared, except the network when access is requested', () => {
  const options = bubblewrapArguments(settings);
  for (const name of ['user', 'pid', 'ipc', 'uts', 'cgroup-try', 'net']) {
    assert.ok(options.includes(`--unshare-${name}`), name);
  }
  const open = bubblewrapArguments({
    ...settings,
    networkFiles: { '/etc/resolv.conf': '/etc/resolv.conf' },
    newNetwork: false,
  });
  assert.ok(!open.includes('--unshare-net'));
  assert.ok(indexOf(open, '--ro-bind-try', '/etc/resolv.conf', '/etc/resolv.conf') > 0);
  assert.equal(indexOf(options, '--ro-bind-try', '/etc/resolv.conf'), -1);
});

test('only the attempt’s directories are writable, and the root is remounted read-only last', () => {
  const options = bubblewrapArguments(settings);
  assert.deepEqual(
    options.filter((word, at) => /^--(dev-)?bind/.test(options[at - 1] ?? '') && word),
    ['/attempts/a.1/tmp', '/attempts/a.1/work'],
  );
  const remount = indexOf(options, '--remount-ro', '/');
  assert.ok(remount > indexOf(options, '--bind', '/attempts/a.1/work', '/work'));
  assert.ok(indexOf(options, '--ro-bind', '/usr', '/usr') > 0);
  assert.ok(indexOf(options, '--symlink', 'usr/bin', '/bin') > 0);
});

test('an attempt with a device gets read-only access to /sys/devices', () => {
  const shown = ['--ro-bind-try', '/sys/devices', '/sys/devices'];
  assert.equal(indexOf(bubblewrapArguments(settings), ...shown), -1);
  const options = bubblewrapArguments({ ...settings, devices: [['/dev/nvidia1', '/dev/nvidia1']] });
  assert.ok(indexOf(options, ...shown) > indexOf(options, '--dev-bind-try', '/dev/nvidia1'));
});

test('the attempt’s cgroup is mounted at /sys/fs/cgroup', () => {
  const options = bubblewrapArguments({ ...settings, groupDirectory: '/sys/fs/cgroup/muster/a.1' });
  assert.ok(indexOf(options, '--ro-bind', '/sys/fs/cgroup/muster/a.1', '/sys/fs/cgroup') > 0);
});

test('a hidden directory is masked only where it would be visible', () => {
  const options = bubblewrapArguments(settings);
  assert.ok(indexOf(options, '--tmpfs', '/opt/muster') > indexOf(options, '--ro-bind', '/opt'));
  assert.equal(indexOf(options, '--tmpfs', '/opt/muster/attempts'), -1);
  assert.equal(indexOf(options, '--tmpfs', '/home/muster'), -1);
  assert.equal(indexOf(options, '--tmpfs', '/usr'), -1);
});

test('the environment is cleared and contains only the given variables', () => {
  const options = bubblewrapArguments(settings);
  const cleared = options.indexOf('--clearenv');
  assert.deepEqual(options.slice(cleared), [
    '--clearenv',
    ...['--setenv', 'TOKEN', 'a b'],
    ...['--setenv', 'EMPTY', ''],
  ]);
});

test('the sandbox dies with its parent, has a new session and loads the seccomp filter', () => {
  const options = bubblewrapArguments(settings);
  assert.ok(options.includes('--die-with-parent') && options.includes('--new-session'));
  assert.ok(indexOf(options, '--seccomp', '8') > 0);
  assert.ok(indexOf(options, '--json-status-fd', '7') > 0);
});

test("bwrap's status report shows whether the command was executed", () => {
  const started = '{ "child-pid": 15785, "mnt-namespace": 4026532182 }\n';
  assert.equal(commandRan(started), false);
  assert.equal(commandRan(`${started}{ "exit-code": 1 }\n`), true);
  assert.equal(commandRan(''), false);
});
