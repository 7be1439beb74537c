import { execFile } from 'node:child_process';
import { mkdir, readFile, realpath, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { MusterError } from '../../lib/errors.ts';
import { longRunningEnvironment } from '../../lib/executable.ts';

/** Where a unit stands, and who looks after it. */
export interface ServicePlace {
  /** Folder of units, absolute. */
  readonly directory: string;
  readonly systemctl: Systemctl;
}

type InstallResult = 'installed' | 'replaced' | 'unchanged';

/** systemd's folder for units that an administrator, or a user, adds. */
export function unitDirectory(
  scope: ServiceScope,
  env: Readonly<Record<string, string | undefined>>,
): string {
  if (scope === 'system') return '/etc/systemd/system';
  // The XDG specification: a relative path is invalid and ignored.
  if (env['XDG_CONFIG_HOME']?.startsWith('/')) return join(env['XDG_CONFIG_HOME'], 'systemd/user');
  if (env['HOME']) return join(env['HOME'], '.config/systemd/user');
  throw new MusterError('INVALID_CONFIG', 'there is no place for a unit of this user', {
    details: 'neither XDG_CONFIG_HOME nor HOME is set',
  });
}

/**
 * Puts the unit in place, enables and starts it. The same unit again only makes sure that it runs;
 * another one replaces it and restarts the node.
 *
 * @throws CONFLICT when there is a unit of this name that is not ours, or one for another MUSTER_HOME.
 */
export async function installUnit(place: ServicePlace, text: string): Promise<InstallResult> {
  const path = join(place.directory, unitName);
  const before = await readUnit(path);
  if (before !== undefined) refuseForeign(path, before, text);
  // Before anything is written: where there is no systemd, nothing shall stay behind.
  await place.systemctl.state();
  if (before !== text) {
    await mkdir(place.directory, { recursive: true });
    const fresh = `${path}.${process.pid}.new`;
    await writeFile(fresh, text, { mode: 0o644 });
    await rename(fresh, path);
  }
  await place.systemctl.reload();
  await place.systemctl.enableAndStart();
  if (before === undefined) return 'installed';
  if (before === text) return 'unchanged';
  await place.systemctl.restart();
  return 'replaced';
}

/**
 * Is the unit there?
 *
 * @throws CONFLICT as `installUnit`
 */
export async function hasUnit({ directory }: ServicePlace, text: string): Promise<boolean> {
  const path = join(directory, unitName);
  const there = await readUnit(path);
  if (there !== undefined) refuseForeign(path, there, text);
  return there !== undefined;
}

function refuseForeign(path: string, before: string, text: string): void {
  if (!isOurUnit(before)) throw foreign(path);
  if (homeLine(before) === homeLine(text)) return;
  throw new MusterError('CONFLICT', 'there is a service for another MUSTER_HOME', {
    details: `${path}: ${homeLine(before)}`,
    suggestion: 'set MUSTER_HOME to that, or remove it first: muster daemon uninstall',
  });
}

function homeLine(text: string): string {
  return /^Environment="MUSTER_HOME=.*$/m.exec(text)?.[0] ?? '';
}

/**
 * Stops the node, its tasks go on, and removes the unit.
 *
 * @returns false when there was none
 * @throws CONFLICT when the unit of this name is not ours.
 */
export async function uninstallUnit({ directory, systemctl }: ServicePlace): Promise<boolean> {
  const path = join(directory, unitName);
  const text = await readUnit(path);
  if (text === undefined) return false;
  if (!isOurUnit(text)) throw foreign(path);
  await systemctl.disableAndStop();
  await rm(path, { force: true });
  await systemctl.reload();
  return true;
}

/** What is there; `state` is undefined when no unit of ours is. */
export async function examineUnit({
  directory,
  systemctl,
}: ServicePlace): Promise<{ path: string; state: UnitState | undefined }> {
  const path = join(directory, unitName);
  const text = await readUnit(path);
  if (text === undefined || !isOurUnit(text)) return { path, state: undefined };
  return { path, state: await systemctl.state() };
}

/**
 * Can others than root put something else in the place of this file? A service of the system would run it
 * as root.
 */
export async function isOpenToOthers(file: string): Promise<boolean> {
  for (let path = await realpath(file); ; path = dirname(path)) {
    const { uid, mode } = await stat(path);
    // In a folder with the sticky bit nobody replaces what belongs to others.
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

function foreign(path: string): MusterError {
  return new MusterError('CONFLICT', 'there is a unit of this name that Muster has not written', {
    details: path,
    suggestion: 'remove or rename it, if you no longer need it',
  });
}

/** What systemd says of the unit, in its own words: `active`, `enabled`, … */
interface UnitState {
  readonly activeState: string;
  readonly subState: string;
  readonly unitFileState: string;
  /** 0: none. */
  readonly mainPid: number;
  readonly restarts: number;
}

/** The calls of systemctl(1) that a service needs. All reject with UNAVAILABLE without systemd. */
interface Systemctl {
  reload(): Promise<void>;
  /** Now, and at every start of the machine. */
  enableAndStart(): Promise<void>;
  restart(): Promise<void>;
  /** Stops it too; its tasks go on. */
  disableAndStop(): Promise<void>;
  state(): Promise<UnitState>;
}

const timeoutMs = 90_000;
/** sd_booted(3): this folder is there exactly when systemd is process 1. */
const bootedDirectory = '/run/systemd/system';

/** @param program systemctl, by its name or path */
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
    reload: async () => void (await call('daemon-reload')),
    enableAndStart: async () => void (await call('enable', '--now', unitName)),
    restart: async () => void (await call('restart', unitName)),
    disableAndStop: async () => void (await call('disable', '--now', unitName)),
    state: async () => parseState(await call('show', unitName, `--property=${shown.join(',')}`)),
  };
}

async function requireSystemd(bootedMark: string): Promise<void> {
  if (await stat(bootedMark).catch(() => undefined)) return;
  throw new MusterError('UNAVAILABLE', 'there is no systemd on this machine', {
    details: `${bootedMark} is not there`,
    suggestion:
      'let what starts programs here run `muster up`; `muster daemon install --print` shows what a unit would say',
  });
}

async function run(program: string, args: readonly string[], scope: ServiceScope): Promise<string> {
  try {
    const { stdout } = await promisify(execFile)(program, [...args], { timeout: timeoutMs });
    return stdout;
  } catch (error) {
    const said = error instanceof Error && 'stderr' in error ? String(error.stderr).trim() : '';
    const reason = said || (error instanceof Error ? error.message : String(error));
    throw new MusterError('UNAVAILABLE', `systemctl ${args.slice(2).join(' ')} failed`, {
      details: reason.slice(0, 1000),
      suggestion:
        scope === 'user'
          ? 'it needs a session of this user (not sudo or su); see: journalctl --user -u muster'
          : 'see: journalctl -u muster',
      cause: error,
    });
  }
}

const shown = ['ActiveState', 'SubState', 'UnitFileState', 'MainPID', 'NRestarts'];

/** Reads lines of `Name=value`. What is missing is empty, or 0. */
function parseState(text: string): UnitState {
  const values = new Map(
    text.split('\n').map((line) => {
      const [name = '', ...value] = line.split('=');
      return [name, value.join('=').trim()];
    }),
  );
  const word = (name: string): string => values.get(name) ?? '';
  return {
    activeState: word('ActiveState'),
    subState: word('SubState'),
    unitFileState: word('UnitFileState'),
    mainPid: Number(word('MainPID')) || 0,
    restarts: Number(word('NRestarts')) || 0,
  };
}

/** Whose systemd runs the node: the machine's, or that of one user. */
export type ServiceScope = 'system' | 'user';

/** What a unit says of this machine. All paths are absolute. */
export interface UnitFacts {
  readonly scope: ServiceScope;
  readonly home: string;
  /** What runs the daemon. */
  readonly command: readonly [string, ...string[]];
}

export const unitName = 'muster.service';

/** The first line of a unit that Muster has written, and may replace or remove. */
const mark = '# Written by `muster daemon install`, which also replaces it.';
/** The first line of units that were written before the command was renamed. */
const legacyMark = mark.replace('daemon', 'service');

/** Capabilities of root that neither the node nor a driver of GPUs has a use for. */
const droppedCapabilities =
  'CAP_SYS_BOOT CAP_SYS_TIME CAP_SYSLOG CAP_AUDIT_CONTROL CAP_AUDIT_READ CAP_MAC_ADMIN CAP_MAC_OVERRIDE';

/** As systemd's own, and where the Windows Subsystem for Linux has nvidia-smi. */
const systemPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/wsl/lib';

/**
 * The text of the unit (systemd 240 or later; older than 254 ignores `DelegateSubgroup`, with a warning).
 *
 * Attempts and their supervisors stay in the unit's control group and outlive its main process. What
 * would change their view of the machine is left out: a private /tmp ends with the unit, locked mounts
 * below /proc make sandboxes impossible, closed devices hide GPUs, filters of system calls are inherited.
 *
 * @throws INVALID_ARGUMENT when a path cannot stand in a unit.
 */
export function renderUnit({ scope, home, command }: UnitFacts): string {
  const isSystem = scope === 'system';
  const [program, ...args] = command;
  const variables = {
    MUSTER_HOME: home,
    ...(isSystem ? { PATH: systemPath } : {}),
    ...longRunningEnvironment,
  };
  const lines = [
    mark,
    '# Your own changes: `systemctl edit`; settings of the node: muster.toml in MUSTER_HOME.',
    '[Unit]',
    'Description=Muster node',
    ...(isSystem ? ['Wants=network-online.target', 'After=network-online.target'] : []),
    ...(isSystem ? [`RequiresMountsFor=${quote(home)}`] : []),
    '# Never give up: an address may come later than the node.',
    'StartLimitIntervalSec=0',
    '',
    '[Service]',
    'Type=exec',
    ...Object.entries(variables).map(([name, value]) => `Environment=${quote(`${name}=${value}`)}`),
    // `$` is a variable in arguments, and only there.
    `ExecStart=${[quote(program), ...args.map((arg) => quote(arg).replaceAll('$', '$$$$'))].join(' ')}`,
    'Restart=on-failure',
    'RestartSec=5',
    '# A wrong argument or setting stays wrong.',
    'RestartPreventExitStatus=2 3',
    'TimeoutStopSec=60',
    '# Running tasks outlive the daemon, which takes them up again.',
    'KillMode=process',
    'Delegate=yes',
    'DelegateSubgroup=muster-daemon',
    '# A task that exceeds its memory is no failure of the node.',
    'OOMPolicy=continue',
    'TasksMax=infinity',
    ...(isSystem ? ['NoNewPrivileges=yes', `CapabilityBoundingSet=~${droppedCapabilities}`] : []),
    '',
    '[Install]',
    `WantedBy=${isSystem ? 'multi-user.target' : 'default.target'}`,
  ];
  return `${lines.join('\n')}\n`;
}

/** Was this text written by `muster daemon install`? */
export function isOurUnit(text: string): boolean {
  return [mark, legacyMark].some((line) => text.startsWith(`${line}\n`));
}

/** One word of a unit: in quotes, with its escapes (systemd.syntax(7)); `%` is a specifier everywhere. */
function quote(word: string): string {
  // oxlint-disable-next-line eslint/no-control-regex -- they are what is looked for
  if (/[\u0000-\u001f\u007f]/.test(word)) {
    throw new MusterError('INVALID_ARGUMENT', 'this path cannot stand in a systemd unit', {
      details: JSON.stringify(word),
      suggestion: 'use a folder without control characters in its name',
    });
  }
  return `"${word.replaceAll(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`;
}
