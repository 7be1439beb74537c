import { constants } from 'node:fs';
import { access, readFile, readlink, realpath, rm, stat } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { type Cli, commandName } from '../../cli/cli.ts';
import { isWanted } from '../../cli/prompt.ts';
import { trustIn } from '../../cluster/pki/cli/actions.ts';
import { down, leave, type Membership, ownMembership } from '../../daemon/cli/up-down.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError, succeeds, toMusterError } from '../../lib/errors.ts';
import { isSingleExecutable } from '../../lib/executable.ts';
import { printable } from '../../lib/printable.ts';
import type { TaskView } from '../../tasks/api/tasks.ts';
import { ownService, type Removal } from './system-service.ts';
import { removeLeftovers } from './upgrade.ts';

interface UninstallOptions {
  readonly data?: boolean;
  readonly force?: boolean;
  readonly yes?: boolean;
}

const namedMax = 3;

/** Takes Muster off this machine. Ends with 1 when the person does not want it. */
export async function uninstall(
  cli: Cli,
  _: readonly string[],
  { data = false, force = false, yes = false }: UninstallOptions,
): Promise<number> {
  const membership = await ownMembership(cli);
  const node = await nodeHere(cli, membership);
  if (!force) refuse(node);
  const hasData = await succeeds(stat(cli.home));
  const program = await programHere();
  const removals = [
    // First, since it may refuse.
    ...endOf(cli, node, { data, force }),
    ...(membership === null ? [] : await trustIn(cli, membership.ca_pem)),
    ...(await ownService(cli)),
    ...(data && hasData ? [await dataOf(cli)] : []),
    ...(await linksTo(cli, program.path)),
    ...program.removals,
  ];
  const stays = [
    ...(hasData && !data ? [`${cli.home}, with keys and data: --data deletes it, too`] : []),
    ...program.stays,
  ];
  await tell(
    cli,
    'This will go:',
    removals.map(({ what }) => what),
  );
  await tell(cli, 'This stays:', stays);
  if (removals.length === 0) return 0;
  if (!yes && !(await isWanted(cli, 'what a machine keeps is deleted by people'))) return 1;
  for (const { remove } of removals) await remove();
  await cli.note('that is done');
  return 0;
}

async function tell(cli: Cli, heading: string, lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await cli.note([heading, ...lines.map(printable)].join('\n  '));
}

interface NodeHere {
  readonly isUp: boolean;
  /** It alone keeps the state of its cluster: there is one controller. */
  readonly isController: boolean;
  /** Names of the others in the cluster; null: nobody can be asked. */
  readonly others: readonly string[] | null;
  readonly tasks: readonly TaskView[];
}

async function nodeHere(cli: Cli, membership: Membership | null): Promise<NodeHere> {
  const isController = await succeeds(stat(join(cli.home, 'ca', 'ca.key')));
  const unknown = { isController, others: null, tasks: [] };
  const client = await cli.localClient();
  try {
    // Every node answers this one by itself.
    await client.request('GET /members');
  } catch (error) {
    if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
    return { ...unknown, isUp: false };
  }
  const own = membership?.node.id ?? '';
  try {
    const nodes = await client.all('GET /nodes');
    const tasks = await client.all('GET /tasks', { node: own, state: 'assigned,running' });
    const others = nodes.filter(({ id, state }) => id !== own && state !== 'left');
    return { isUp: true, isController, others: others.map(({ name }) => name), tasks };
  } catch (error) {
    // The controller is away.
    if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
    return { ...unknown, isUp: true };
  }
}

function refuse({ isController, others, tasks }: NodeHere): void {
  if (isController && others === null) {
    throw new MusterError('CONFLICT', 'this node keeps the state of its cluster, and is down', {
      details: 'so nobody can say whether other machines need it',
      suggestion: `start it first: ${commandName()} up --detach; or give the cluster up with --force`,
    });
  }
  if (isController && others !== null && others.length > 0) {
    throw new MusterError('CONFLICT', 'other machines are in the cluster that only this one runs', {
      details: some(others),
      suggestion: `let them leave first: ${commandName()} leave; or give the cluster up with --force`,
    });
  }
  if (tasks.length > 0) {
    throw new MusterError('CONFLICT', 'tasks run on this machine', {
      details: some(tasks.map(ofOwner)),
      suggestion:
        'let them end, or end them with --force: their owners see why, and they start elsewhere',
    });
  }
}

function some(all: readonly string[]): string {
  const more = all.length - namedMax;
  return all.slice(0, namedMax).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

function ofOwner({ id, name, owner }: TaskView): string {
  return `${name ?? id} of ${owner}`;
}

function endOf(
  cli: Cli,
  { isUp, isController, tasks }: NodeHere,
  { data, force }: { readonly data: boolean; readonly force: boolean },
): readonly Removal[] {
  if (!isUp) return [];
  const withTasks = tasks.length === 0 ? '' : `, with tasks: ${some(tasks.map(ofOwner))}`;
  // Without its keys it could never come back.
  return data && !isController
    ? [
        {
          what: `the node here, which leaves its cluster${withTasks}`,
          remove: () => leave(cli, [], { force, yes: true }),
        },
      ]
    : [{ what: `the node here${withTasks}`, remove: () => down(cli, [], { killTasks: true }) }];
}

/** Refuses where more than the state of a node would go. */
async function dataOf(cli: Cli): Promise<Removal> {
  const { home } = cli;
  const mounts = await readFile('/proc/self/mountinfo', 'utf8').catch(() => '');
  const isBelow = (path = '') => path === home || path.startsWith(`${home.replace(/\/$/, '')}/`);
  const inTheWay = [
    ...(isBelow(homedir()) ? [homedir()] : []),
    ...mounts.split('\n').flatMap((line) => {
      const mount = line.split(' ')[4];
      return mount !== undefined && mount !== home && isBelow(mount) ? [mount] : [];
    }),
  ];
  if (inTheWay.length > 0 || !(await succeeds(stat(join(home, 'identity'))))) {
    throw new MusterError('CONFLICT', `${home} holds more than the data of a node`, {
      details: inTheWay.length > 0 ? some(inTheWay) : 'there are no keys of a node in it',
      suggestion: 'leave out --data, and delete by hand what you do not need',
    });
  }
  const remove = async () => (await cli.daemonCode.commands()).removeState(home);
  return { what: `${home}, with keys, results and all other data`, remove };
}

interface Program {
  /** What links on the PATH lead to. */
  readonly path: string;
  readonly removals: readonly Removal[];
  readonly stays: readonly string[];
}

/** Only one file is Muster's own to delete: npm keeps books, and a clone may hold somebody's work. */
async function programHere(): Promise<Program> {
  if (isSingleExecutable(import.meta.url)) {
    const path = await realpath(process.execPath);
    if (await succeeds(access(dirname(path), constants.W_OK)))
      return { path, removals: [programOf(path)], stays: [] };
    return { path, removals: [], stays: [`the program: sudo rm ${shellWords([path])}`] };
  }
  const directory = resolve(import.meta.dirname, '../../..');
  const how = directory.includes('/node_modules/')
    ? 'npm uninstall --global musterd'
    : `rm -r ${shellWords([directory])}`;
  return { path: join(directory, 'muster'), removals: [], stays: [`the program: ${how}`] };
}

/** So that `muster` is found, people link to it. */
async function linksTo({ env }: Cli, path: string): Promise<readonly Removal[]> {
  const program = await realpath(path).catch(() => null);
  const links: Removal[] = [];
  for (const directory of new Set(env['PATH']?.split(':'))) {
    const link = join(directory, 'muster');
    const isLink = await succeeds(readlink(link));
    if (!isLink || (await realpath(link).catch(() => '')) !== program) continue;
    if (await succeeds(access(dirname(link), constants.W_OK))) links.push(fileOf(link));
  }
  return links;
}

function programOf(path: string): Removal {
  const { what, remove } = fileOf(path);
  return { what, remove: async () => void (await Promise.all([remove(), removeLeftovers(path)])) };
}

function fileOf(path: string): Removal {
  return { what: path, remove: () => rm(path, { force: true }) };
}
