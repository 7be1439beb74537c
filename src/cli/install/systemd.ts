/** Renders, installs and removes the node's systemd unit, and wraps systemctl. */

import { mkdir, readdir, readFile, realpath, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { stopAllMsMax } from '../../core/worker/model/stop-order.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { longRunningEnvironment } from '../../lib/subprocess.ts';
import {
  describeFailure,
  runProgram,
  systemPath,
  userEnvironment,
} from '../../lib/system/programs.ts';

/** A unit directory and the systemd instance that manages it. */
export interface UnitLocation {
  /** Absolute path of the unit directory. */
  readonly directory: string;
  readonly systemctl: Systemctl;
}

type InstallResult = 'installed' | 'replaced' | 'unchanged';

/** Returns the directory for units installed by the administrator or by a user. */
export function unitDirectory(
  scope: ServiceScope,
  env: Readonly<Record<string, string | undefined>>,
): string {
  if (scope === 'system') return '/etc/systemd/system';
  // The XDG specification requires relative paths to be ignored.
  if (env['XDG_CONFIG_HOME']?.startsWith('/')) return join(env['XDG_CONFIG_HOME'], 'systemd/user');
  if (env['HOME']) return join(env['HOME'], '.config/systemd/user');
  throw new MusterError('INVALID_CONFIG', 'cannot determine the directory for user units', {
    details: 'neither XDG_CONFIG_HOME nor HOME is set',
  });
}

/**
 * Writes, enables and starts the unit. If it is unchanged, only ensures that it is running;
 * otherwise replaces it and restarts the node.
 *
 * @throws CONFLICT if the existing unit was not written by Muster or uses another MUSTER_HOME.
 */
export async function installUnit(place: UnitLocation, text: string): Promise<InstallResult> {
  const path = join(place.directory, unitName);
  const before = await readUnit(path);
  if (before !== undefined) assertOwnUnit(path, before, text);
  // Fail before writing anything if systemd is unavailable.
  await place.systemctl.state();
  if (before !== text) await writeUnit(path, text);
  await place.systemctl.reload();
  await place.systemctl.enableAndStart();
  if (before === undefined) return 'installed';
  if (before === text) return 'unchanged';
  await place.systemctl.restart();
  return 'replaced';
}

async function writeUnit(path: string, text: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  const temporary = `${path}.${process.pid}.new`;
  await writeFile(temporary, text, { mode: 0o644 });
  await rename(temporary, path);
}

/** Replaces the unit with that of another version, if both run the same command in the same directory. */
export async function refreshUnit(
  { directory, systemctl }: UnitLocation,
  text: string,
): Promise<void> {
  const path = join(directory, unitName);
  const before = await readUnit(path);
  const identity = (unit: string) => `${homeLine(unit)}${/^ExecStart=.*/m.exec(unit)?.[0]}`;
  if (before === undefined || before === text || identity(before) !== identity(text)) return;
  await writeUnit(path, text);
  await systemctl.reload();
}

/**
 * Returns whether the unit is installed.
 *
 * @throws CONFLICT in the same cases as `installUnit`.
 */
export async function hasUnit({ directory }: UnitLocation, text: string): Promise<boolean> {
  const path = join(directory, unitName);
  const existing = await readUnit(path);
  if (existing !== undefined) assertOwnUnit(path, existing, text);
  return existing !== undefined;
}

function assertOwnUnit(path: string, before: string, text: string): void {
  if (!isOurUnit(before)) throw foreignUnitError(path);
  if (homeLine(before) === homeLine(text)) return;
  throw new MusterError('CONFLICT', 'the service is installed for a different MUSTER_HOME', {
    details: `${path}: ${homeLine(before)}`,
    suggestion:
      'set MUSTER_HOME to that directory, or remove the service first: muster daemon uninstall',
  });
}

function homeLine(text: string): string {
  return /^Environment="MUSTER_HOME=.*$/m.exec(text)?.[0] ?? '';
}

/**
 * Stops the node and removes the unit. Tasks keep running. If systemd is not running, as in a
 * container or a chroot, only the files are removed.
 *
 * @returns False if the unit was not installed.
 * @throws CONFLICT if the unit was not written by Muster.
 */
export async function uninstallUnit({ directory, systemctl }: UnitLocation): Promise<boolean> {
  const path = join(directory, unitName);
  const text = await readUnit(path);
  if (text === undefined) return false;
  if (!isOurUnit(text)) throw foreignUnitError(path);
  if (await systemctl.isRunning()) {
    await systemctl.disableAndStop();
    await rm(path, { force: true });
    await systemctl.reload();
  } else {
    // Delete the links that `systemctl enable` creates.
    for (const name of await readdir(directory))
      if (name.endsWith('.wants')) await rm(join(directory, name, unitName), { force: true });
    await rm(path, { force: true });
  }
  return true;
}

/** Returns the unit's path and state. `state` is undefined if Muster's unit is not installed. */
export async function inspectUnit({
  directory,
  systemctl,
}: UnitLocation): Promise<{ path: string; state: UnitState | undefined }> {
  const path = join(directory, unitName);
  const text = await readUnit(path);
  if (text === undefined || !isOurUnit(text)) return { path, state: undefined };
  return { path, state: await systemctl.state() };
}

/** Whether a non-root user can replace this file, which a system service would run as root. */
export async function isReplaceableByNonRoot(file: string): Promise<boolean> {
  for (let path = await realpath(file); ; path = dirname(path)) {
    const { uid, mode } = await stat(path);
    // In a sticky directory, users cannot replace files that they do not own.
    if (uid !== 0 || ((mode & 0o022) !== 0 && (mode & 0o1000) === 0)) return true;
    if (path === dirname(path)) return false;
  }
}

async function readUnit(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  }
}

function foreignUnitError(path: string): MusterError {
  return new MusterError('CONFLICT', 'a unit with this name exists but was not written by Muster', {
    details: path,
    suggestion: 'remove or rename that unit if you no longer need it',
  });
}

/** The unit's state as systemd reports it: `active`, `enabled`, … */
interface UnitState {
  readonly activeState: string;
  readonly subState: string;
  readonly unitFileState: string;
  /** 0 if there is no main process. */
  readonly mainPid: number;
  readonly restarts: number;
}

/** The systemctl(1) operations that Muster uses. */
interface Systemctl {
  /** Whether systemd is running. If it is not, the other operations reject with UNAVAILABLE. */
  isRunning(): Promise<boolean>;
  reload(): Promise<void>;
  /** Starts the unit now and at every boot. */
  enableAndStart(): Promise<void>;
  restart(): Promise<void>;
  /** Disables and stops the unit. Tasks keep running. */
  disableAndStop(): Promise<void>;
  state(): Promise<UnitState>;
}

/** The unit's limit for a start or a stop. */
const unitTimeoutMs = stopAllMsMax + 60_000;
const timeoutMs = 2 * unitTimeoutMs;
/** sd_booted(3): this directory exists if and only if the system was booted with systemd. */
const bootedDirectory = '/run/systemd/system';

/**
 * Creates a systemctl wrapper.
 * @param program Name or path of the systemctl executable.
 */
export function createSystemctl(
  scope: ServiceScope,
  program = 'systemctl',
  bootedMark = bootedDirectory,
): Systemctl {
  const call = async (...args: readonly string[]): Promise<string> => {
    await requireSystemd(bootedMark);
    return run(program, [`--${scope}`, '--no-pager', ...args], scope);
  };
  return {
    isRunning: () => succeeds(stat(bootedMark)),
    reload: async () => void (await call('daemon-reload')),
    enableAndStart: async () => void (await call('enable', '--now', unitName)),
    restart: async () => void (await call('restart', unitName)),
    disableAndStop: async () => void (await call('disable', '--now', unitName)),
    state: async () =>
      parseState(await call('show', unitName, `--property=${stateProperties.join(',')}`)),
  };
}

async function requireSystemd(bootedMark: string): Promise<void> {
  if (await stat(bootedMark).catch(() => undefined)) return;
  throw new MusterError('UNAVAILABLE', 'systemd is not running on this machine', {
    details: `${bootedMark} does not exist`,
    suggestion:
      'have your init system run `muster up`; `muster daemon install --print` shows an example unit',
  });
}

async function run(program: string, args: readonly string[], scope: ServiceScope): Promise<string> {
  try {
    return await runProgram(program, args, { env: userEnvironment(), timeoutMs });
  } catch (error) {
    throw new MusterError('UNAVAILABLE', `systemctl ${args.slice(2).join(' ')} failed`, {
      details: describeFailure(error),
      suggestion:
        scope === 'user'
          ? 'this requires a login session (not sudo or su); see: journalctl --user -u muster'
          : 'see: journalctl -u muster',
      cause: error,
    });
  }
}

const stateProperties = ['ActiveState', 'SubState', 'UnitFileState', 'MainPID', 'NRestarts'];

/** Parses `Name=value` lines. Missing properties default to an empty string or 0. */
function parseState(text: string): UnitState {
  const values = new Map(
    text.split('\n').map((line) => {
      const [name = '', ...value] = line.split('=');
      return [name, value.join('=').trim()];
    }),
  );
  const property = (name: string): string => values.get(name) ?? '';
  return {
    activeState: property('ActiveState'),
    subState: property('SubState'),
    unitFileState: property('UnitFileState'),
    mainPid: Number(property('MainPID')) || 0,
    restarts: Number(property('NRestarts')) || 0,
  };
}

/** Whether the system's or a user's systemd instance runs the node. */
export type ServiceScope = 'system' | 'user';

/** The machine-specific values in the unit. All paths are absolute. */
export interface UnitOptions {
  readonly scope: ServiceScope;
  readonly home: string;
  /** The command that runs Muster, without a subcommand. */
  readonly command: readonly [string, ...string[]];
}

export const unitName = 'muster.service';

/** First line that marks a unit as written by Muster, which may then replace or remove it. */
const mark = '# Written by `muster daemon install`, which also replaces it.';

/** Root capabilities that neither the node nor GPU drivers need. */
const droppedCapabilities =
  'CAP_SYS_BOOT CAP_SYS_TIME CAP_SYSLOG CAP_AUDIT_CONTROL CAP_AUDIT_READ CAP_MAC_ADMIN CAP_MAC_OVERRIDE';

/** Units stop in the reverse of their start order, so these are still available while workloads stop. */
const neededByWorkloads =
  'network-online.target remote-fs.target dbus.service firewalld.service ufw.service docker.service containerd.service';

/** systemd's default PATH, plus the directory of nvidia-smi on WSL. */
const servicePath = `${systemPath}:/usr/lib/wsl/lib`;

/**
 * Renders the unit. Requires systemd 240.
 *
 * Attempts outlive the daemon in their own scope (workload-scope.ts), but inherit its settings, so
 * hardening options that would affect them are omitted: a private /tmp is removed when the unit
 * stops, locked mounts under /proc break sandboxes, device restrictions hide GPUs, and system call
 * filters are inherited. Under `NoNewPrivileges`, some kernels reset the effective uid of slirp4netns. The
 * daemon and the attempts set that flag themselves.
 *
 * @throws INVALID_ARGUMENT if a path cannot be represented in a unit.
 */
export function renderUnit({ scope, home, command }: UnitOptions): string {
  const isSystem = scope === 'system';
  const [program, ...args] = command;
  // `$` expands variables only in arguments, so it is escaped only there.
  const words = (...all: string[]) =>
    all.map((arg) => quote(arg).replaceAll('$', '$$$$')).join(' ');
  const atShutdown = `[ "$(systemctl --${scope} is-system-running)" != stopping ] || exec "$@"`;
  const variables = {
    MUSTER_HOME: home,
    ...(isSystem ? { PATH: servicePath } : {}),
    ...longRunningEnvironment,
  };
  const lines = [
    mark,
    '# Override with `systemctl edit`. Configure the node in MUSTER_HOME/muster.toml and proxy.env.',
    '[Unit]',
    'Description=Muster node',
    ...(isSystem ? ['Wants=network-online.target', `After=${neededByWorkloads}`] : []),
    ...(isSystem ? [`RequiresMountsFor=${quote(home)}`] : []),
    '# Retry indefinitely: the network address may become available later.',
    'StartLimitIntervalSec=0',
    '',
    '[Service]',
    'Type=notify',
    ...Object.entries(variables).map(([name, value]) => `Environment=${quote(`${name}=${value}`)}`),
    `ExecStart=${quote(program)} ${words(...args, '__daemon')}`,
    '# Stop the workloads too, but only if systemd itself is shutting down.',
    `ExecStop=-/bin/sh -c ${words(atShutdown, 'sh', ...command, 'down', '--stop-tasks')}`,
    'Restart=on-failure',
    'RestartSec=5',
    '# Do not restart after a usage or configuration error.',
    'RestartPreventExitStatus=2 3',
    `TimeoutSec=${unitTimeoutMs / 1000}`,
    '# Running tasks outlive the daemon, which reattaches to them.',
    'KillMode=process',
    'Delegate=yes',
    '# The slice also contains the workloads, in muster-workloads.scope.',
    `Slice=${isSystem ? 'system' : 'app'}-muster.slice`,
    '# Do not stop the node when a task is OOM-killed.',
    'OOMPolicy=continue',
    'TasksMax=infinity',
    ...(isSystem ? [`CapabilityBoundingSet=~${droppedCapabilities}`] : []),
    '',
    '[Install]',
    `WantedBy=${isSystem ? 'multi-user.target' : 'default.target'}`,
  ];
  return `${lines.join('\n')}\n`;
}

/** Whether `muster daemon install` wrote this unit. */
export function isOurUnit(text: string): boolean {
  return text.startsWith(`${mark}\n`);
}

/**
 * Quotes and escapes one word as in systemd.syntax(7). `%` is escaped because it starts a
 * specifier.
 */
function quote(property: string): string {
  // oxlint-disable-next-line eslint/no-control-regex -- the pattern detects control characters
  if (/[\u0000-\u001f\u007f]/.test(property)) {
    throw new MusterError('INVALID_ARGUMENT', 'this path cannot be used in a systemd unit', {
      details: JSON.stringify(property),
      suggestion: 'use a directory without control characters in its name',
    });
  }
  return `"${property.replaceAll(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`;
}
