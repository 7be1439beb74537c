import { stat } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { type Cli, commandName } from '../../cli/cli.ts';
import { viewOf } from '../../cli/render/column.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { subprocessArguments } from '../../lib/executable.ts';
import {
  createSystemctl,
  examineUnit,
  hasUnit,
  installUnit,
  isOpenToOthers,
  renderUnit,
  type ServicePlace,
  type ServiceScope,
  uninstallUnit,
  unitDirectory,
  unitName,
} from './systemd.ts';

type Arguments = readonly string[];
interface ScopeOptions {
  readonly system?: boolean;
  readonly user?: boolean;
}

/** Variables of the command line, which are no settings of a node. */
const clientVariables = ['MUSTER_HOME', 'MUSTER_SERVER', 'MUSTER_API_KEY', 'MUSTER_CA_FILE'];

/** Makes systemd run the node here, now and after every start of the machine. */
export async function installService(
  cli: Cli,
  _: Arguments,
  options: ScopeOptions & { readonly print?: boolean },
): Promise<void> {
  const scope = scopeOf(options);
  const text = unitText(cli, scope);
  if (options.print) return cli.out.write(text);
  requireRight(scope);
  await requireNoOtherNode(cli, scope);
  const place = placeOf(cli, scope);
  const result = await installUnit(place, text);
  const what = {
    installed: 'installed',
    replaced: 'replaced; the node restarts',
    unchanged: 'as it was',
  };
  await cli.note(`${join(place.directory, unitName)}: ${what[result]}`);
  await tellNext(cli, scope);
}

export async function uninstallService(
  cli: Cli,
  _: Arguments,
  options: ScopeOptions,
): Promise<void> {
  const scope = scopeOf(options);
  requireRight(scope);
  const wasThere = await uninstallUnit(placeOf(cli, scope));
  await cli.note(
    wasThere
      ? `the service is gone; ${cli.home} stays, and running tasks go on, taken up again by: ${commandName()} up`
      : 'there is no service to remove',
  );
}

/** One thing that `muster uninstall` takes away: what people read, and how it is done. */
export interface Removal {
  readonly what: string;
  remove(): Promise<unknown>;
}

/** The unit for the node here, if there is one. Rejects with CONFLICT when there is another. */
export async function ownService(cli: Cli): Promise<readonly Removal[]> {
  const scope = scopeOf({});
  const place = placeOf(cli, scope);
  if (!(await hasUnit(place, unitText(cli, scope)))) return [];
  return [{ what: join(place.directory, unitName), remove: () => uninstallUnit(place) }];
}

/** Where the node here runs as a service. Resolves with whether it does. */
export async function restartService(cli: Cli): Promise<boolean> {
  const place = placeOf(cli, scopeOf({}));
  const { state } = await examineUnit(place);
  if (state?.activeState !== 'active') return false;
  await place.systemctl.restart();
  return true;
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

/** Exit code 1 when the node does not run as a service. */
export async function showService(cli: Cli, _: Arguments, options: ScopeOptions): Promise<number> {
  const scope = scopeOf(options);
  const { path, state } = await examineUnit(placeOf(cli, scope));
  await cli.showOne(serviceView, {
    unit: path,
    scope,
    state: state ? `${state.activeState} (${state.subState})` : 'not installed',
    at_boot: state?.unitFileState ?? 'no',
    pid: state && state.mainPid > 0 ? state.mainPid : null,
    restarts: state?.restarts ?? 0,
    home: cli.home,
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

function placeOf(cli: Cli, scope: ServiceScope): ServicePlace {
  return { directory: unitDirectory(scope, cli.env), systemctl: createSystemctl(scope) };
}

/** The daemon itself, not the launcher: a service installs nothing and shows nobody a sign-in link. */
const daemonCommand = (): readonly [string, ...string[]] => [
  process.execPath,
  ...subprocessArguments('__daemon', import.meta.url),
];

function unitText(cli: Cli, scope: ServiceScope): string {
  return renderUnit({ scope, home: cli.home, command: daemonCommand() });
}

function requireRight(scope: ServiceScope): void {
  if (scope === 'user' || isRoot()) return;
  throw new MusterError('PERMISSION_DENIED', 'a service of the system is made by root', {
    suggestion: 'use sudo, or --user for a service of your own',
  });
}

/** A node that somebody has started by hand holds the folder: the service could only fail. */
async function requireNoOtherNode(cli: Cli, scope: ServiceScope): Promise<void> {
  const { state } = await examineUnit(placeOf(cli, scope));
  if (state?.activeState === 'active') return;
  const isUp = await succeeds((await cli.localClient()).request('GET /status'));
  if (!isUp) return;
  throw new MusterError('CONFLICT', 'the node runs already, and not as a service', {
    details: cli.home,
    suggestion: `stop it first, its tasks keep running: ${commandName()} down`,
  });
}

async function tellNext(cli: Cli, scope: ServiceScope): Promise<void> {
  const ofUser = scope === 'user' ? '--user ' : '';
  const lines = [`its log: journalctl ${ofUser}-u muster -f; how it does: ${commandName()} status`];
  const ignored = Object.keys(cli.env).filter(
    (name) => name.startsWith('MUSTER_') && !clientVariables.includes(name),
  );
  if (ignored.length > 0) {
    lines.push(
      `not part of the service (use ${join(cli.home, 'muster.toml')}): ${ignored.join(', ')}`,
    );
  }
  for (const file of scope === 'system' ? daemonCommand().filter(isAbsolute) : []) {
    if (!(await isOpenToOthers(file))) continue;
    lines.push(`not only root can change ${file}, which root runs now: better have it below /opt`);
  }
  const user = userInfo().username;
  if (scope === 'user' && !(await succeeds(stat(join('/var/lib/systemd/linger', user))))) {
    lines.push(
      `so that it also runs while you are not signed in: sudo loginctl enable-linger ${user}`,
    );
  }
  await cli.note(lines.join('\n'));
}
