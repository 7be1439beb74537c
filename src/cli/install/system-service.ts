/** Handlers for `muster daemon`, which runs the node as a systemd service. */

import { readlink, stat } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { musterHome } from '../../lib/data-directory.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { runProgram } from '../../lib/system/programs.ts';
import { type Cli, commandName } from '../cli.ts';
import { viewOf } from '../render/column.ts';
import { proxyChanges } from './setup-proxy.ts';
import {
  createSystemctl,
  hasUnit,
  inspectUnit,
  installUnit,
  isReplaceableByNonRoot,
  refreshUnit,
  renderUnit,
  type ServiceScope,
  type UnitLocation,
  uninstallUnit,
  unitDirectory,
  unitName,
} from './systemd.ts';

/** The command that runs Muster, without a subcommand. */
export type ProgramCommand = readonly [string, ...string[]];

type Arguments = readonly string[];
interface ScopeOptions {
  readonly system?: boolean;
  readonly user?: boolean;
}

/** Environment variables that configure the CLI rather than the node. */
const clientVariables = ['MUSTER_HOME', 'MUSTER_SERVER', 'MUSTER_API_KEY', 'MUSTER_CA_FILE'];

/** Installs and starts the systemd unit, and enables it at boot. */
export async function installService(
  cli: Cli,
  _: Arguments,
  options: ScopeOptions & { readonly print?: boolean; readonly command?: ProgramCommand },
): Promise<void> {
  const scope = scopeOf(options);
  const { command = runningCommand() } = options;
  const text = unitText(cli, scope, command);
  if (options.print) return cli.out.write(text);
  await (await cli.daemonCode.config()).assertDataFormat(cli.home);
  requirePrivilege(scope);
  await requireNoOtherNode(cli, scope);
  const place = unitLocation(cli, scope);
  const [proxy] = await proxyChanges(cli);
  if (proxy) await cli.note(`→ ${proxy.description}`);
  await proxy?.apply();
  const result = await installUnit(place, text);
  if (proxy && result === 'unchanged') await restartService(cli);
  const what = {
    installed: 'installed',
    replaced: 'updated; the node has restarted',
    unchanged: 'unchanged',
  };
  await cli.note(`${join(place.directory, unitName)}: ${what[result]}`);
  await printNextSteps(cli, scope, command);
}

export async function uninstallService(
  cli: Cli,
  _: Arguments,
  options: ScopeOptions,
): Promise<void> {
  const scope = scopeOf(options);
  requirePrivilege(scope);
  const existed = await uninstallUnit(unitLocation(cli, scope));
  await cli.note(
    existed
      ? `removed the service; ${cli.home} is kept and tasks keep running; reattach with: ${commandName()} up`
      : 'the service is not installed',
  );
}

/** One step of `muster uninstall`: its description and the function that performs it. */
export interface Removal {
  readonly description: string;
  remove(): Promise<unknown>;
}

/**
 * Returns the removal step for the node's unit, if any. Rejects with CONFLICT if the unit was not
 * written by Muster or uses another MUSTER_HOME.
 */
export async function serviceRemovals(cli: Cli): Promise<readonly Removal[]> {
  const scope = scopeOf({});
  const place = unitLocation(cli, scope);
  if (!(await hasUnit(place, unitText(cli, scope)))) return [];
  return [{ description: join(place.directory, unitName), remove: () => uninstallUnit(place) }];
}

/** Updates the node's unit, if it has one, to that of a newly installed executable. */
export async function refreshService(cli: Cli, executable: string): Promise<void> {
  if ((await serviceState(cli)) === undefined) return;
  const text = await runProgram(executable, ['daemon', 'install', '--print'], { env: cli.env });
  await refreshUnit(unitLocation(cli, scopeOf({})), text);
}

/** Returns a state such as `active`, or undefined without the unit or without systemd. */
export async function serviceState(cli: Cli): Promise<string | undefined> {
  const place = unitLocation(cli, scopeOf({}));
  if (!(await place.systemctl.isRunning())) return undefined;
  return (await inspectUnit(place)).state?.activeState;
}

/** Returns the systemd instance that has a unit for this data directory, if there is one. */
export async function serviceManager(cli: Cli): Promise<UnitLocation['systemctl'] | undefined> {
  const systemctl = createSystemctl(scopeOf({}));
  if (!(await systemctl.isRunning())) return undefined;
  // This rejects a unit that belongs to another program or data directory.
  const units = await serviceRemovals(cli).catch(() => []);
  return units.length > 0 ? systemctl : undefined;
}

/** Restarts the node's systemd service if it is active. Resolves with whether it was. */
export async function restartService(cli: Cli): Promise<boolean> {
  if ((await serviceState(cli)) !== 'active') return false;
  await createSystemctl(scopeOf({})).restart();
  return true;
}

/** Whether the executable of the running system service has been replaced since its start. */
export async function isServiceOutdated(): Promise<boolean> {
  const { mainPid } = await createSystemctl('system').state();
  return (await readlink(`/proc/${mainPid}/exe`).catch(() => '')).endsWith(' (deleted)');
}

interface ServiceView {
  readonly unit: string;
  readonly scope: ServiceScope;
  readonly state: string;
  readonly at_boot: string;
  readonly pid: number | null;
  readonly restarts: number;
  readonly home: string;
}

const serviceView = viewOf<ServiceView>('state', {
  unit: {},
  scope: {},
  state: {},
  at_boot: { title: 'at boot' },
  pid: {},
  restarts: {},
  home: {},
});

/** Prints the service's status. Returns 1 if it is not active. */
export async function showService(cli: Cli, _: Arguments, options: ScopeOptions): Promise<number> {
  const has = (one: ServiceScope) => succeeds(stat(join(unitDirectory(one, cli.env), unitName)));
  const preferred = scopeOf(options);
  const hasOnlySystem = !options.user && !(await has(preferred)) && (await has('system'));
  const scope = hasOnlySystem ? 'system' : preferred;
  const { path, state } = await inspectUnit(unitLocation(cli, scope));
  await cli.showOne(serviceView, {
    unit: path,
    scope,
    state: state ? `${state.activeState} (${state.subState})` : 'not installed',
    at_boot: state?.unitFileState ?? 'no',
    pid: state && state.mainPid > 0 ? state.mainPid : null,
    restarts: state?.restarts ?? 0,
    home: hasOnlySystem ? musterHome(cli.env, 0) : cli.home,
  });
  return state?.activeState === 'active' ? 0 : 1;
}

function isRoot(): boolean {
  return process.getuid?.() === 0;
}

function scopeOf({ system, user }: ScopeOptions): ServiceScope {
  if (system) return 'system';
  return user || !isRoot() ? 'user' : 'system';
}

function unitLocation(cli: Cli, scope: ServiceScope): UnitLocation {
  return { directory: unitDirectory(scope, cli.env), systemctl: createSystemctl(scope) };
}

/**
 * The unit's command line. It runs the daemon directly instead of the `muster` launcher, because a
 * service must not install anything or print a sign-in link.
 */
export const runningCommand = (): ProgramCommand => [
  process.execPath,
  ...programArguments(import.meta.url),
];

function unitText(cli: Cli, scope: ServiceScope, command = runningCommand()): string {
  return renderUnit({ scope, home: cli.home, command });
}

function requirePrivilege(scope: ServiceScope): void {
  if (scope === 'user' || isRoot()) return;
  throw new MusterError('PERMISSION_DENIED', 'managing a system service requires root', {
    suggestion: 'use sudo, or pass --user for a user service',
  });
}

/**
 * Rejects if a manually started node holds the data directory, because the service could not start.
 */
async function requireNoOtherNode(cli: Cli, scope: ServiceScope): Promise<void> {
  const { state } = await inspectUnit(unitLocation(cli, scope));
  if (state?.activeState === 'active') return;
  const isUp = await succeeds((await cli.localClient()).request('GET /node/ready'));
  if (!isUp) return;
  throw new MusterError('CONFLICT', 'the node is already running outside systemd', {
    details: cli.home,
    suggestion: `stop the node first (its tasks keep running): ${commandName()} system down`,
  });
}

async function printNextSteps(
  cli: Cli,
  scope: ServiceScope,
  command: ProgramCommand,
): Promise<void> {
  const userFlag = scope === 'user' ? '--user ' : '';
  const lines = [`logs: journalctl ${userFlag}-u muster -f; status: ${commandName()} status`];
  const ignored = Object.keys(cli.env).filter(
    (name) => /^(MUSTER|OTEL_EXPORTER_OTLP)_/.test(name) && !clientVariables.includes(name),
  );
  if (ignored.length > 0) {
    lines.push(
      `the service ignores ${ignored.join(', ')}; put these settings in ${join(cli.home, 'muster.toml')}`,
    );
  }
  for (const file of scope === 'system' ? command.filter(isAbsolute) : []) {
    if (!(await isReplaceableByNonRoot(file))) continue;
    lines.push(
      `warning: ${file} runs as root but other users can replace it; run: sudo ${commandName()} setup`,
    );
  }
  const user = userInfo().username;
  if (scope === 'user' && !(await succeeds(stat(join('/var/lib/systemd/linger', user))))) {
    lines.push(
      `to keep the node running while you are logged out: sudo loginctl enable-linger ${user}`,
    );
  }
  await cli.note(lines.join('\n'));
}
