/** Tests rendering and installation of the systemd unit, with a fake systemctl. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  chmod,
  chown,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rm,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import {
  createSystemctl,
  inspectUnit,
  installUnit,
  isOurUnit,
  isReplaceableByNonRoot,
  refreshUnit,
  renderUnit,
  type UnitOptions,
  uninstallUnit,
  unitDirectory,
  unitName,
} from './systemd.ts';

const unit = (home: string, program = '/usr/bin/node'): string =>
  renderUnit({ scope: 'user', home, command: [program, '/m.js'] });

/** Creates a unit directory and a fake systemctl that records its arguments. */
async function setup(t: TestContext, { isBooted = true, script = '' } = {}) {
  const root = await mkdtemp(join(tmpdir(), 'muster-service-'));
  t.after(() => rm(root, { recursive: true }));
  const program = join(root, 'systemctl');
  const callsFile = join(root, 'calls');
  await writeFile(callsFile, '');
  await writeFile(
    program,
    `#!/bin/sh\necho "$@" >>'${callsFile}'\n${script}\ncase "$3" in show) printf 'MainPID=42\\nNRestarts=2\\n` +
      `ActiveState=active\\nSubState=running\\nUnitFileState=enabled\\n' ;; esac\n`,
  );
  await chmod(program, 0o755);
  const directory = join(root, 'units', 'user');
  const systemctl = createSystemctl('user', program, isBooted ? root : join(root, 'missing'));
  return {
    place: { directory, systemctl },
    path: join(directory, 'muster.service'),
    /** Returns the systemctl commands, other than `show`, recorded since the last call. */
    async changes(): Promise<readonly string[]> {
      const lines = (await readFile(callsFile, 'utf8')).trimEnd().split('\n');
      await writeFile(callsFile, '');
      assert.ok(lines.every((line) => line === '' || line.startsWith('--user --no-pager ')));
      const words = lines.map((line) => line.replace('--user --no-pager ', ''));
      return words.filter((line) => line !== '' && !line.startsWith('show '));
    },
  };
}

const enabling = ['daemon-reload', 'enable --now muster.service'];

test('a service is installed once, replaced when its unit differs, and removed', async (t) => {
  const { place, path, changes } = await setup(t);
  assert.equal(await installUnit(place, unit('/a')), 'installed');
  assert.equal(await readFile(path, 'utf8'), unit('/a'));
  assert.deepEqual(await changes(), enabling);

  assert.equal(await installUnit(place, unit('/a')), 'unchanged');
  assert.deepEqual(await changes(), enabling);

  assert.equal(await installUnit(place, unit('/a', '/opt/node')), 'replaced');
  assert.equal(await readFile(path, 'utf8'), unit('/a', '/opt/node'));
  assert.deepEqual(await changes(), [...enabling, 'restart muster.service']);

  assert.equal(await uninstallUnit(place), true);
  assert.deepEqual(await changes(), ['disable --now muster.service', 'daemon-reload']);
  assert.deepEqual(await readdir(place.directory), []);
  assert.equal(await uninstallUnit(place), false);
  assert.deepEqual(await changes(), []);
});

test('an upgrade replaces the unit only if it runs the same node', async (t) => {
  const { place, path } = await setup(t);
  await installUnit(place, unit('/a').replace('Type=notify', 'Type=exec'));
  for (const text of [unit('/a'), unit('/b'), unit('/a', '/opt/other')]) {
    await refreshUnit(place, text);
    assert.equal(await readFile(path, 'utf8'), unit('/a'));
  }
});

test('the service status comes from systemd', async (t) => {
  const { place, path } = await setup(t);
  assert.deepEqual(await inspectUnit(place), { path, state: undefined });
  await installUnit(place, unit('/a'));
  const state = {
    activeState: 'active',
    subState: 'running',
    unitFileState: 'enabled',
    mainPid: 42,
    restarts: 2,
  };
  assert.deepEqual(await inspectUnit(place), { path, state });
});

test('a unit not written by Muster is neither replaced nor removed', async (t) => {
  const { place, path, changes } = await setup(t);
  await installUnit(place, unit('/a'));
  await changes();
  await writeFile(path, '[Service]\nExecStart=/bin/true\n');
  await assert.rejects(installUnit(place, unit('/a')), { code: 'CONFLICT' });
  await assert.rejects(uninstallUnit(place), { code: 'CONFLICT' });
  assert.equal((await inspectUnit(place)).state, undefined);
  assert.deepEqual(await changes(), []);
});

test('a unit for a different data directory is not replaced', async (t) => {
  const { place, path } = await setup(t);
  await installUnit(place, unit('/a'));
  await assert.rejects(installUnit(place, unit('/b')), { code: 'CONFLICT', details: /\/a/ });
  assert.equal(await readFile(path, 'utf8'), unit('/a'));
});

test('without systemd, installation fails and writes nothing', async (t) => {
  const { place } = await setup(t, { isBooted: false });
  const expected = { code: 'UNAVAILABLE', message: 'systemd is not running on this machine' };
  await assert.rejects(installUnit(place, unit('/a')), expected);
  await assert.rejects(readdir(place.directory), { code: 'ENOENT' });
});

test('without systemd, uninstalling removes the unit and the link that enables it', async (t) => {
  const { place, path, changes } = await setup(t, { isBooted: false });
  const wants = join(place.directory, 'default.target.wants');
  await mkdir(wants, { recursive: true });
  await writeFile(path, unit('/a'));
  await symlink(path, join(wants, unitName));
  assert.equal(await uninstallUnit(place), true);
  assert.deepEqual(await readdir(place.directory, { recursive: true }), ['default.target.wants']);
  assert.deepEqual(await changes(), []);
});

test('systemctl errors are included in the error details', async (t) => {
  const { place } = await setup(t, { script: 'echo "Failed to connect to bus" >&2; exit 1' });
  await assert.rejects(installUnit(place, unit('/a')), {
    code: 'UNAVAILABLE',
    details: 'Failed to connect to bus',
  });
});

test('user units go in the user’s configuration directory', () => {
  assert.equal(unitDirectory('system', {}), '/etc/systemd/system');
  assert.equal(unitDirectory('user', { HOME: '/home/ada' }), '/home/ada/.config/systemd/user');
  const given = { HOME: '/home/ada', XDG_CONFIG_HOME: '/cfg' };
  assert.equal(unitDirectory('user', given), '/cfg/systemd/user');
  assert.throws(() => unitDirectory('user', {}), { code: 'INVALID_CONFIG' });
});

const system: UnitOptions = {
  scope: 'system',
  home: '/var/lib/muster',
  command: ['/opt/muster/bun', '/opt/muster/main.ts'],
};

const systemText = `# Written by \`muster daemon install\`, which also replaces it.
# Override with \`systemctl edit\`. Configure the node in MUSTER_HOME/muster.toml and proxy.env.
[Unit]
Description=Muster node
Wants=network-online.target
After=network-online.target remote-fs.target dbus.service firewalld.service ufw.service docker.service containerd.service
RequiresMountsFor="/var/lib/muster"
# Retry indefinitely: the network address may become available later.
StartLimitIntervalSec=0

[Service]
Type=notify
Environment="MUSTER_HOME=/var/lib/muster"
Environment="PATH=/usr/local/bin:/usr/bin:/bin:/usr/local/sbin:/usr/sbin:/sbin:/run/current-system/sw/bin:/usr/lib/wsl/lib"
Environment="BUN_JSC_heapGrowthMaxIncrease=1"
Environment="MIMALLOC_PURGE_HOLES_MIN_INTERVAL=10000"
ExecStart="/opt/muster/bun" "/opt/muster/main.ts" "__daemon"
# Stop the workloads too, but only if systemd itself is shutting down.
ExecStop=-/bin/sh -c "[ \\"$$(systemctl --system is-system-running)\\" != stopping ] || exec \\"$$@\\"" "sh" "/opt/muster/bun" "/opt/muster/main.ts" "down" "--stop-tasks"
Restart=on-failure
RestartSec=5
# Do not restart after a usage or configuration error.
RestartPreventExitStatus=2 3
TimeoutSec=660
# Running tasks outlive the daemon, which reattaches to them.
KillMode=process
Delegate=yes
# The slice also contains the workloads, in muster-workloads.scope.
Slice=system-muster.slice
# Do not stop the node when a task is OOM-killed.
OOMPolicy=continue
TasksMax=infinity
CapabilityBoundingSet=~CAP_SYS_BOOT CAP_SYS_TIME CAP_SYSLOG CAP_AUDIT_CONTROL CAP_AUDIT_READ CAP_MAC_ADMIN CAP_MAC_OVERRIDE

[Install]
WantedBy=multi-user.target
`;

test('the system unit starts after the network and does not kill tasks', () => {
  assert.equal(renderUnit(system), systemText);
});

test('a user unit omits the system-only directives', () => {
  const text = renderUnit({ ...system, scope: 'user', home: '/home/ada/muster' });
  assert.match(text, /^Environment="MUSTER_HOME=\/home\/ada\/muster"$/m);
  assert.match(text, /^KillMode=process$/m);
  assert.match(text, /^WantedBy=default\.target$/m);
  assert.doesNotMatch(text, /network-online|RequiresMountsFor|NoNewPrivileges|Capability|PATH=/);
});

test('systemd’s special characters in paths are escaped', () => {
  const home = '/srv/100% "of" \\ $HOME';
  const text = renderUnit({ ...system, home, command: ['/opt/a b/node', '/opt/$x/main.js'] });
  assert.match(text, /^Environment="MUSTER_HOME=\/srv\/100%% \\"of\\" \\\\ \$HOME"$/m);
  assert.match(text, /^ExecStart="\/opt\/a b\/node" "\/opt\/\$\$x\/main\.js" "__daemon"$/m);
});

test('a line break in a path cannot add a line to the unit', () => {
  const home = '/srv/x\nExecStart=/bin/evil';
  assert.throws(() => renderUnit({ ...system, home }), { code: 'INVALID_ARGUMENT' });
});

test('only a unit that starts with the marker counts as written by Muster', () => {
  assert.ok(isOurUnit(renderUnit(system)));
  assert.ok(!isOurUnit(`[Unit]\n${renderUnit(system)}`));
});

const hasAnalyze = spawnSync('systemd-analyze', ['--version']).error === undefined;
for (const scope of ['system', 'user'] as const) {
  test(`systemd-analyze accepts the unit (${scope})`, {
    skip: hasAnalyze ? false : 'systemd-analyze is not installed',
  }, async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'muster-unit-'));
    t.after(() => rm(directory, { recursive: true }));
    const path = join(directory, unitName);
    const text = renderUnit({ ...system, scope, command: [process.execPath, '/x.js'] });
    await writeFile(path, text);
    const args = ['verify', `--${scope}`, '--man=no', '--recursive-errors=no', path];
    const env = { ...process.env, XDG_RUNTIME_DIR: directory };
    const { status, stderr } = spawnSync('systemd-analyze', args, { encoding: 'utf8', env });
    assert.deepEqual([status, stderr], [0, '']);
  });
}

test('an executable that non-root users can replace is detected', {
  skip: process.getuid?.() === 0 ? false : 'creating root-owned files requires root',
}, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'muster-service-'));
  t.after(() => rm(root, { recursive: true }));
  const directory = join(root, 'clone');
  const program = join(directory, 'muster');
  await mkdir(directory);
  await writeFile(program, '');
  assert.equal(await isReplaceableByNonRoot(program), false);
  await chown(directory, 65534, 65534);
  assert.equal(await isReplaceableByNonRoot(program), true);
  await chown(directory, 0, 0);
  await chmod(program, 0o666);
  assert.equal(await isReplaceableByNonRoot(program), true);
});
