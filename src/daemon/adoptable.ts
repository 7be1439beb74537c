/** Checks a user's data directory before root trusts it. Any program of that user could have written it. */
import { constants } from 'node:fs';
import {
  chmod,
  lstat,
  mkdir,
  open,
  readdir,
  readFile,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { join } from 'node:path';
import { parseRules } from '../core/nodes/lending/rules-file.ts';
import { MusterError, succeeds } from '../lib/errors.ts';
import { lendingFileName } from '../lib/system/machine-mode.ts';
import { readConfigFile, replaceConfigFile } from '../platform/config/config-file.ts';
import { loadConfig, textOf } from '../platform/config/model/config.ts';
import { withSetting } from '../platform/config/model/edit.ts';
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
  if (config['worker.suspend_command'].origin !== 'default')
    return ['worker.suspend_command would run as root', remedy];
  if (config['worker.microvm_kernel'].text !== null)
    return ['worker.microvm_kernel names files that root would read', remedy];
  for (const key of secretFileSettings) {
    const { text: path } = config[key];
    if (path !== null && !(await succeeds(readOwnFile(uid, path))))
      return [`${key} names a missing file, or a file of another user`, remedy];
  }
  if (!/^sqlite:(\/|.*\.\.)/.test(textOf(config, 'store'))) return undefined;
  return [
    'its store may be outside the data directory',
    'stop the node, move the store to store.sqlite in that directory, and remove the setting',
  ];
}

/** Checks the open file, because the user can replace any part of the path at any time. */
async function readOwnFile(uid: number, path: string): Promise<Buffer> {
  await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const found = await file.stat();
  if (found.isFile() && found.uid === uid) return await file.readFile();
  throw new MusterError('CONFLICT', `${path} is not a regular file of the node's user`);
}

const secretsName = 'secret-files';

/**
 * Copies the secret files into a checked copy that will become `home`, and updates their settings.
 * Otherwise, the user could later replace such a file with a link to one that only root can read.
 */
export async function copySecretFiles(copy: string, home: string, uid: number): Promise<void> {
  const file = await readConfigFile(copy, null);
  if (file === null) return;
  const config = loadConfig({ flags: {}, env: {}, file });
  let { text } = file;
  await rm(join(copy, secretsName), { recursive: true, force: true });
  for (const key of secretFileSettings) {
    const { text: path } = config[key];
    if (path === null) continue;
    await mkdir(join(copy, secretsName), { recursive: true, mode: 0o700 });
    await writeFile(join(copy, secretsName, key), await readOwnFile(uid, path), { mode: 0o600 });
    text = withSetting(text, key, join(home, secretsName, key));
  }
  await replaceConfigFile(file.path, text);
}

async function lendingObstacle(home: string, uid: number): Promise<Obstacle | undefined> {
  const file = join(home, lendingFileName);
  const rules = parseRules(await readFile(file, 'utf8').catch(() => '{}'), file);
  const { directories = [], writable_directories: writable = [] } = rules;
  for (const path of directories) {
    const access = writable.includes(path) ? 'write' : 'read';
    if (!(await mayAccess(uid, path, access)))
      return [
        `workloads could ${access} ${path}, which belongs to another user`,
        `remove that path from its ${lendingFileName}; after the setup, share it again`,
      ];
  }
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
    const isPublic = /^(muster\.toml|node\.json|attempts(\/[^/]+)?)$/.test(path);
    const { mode } = await lstat(join(home, path));
    await chmod(join(home, path), mode & (isPublic ? 0o755 : 0o700));
  }
}
