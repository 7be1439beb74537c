/** Handlers for `muster daemon` on macOS, which uses launchd, and Windows, which uses the Task Scheduler. */

import { existsSync, rmSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { homedir, userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import {
  type BootEntry,
  launchdLabel,
  renderLaunchdJob,
  renderScheduledTask,
  scheduledTaskName,
} from '../../cluster/install/model/boot-entries.ts';
import { membershipPath } from '../../lib/data-directory.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { isWindows } from '../../lib/operating-system.ts';
import { programArguments, subprocessArguments } from '../../lib/subprocess.ts';
import { describeFailure, runProgram, userEnvironment } from '../../lib/system/programs.ts';
import { type Cli, commandName } from '../cli.ts';
import { viewOf } from '../render/column.ts';

type Arguments = readonly string[];
interface Options {
  readonly system?: boolean;
  readonly print?: boolean;
}

/** The operating system's facility for starting programs. */
interface ServiceManager {
  /** The name of the node's entry. */
  readonly name: string;
  readonly definition: string;
  /** Installs the entry and starts the node. */
  install(): Promise<void>;
  uninstall(): Promise<void>;
  isInstalled(): Promise<boolean>;
}

function taskScheduler({ home, env }: Cli, scope: BootEntry['scope']): ServiceManager {
  const user = [env['USERDOMAIN'], userInfo().username].filter(Boolean).join('\\');
  const command = [
    process.execPath,
    ...programArguments(import.meta.url),
    'up',
    '--detach',
  ] as const;
  const definition = renderScheduledTask({ scope, user, home, command, path: '' });
  // Windows would search the working directory first, and this command runs as an administrator.
  const program = join(env['SystemRoot'] ?? 'C:\\Windows', 'System32', 'schtasks.exe');
  const schtasks = (verb: string, ...args: string[]) =>
    run(program, verb, '/tn', scheduledTaskName, ...args);
  return {
    name: `scheduled task ${scheduledTaskName}`,
    definition,
    async install() {
      const expandable = [home, ...command].find((word) => word.includes('%'));
      if (expandable !== undefined) {
        throw new MusterError('INVALID_ARGUMENT', 'a scheduled task cannot use a path with %', {
          details: `Windows would expand it as a variable: ${expandable}`,
          suggestion: 'move Muster and MUSTER_HOME to directories without % in their paths',
        });
      }
      const file = join(home, 'scheduled-task.xml');
      await writeFile(file, `\ufeff${definition}`, 'utf16le');
      await schtasks('/create', '/xml', file, '/f').finally(() => rmSync(file));
      await schtasks('/run');
    },
    uninstall: () => schtasks('/delete', '/f'),
    isInstalled: () => succeeds(schtasks('/query')),
  };
}

function launchd({ home, env }: Cli, scope: BootEntry['scope']): ServiceManager {
  const { username: user, uid } = userInfo();
  if (uid === 0) {
    throw new MusterError('PERMISSION_DENIED', 'a node on macOS must not run as root', {
      suggestion: 'run this command without sudo; with --system, it calls sudo itself',
    });
  }
  const isSystem = scope === 'system';
  const command = [process.execPath, ...subprocessArguments('__daemon', import.meta.url)] as const;
  const definition = renderLaunchdJob({
    scope,
    user,
    home,
    command,
    path: env['PATH'] ?? '/usr/bin:/bin',
  });
  const directory = isSystem ? '/Library/LaunchDaemons' : join(homedir(), 'Library/LaunchAgents');
  const path = join(directory, `${launchdLabel}.plist`);
  const domain = isSystem ? 'system' : `gui/${uid}`;
  const asOwner = (program: string, ...args: string[]) =>
    isSystem ? run('sudo', program, ...args) : run(program, ...args);
  const unload = () => succeeds(asOwner('launchctl', 'bootout', `${domain}/${launchdLabel}`));
  return {
    name: path,
    definition,
    async install() {
      const file = join(home, 'launchd.plist');
      await mkdir(dirname(path), { recursive: true });
      await mkdir(join(home, 'logs'), { recursive: true, mode: 0o700 });
      await writeFile(file, definition);
      await unload();
      await asOwner('install', '-m', '644', file, path).finally(() => rmSync(file));
      await asOwner('launchctl', 'bootstrap', domain, path);
    },
    async uninstall() {
      await unload();
      await asOwner('rm', path);
    },
    isInstalled: async () => existsSync(path),
  };
}

function managerOf(cli: Cli, { system }: Options): ServiceManager {
  return (isWindows ? taskScheduler : launchd)(cli, system ? 'system' : 'user');
}

async function run(program: string, ...args: string[]): Promise<void> {
  await runProgram(program, args, { env: userEnvironment() }).catch((error: unknown) => {
    throw new MusterError('UNAVAILABLE', `${program} ${args[0]} failed`, {
      details: describeFailure(error),
      suggestion: 'run this command in an administrator’s terminal',
    });
  });
}

async function isUp(cli: Cli): Promise<boolean> {
  return await succeeds((await cli.localClient()).request('GET /node/ready'));
}

export async function installService(cli: Cli, _: Arguments, options: Options): Promise<void> {
  const manager = managerOf(cli, options);
  if (options.print) return cli.out.write(manager.definition);
  await (await cli.daemonCode.config()).assertDataFormat(cli.home);
  if (!existsSync(membershipPath(cli.home))) {
    throw new MusterError('CONFLICT', 'this machine has not joined a cluster', {
      suggestion: `first run: ${commandName()} join CODE --detach`,
    });
  }
  if (await isUp(cli)) {
    throw new MusterError('CONFLICT', 'the node is already running', {
      suggestion: `stop the node first (its tasks keep running): ${commandName()} system down`,
    });
  }
  await manager.install();
  const when = options.system ? 'at boot' : 'when you sign in; use --system to start it at boot';
  await cli.note(`${manager.name}: installed; the node starts ${when}`);
  await cli.note(`the node reads its settings from ${join(cli.home, 'muster.toml')}`);
}

export async function uninstallService(cli: Cli, _: Arguments, options: Options): Promise<void> {
  const manager = managerOf(cli, options);
  if (!(await manager.isInstalled())) return await cli.note('the service is not installed');
  await manager.uninstall();
  await succeeds((await cli.localClient()).request('POST /node/shutdown', { kill_tasks: false }));
  await cli.note(`removed ${manager.name}; ${cli.home} is kept and tasks keep running`);
}

const serviceView = viewOf<Readonly<Record<'unit' | 'state' | 'home', string>>>('state', {
  unit: {},
  state: {},
  home: {},
});

/** Prints the service's status. Returns 1 if it is not active. */
export async function showService(cli: Cli, _: Arguments, options: Options): Promise<number> {
  const manager = managerOf(cli, options);
  const activity = (await isUp(cli)) ? 'active' : 'inactive';
  const state = (await manager.isInstalled()) ? activity : 'not installed';
  await cli.showOne(serviceView, { unit: manager.name, state, home: cli.home });
  return state === 'active' ? 0 : 1;
}
