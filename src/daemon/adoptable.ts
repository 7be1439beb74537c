/** Checks a user's data directory before root trusts it. Any program of that user could have written it. */
import { chmod, lstat, readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { lendingFileName, parseRules } from '../nodes/lending/rules-file.ts';
import { readConfigFile } from '../platform/config/config-file.ts';
import { loadConfig, textOf } from '../platform/config/model/config.ts';
import { secretFileSettings } from '../platform/config/secret-file.ts';

/** Caches and records of processes, whose owners and formats differ on a node that is started as root. */
export const discarded = ['attempts/.exec', 'attempts/accounts', 'run', 'ports', 'containers'];

/** The entries whose content comes from workloads or images, and which root never trusts. */
const workloadTrees = /^attempts\/(?!volumes\/[^/]+$)[^/]+\/[^/]+/;

type Obstacle = readonly [details: string, suggestion: string];

/** Yields the node's own entries, without following links. */
async function* ownEntries(
  home: string,
  parent = '',
): AsyncGenerator<{ path: string; isLink: boolean }> {
  // A running node deletes directories during the walk.
  for (const entry of await readdir(join(home, parent), { withFileTypes: true }).catch(() => [])) {
    const path = join(parent, entry.name);
    if (discarded.includes(path)) continue;
    yield { path, isLink: entry.isSymbolicLink() };
    if (entry.isDirectory() && !workloadTrees.test(path)) yield* ownEntries(home, path);
  }
}

/** Returns why the node would gain rights that its user lacks, or undefined. */
export async function adoptionObstacle(home: string, uid: number): Promise<Obstacle | undefined> {
  if ((await stat(home)).uid !== uid)
    return ['it belongs to another user', 'run the setup as that user, with sudo'];
  for await (const { path, isLink } of ownEntries(home))
    if (isLink)
      return [
        `${path} is a symbolic link`,
        'stop the node and its tasks, and replace the link with its target',
      ];
  return (await settingObstacle(home, uid)) ?? (await lendingObstacle(home, uid));
}

async function settingObstacle(home: string, uid: number): Promise<Obstacle | undefined> {
  const config = loadConfig({ flags: {}, env: {}, file: await readConfigFile(home, null) });
  const remedy =
    'remove the setting from its muster.toml; to allow that, add it again after the setup';
  for (const key of ['worker.shell', 'upgrade.remote'] as const)
    if (textOf(config, key) === 'on')
      return [`${key} = "on" would let cluster admins run code as root`, remedy];
  if (config['worker.suspend_command'].origin !== 'default')
    return ['worker.suspend_command would run as root', remedy];
  for (const key of secretFileSettings) {
    const { text: path } = config[key];
    if (path !== null && !(await mayAccess(uid, path, 'read')))
      return [`${key} would let the node read a file of another user`, remedy];
  }
  if (!/^sqlite:(\/|.*\.\.)/.test(textOf(config, 'store'))) return undefined;
  return [
    'its store may be outside the data directory',
    'stop the node, move the store to store.sqlite in that directory, and remove the setting',
  ];
}

async function lendingObstacle(home: string, uid: number): Promise<Obstacle | undefined> {
  const file = join(home, lendingFileName);
  const rules = parseRules(await readFile(file, 'utf8').catch(() => '{}'), file);
  if (rules.privileged || Object.keys(rules.confirmed_projects ?? {}).length > 0)
    return [
      'privileged containers would give cluster admins root',
      'run: muster lend set --privileged off; to allow them, turn that on again after the setup',
    ];
  const {
    directories = [],
    writable_directories: writable = [],
    project_paths: projects = {},
  } = rules;
  for (const [path, access] of [
    ...directories.map((it) => [it, writable.includes(it) ? 'write' : 'read'] as const),
    ...Object.values(projects).flatMap(({ paths }) => Object.entries(paths)),
  ])
    if (!(await mayAccess(uid, path, access)))
      return [
        `workloads could ${access} ${path}, which belongs to another user`,
        `remove that path from its ${lendingFileName}; after the setup, share it or deploy its project with sudo`,
      ];
  return undefined;
}

async function mayAccess(uid: number, path: string, access: 'read' | 'write'): Promise<boolean> {
  const found = await stat(path).catch(() => undefined);
  return !found || found.uid === uid || (access === 'read' && (found.mode & 0o004) !== 0);
}

/** Removes lax modes, because every user can enter root's data directory. Call it on a checked copy. */
export async function restrictModes(home: string): Promise<void> {
  for await (const { path } of ownEntries(home)) {
    if (workloadTrees.test(path)) continue;
    const isPublic = /^(muster\.toml|attempts(\/[^/]+)?)$/.test(path);
    const { mode } = await lstat(join(home, path));
    await chmod(join(home, path), mode & (isPublic ? 0o755 : 0o700));
  }
}
