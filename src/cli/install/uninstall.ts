/**
 * Handler for `muster uninstall`: lists what will be removed, asks for confirmation, then removes
 * it.
 */

import { constants } from 'node:fs';
import { access, lstat, readdir, readFile, readlink, realpath, rm, stat } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { readLocalNode } from '../../client/local-node.ts';
import { loginNameFor, readLogins } from '../../client/logins.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { shellWords } from '../../lib/command-text.ts';
import { nodeFilePath, rootHome } from '../../lib/data-directory.ts';
import { MusterError, succeeds, toMusterError } from '../../lib/errors.ts';
import { buildRecordPath, pinnedKeyPath, previousExecutablePath } from '../../lib/executable.ts';
import { portableSystem } from '../../lib/operating-system.ts';
import { printable } from '../../lib/printable.ts';
import { isSingleExecutable } from '../../lib/subprocess.ts';
import { forgetLogin } from '../accounts/login.ts';
import { caTrustRemovals } from '../ca/actions.ts';
import { type Cli, commandName } from '../cli.ts';
import { findSurvivors, survivorsText } from '../daemon/survivors.ts';
import { down, leave, type Membership, readLocalMembership } from '../daemon/up-down.ts';
import { requireConfirmation } from '../prompt.ts';
import { noteRemoval } from '../removal.ts';
import { adoptionLeftovers } from './adoption-record.ts';
import { removeUpgradeTemporaries } from './replace-executable.ts';
import { setupPath } from './setup-program.ts';
import { openSetupRecord, runUndo } from './setup-record.ts';
import { type Removal, serviceRemovals } from './system-service.ts';

interface UninstallOptions {
  readonly data?: boolean;
  readonly force?: boolean;
  readonly yes?: boolean;
}

const listedMax = 3;

/** Removes Muster from this machine. Returns 1 if the user declines. */
export async function uninstall(
  cli: Cli,
  _: readonly string[],
  { data = false, force = false, yes = false }: UninstallOptions,
): Promise<number> {
  if (portableSystem !== null) {
    throw new MusterError('UNSATISFIABLE', 'Muster cannot uninstall itself on Windows or macOS', {
      suggestion: `run muster leave and muster daemon uninstall, then delete ${process.execPath} and ${cli.home}`,
    });
  }
  const membership = await readLocalMembership(cli);
  const { externalAttemptsDirectory } = await cli.daemonCode.config();
  const attempts = [join(cli.home, 'attempts'), externalAttemptsDirectory(cli.home)];
  const node = await inspectLocalNode(cli, membership, attempts);
  if (!force && membership) assertNotOneOfSeveralControllers(membership);
  if (!force) assertSafeToRemove(node);
  if (!node.isUp) await assertNothingRuns(cli);
  const hasData = await succeeds(stat(cli.home));
  const program = await inspectInstallation(await executableOf(cli));
  const service = await serviceRemovals(cli);
  // The changes belong to the machine's system node, and only root can read their record.
  const undos =
    service.length > 0 || cli.home === rootHome ? await (await openSetupRecord(cli)).lines() : [];
  const removals = [
    // Stop the node first, so that nothing has been removed yet if stopping fails.
    ...nodeRemovals(cli, node, { data, force }),
    ...(membership === null ? [] : await caTrustRemovals(cli, membership.ca_pem)),
    ...service,
    ...undos.map((line) => ({
      description: `a change of muster setup: ${line}`,
      remove: () => runUndo(cli, line),
    })),
    ...(data && hasData ? [await dataRemoval(cli), ...loginRemovals(cli)] : []),
    ...(await linksTo(cli, program.path)),
    ...program.removals,
  ];
  const isOtherUser = cli.home !== rootHome && !cli.env['MUSTER_HOME'];
  if (
    removals.length === 0 &&
    !hasData &&
    isOtherUser &&
    (await succeeds(stat(nodeFilePath(rootHome))))
  )
    throw new MusterError('PERMISSION_DENIED', 'the node on this machine was installed by root', {
      suggestion: 'repeat the command with sudo',
    });
  const stays = [
    ...(hasData && !data ? [`${cli.home} (keys and data; pass --data to delete it too)`] : []),
    ...(await adoptionLeftovers(cli.home)).map(
      (path) =>
        `${path} (keys and data from before muster setup; delete it if you no longer need them)`,
    ),
    ...program.retained,
  ];
  await printList(
    cli,
    'The following will be removed:',
    removals.map(({ description }) => description),
  );
  const volumes = data ? (await Promise.all(attempts.map(storedVolumes))).flat() : [];
  await printList(cli, 'These volumes will be deleted permanently:', volumes);
  if (data && node.isUp && !node.isController) {
    const preview = (await cli.localClient()).request('GET /node/removal');
    await noteRemoval(cli, await preview.catch(() => ({})));
  }
  await printList(cli, 'The following will be kept:', stays);
  if (removals.length === 0) return 0;
  if (!yes && !(await requireConfirmation(cli, 'uninstalling requires confirmation'))) return 1;
  for (const { remove } of removals) await remove();
  await cli.note('uninstall complete');
  return 0;
}

async function printList(cli: Cli, heading: string, lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await cli.note([heading, ...lines.map(printable)].join('\n  '));
}

interface LocalNode {
  readonly isUp: boolean;
  /** Whether this is a controller, which holds the cluster's state. */
  readonly isController: boolean;
  /** Names of the other nodes, or null if the controller is unreachable. */
  readonly otherNodeNames: readonly string[] | null;
  /** Describes each running task. */
  readonly tasks: readonly string[];
}

async function inspectLocalNode(
  cli: Cli,
  membership: Membership | null,
  attempts: readonly string[],
): Promise<LocalNode> {
  const isController = await succeeds(stat(join(cli.home, 'ca', 'ca.key')));
  const unknown = { isController, otherNodeNames: null, tasks: [] };
  const client = await cli.localClient();
  try {
    // Every node serves this endpoint without the controller.
    await client.request('GET /members');
  } catch (error) {
    if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
    return { ...unknown, isUp: false };
  }
  const nodeId = membership?.node.id ?? '';
  try {
    const nodes = await client.all('GET /nodes');
    const tasks = await client.all('GET /tasks', { node: nodeId, state: 'assigned,running' });
    const others = nodes.filter(({ id, state }) => id !== nodeId && state !== 'left');
    return {
      isUp: true,
      isController,
      otherNodeNames: others.map(({ name }) => name),
      tasks: tasks.map(taskLabel),
    };
  } catch (error) {
    // The owner of a worker needs no login to remove it.
    if (toMusterError(error).code === 'UNAUTHENTICATED') {
      const found = attempts.map((it) => readdir(join(it, 'active')).catch(() => []));
      return { ...unknown, isUp: true, tasks: [...new Set((await Promise.all(found)).flat())] };
    }
    // The controller is unreachable.
    if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
    return { ...unknown, isUp: true };
  }
}

function assertNotOneOfSeveralControllers({ node, controllers = [] }: Membership): void {
  if (controllers.length <= 1 || !controllers.some(({ node_id: id }) => id === node.id)) return;
  throw new MusterError('CONFLICT', 'this node is one of the cluster’s controllers', {
    details: 'the other controllers would still count it as a controller',
    suggestion: `first run: ${commandName()} controllers remove ${printable(node.name)}`,
  });
}

function assertSafeToRemove({ isController, otherNodeNames: others, tasks }: LocalNode): void {
  if (isController && others === null) {
    throw new MusterError('CONFLICT', 'this node is the cluster’s controller and is not running', {
      details: 'cannot check whether other nodes depend on it',
      suggestion: `start the node first: ${commandName()} up --detach; or pass --force to abandon the cluster`,
    });
  }
  if (isController && others !== null && others.length > 0) {
    throw new MusterError('CONFLICT', 'other nodes depend on this controller', {
      details: abbreviate(others),
      suggestion: `run ${commandName()} leave on each of those nodes first, or pass --force to abandon the cluster`,
    });
  }
  if (tasks.length > 0) {
    throw new MusterError('CONFLICT', 'tasks are running on this machine', {
      details: abbreviate(tasks),
      suggestion: 'wait for the tasks to finish, or pass --force to stop and reschedule them',
    });
  }
}

/** Throws if workloads or servers have outlived the daemon. */
async function assertNothingRuns(cli: Cli): Promise<void> {
  const survivors = await findSurvivors(cli);
  if (survivors.length === 0) return;
  throw new MusterError('CONFLICT', `the node is down, but ${survivorsText(survivors)}`, {
    details: `processes ${abbreviate(survivors.map(({ pid }) => String(pid)))}`,
    suggestion: `first run: ${commandName()} system down --stop-tasks; if that fails, reboot`,
  });
}

function abbreviate(all: readonly string[]): string {
  const more = all.length - listedMax;
  return all.slice(0, listedMax).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

function taskLabel({ id, name, owner }: TaskView): string {
  return `${name ?? id} (owner ${owner})`;
}

function nodeRemovals(
  cli: Cli,
  { isUp, isController, tasks }: LocalNode,
  { data, force }: { readonly data: boolean; readonly force: boolean },
): readonly Removal[] {
  if (!isUp) return [];
  const withTasks = tasks.length === 0 ? '' : `, with tasks: ${abbreviate(tasks)}`;
  // With --data, a worker leaves the cluster first, because it could never reconnect once its keys
  // are deleted.
  return data && !isController
    ? [
        {
          description: `the local node, which will leave its cluster${withTasks}`,
          // The confirmation of the uninstallation has listed the losses.
          remove: () => leave(cli, [], { force, yes: true, acceptLoss: true }),
        },
      ]
    : [
        {
          description: `the local node${withTasks}`,
          remove: () => down(cli, [], { stopTasks: !data, killTasks: true }),
        },
      ];
}

/** The login for a deleted cluster would remain the default of later commands. */
function loginRemovals(cli: Cli): readonly Removal[] {
  const node = readLocalNode(cli.home, true);
  const name = node?.is_controller ? loginNameFor(readLogins(cli.env), node.cluster.id) : undefined;
  if (name === undefined) return [];
  return [
    {
      description: `your login for the cluster ${name}`,
      remove: async () => forgetLogin(cli, name),
    },
  ];
}

/** Returns the step that deletes the data directory. Rejects if it may contain unrelated files. */
async function dataRemoval(cli: Cli): Promise<Removal> {
  const { home } = cli;
  const mounts = await readFile('/proc/self/mountinfo', 'utf8').catch(() => '');
  const isBelow = (path = '') => path === home || path.startsWith(`${home.replace(/\/$/, '')}/`);
  const unrelated = [
    ...(isBelow(homedir()) ? [homedir()] : []),
    ...mounts.split('\n').flatMap((line) => {
      const mount = line.split(' ')[4];
      return mount !== undefined && mount !== home && isBelow(mount) ? [mount] : [];
    }),
  ];
  if (unrelated.length > 0 || !(await succeeds(stat(join(home, 'identity'))))) {
    throw new MusterError('CONFLICT', `${home} contains more than a node’s data`, {
      details: unrelated.length > 0 ? abbreviate(unrelated) : 'no node identity was found',
      suggestion: 'omit --data and delete the files manually',
    });
  }
  const remove = async () => (await cli.daemonCode.commands()).removeState(home);
  return { description: `${home} (keys, results, volumes and all other data)`, remove };
}

/** Names the volumes and backup repositories in an attempts directory. Needs no running node. */
async function storedVolumes(attempts: string): Promise<readonly string[]> {
  const directory = join(attempts, 'volumes');
  // List nothing if the directory is a symbolic link, because deleting the data directory leaves its
  // target intact.
  if (!(await lstat(directory).catch(() => undefined))?.isDirectory()) return [];
  const volumes = (await readdir(directory)).filter((name) => /^[A-Za-z0-9]/.test(name));
  const repositories = await readdir(join(directory, '.backups')).catch(() => []);
  const copies = await readdir(join(directory, '.copies')).catch(() => []);
  return [
    ...(copies.length > 0 ? ['the copies of replicated volumes'] : []),
    ...volumes.toSorted().map((name) => `volume ${name}`),
    ...repositories.toSorted().map((name) => `the backups of volume ${name.replace(/-\w+$/, '')}`),
  ];
}

interface Installation {
  /** The target of `muster` symlinks on the PATH. */
  readonly path: string;
  readonly removals: readonly Removal[];
  readonly retained: readonly string[];
}

/** Returns the running executable or, for root's node, the one that `setup` has built from a clone. */
async function executableOf({ home }: Cli): Promise<string | undefined> {
  if (isSingleExecutable(import.meta.url)) return await realpath(process.execPath);
  if (home !== rootHome) return undefined;
  const path = await setupPath();
  return (await lstat(path).catch(() => undefined))?.isFile() ? path : undefined;
}

/**
 * Determines how Muster is installed and what to remove. Only a single-file executable is deleted,
 * because npm and dpkg track their own files, and a git checkout may contain the user's changes.
 */
async function inspectInstallation(path: string | undefined): Promise<Installation> {
  if (path !== undefined) {
    const debianFiles = await readFile('/var/lib/dpkg/info/muster.list', 'utf8').catch(() => '');
    if (debianFiles.split('\n').includes(path))
      return {
        path,
        removals: [],
        retained: ['the package; remove it with: sudo apt purge muster'],
      };
    if (await succeeds(access(dirname(path), constants.W_OK)))
      return { path, removals: [executableRemoval(path)], retained: [] };
    return {
      path,
      removals: [],
      retained: [`the executable; remove it with: sudo rm ${shellWords([path])}`],
    };
  }
  const directory = resolve(import.meta.dirname, '../../..');
  const removeCommand = directory.includes('/node_modules/')
    ? 'npm uninstall --global musterd'
    : `rm -r ${shellWords([directory])}`;
  return {
    path: join(directory, 'muster'),
    removals: [],
    retained: [`the executable; remove it with: ${removeCommand}`],
  };
}

/** Returns removal steps for the `muster` symlinks on the PATH that point to this installation. */
async function linksTo({ env }: Cli, path: string): Promise<readonly Removal[]> {
  const program = await realpath(path).catch(() => null);
  const links: Removal[] = [];
  for (const directory of new Set(env['PATH']?.split(':'))) {
    const link = join(directory, 'muster');
    const isLink = await succeeds(readlink(link));
    if (!isLink || (await realpath(link).catch(() => '')) !== program) continue;
    if (await succeeds(access(dirname(link), constants.W_OK))) links.push(fileRemoval(link));
  }
  return links;
}

function executableRemoval(path: string): Removal {
  const { description, remove } = fileRemoval(path);
  return {
    description,
    remove: async () => {
      await Promise.all([remove(), removeUpgradeTemporaries(path)]);
      for (const file of [pinnedKeyPath(path), buildRecordPath(path), previousExecutablePath(path)])
        await rm(file, { force: true });
    },
  };
}

function fileRemoval(path: string): Removal {
  return { description: path, remove: () => rm(path, { force: true }) };
}
