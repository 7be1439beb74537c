/** Plans how `muster setup` adopts the node of the user who ran sudo. */
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { lstat, mkdir, readdir, rename, rm, rmdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { connect } from '../../client/connect.ts';
import { membershipPath, musterHome, nodeSocketPath } from '../../lib/data-directory.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { helperEnvironment, runProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';
import { untilDaemonExits } from '../daemon/up-down.ts';
import {
  keptPath,
  type Origin,
  preparedPath,
  readOrigin,
  recordOrigin,
  stagingPath,
} from './adoption-record.ts';
import { type Change } from './setup-machine.ts';
import { unitDirectory, unitName } from './systemd.ts';

export interface User {
  readonly name: string;
  readonly uid: number;
  readonly directory: string;
  /** The data directory of the user's own node, if there is one. */
  readonly nodeHome: string | undefined;
}

/** Returns undefined if root runs the command directly. */
export async function invokingUser({ env }: Cli): Promise<User | undefined> {
  const given = env['SUDO_USER'] ?? env['DOAS_USER'];
  if (!given) return undefined;
  const [name = '', , uid, , , directory = ''] = (
    await runProgram('getent', ['passwd', given])
  ).split(':');
  if (uid === '0') return undefined;
  const home = musterHome({ ...env, MUSTER_HOME: undefined, HOME: directory }, Number(uid));
  return {
    name,
    uid: Number(uid),
    directory,
    nodeHome: existsSync(membershipPath(home)) ? home : undefined,
  };
}

export async function isNodeRunning(home: string): Promise<boolean> {
  const client = await connect({ socketPath: nodeSocketPath(home) });
  const isRunning = await succeeds(client.request('GET /node/ready'));
  await client.close();
  return isRunning;
}

/** An unused id outside those of containers. The next container that mounts such a volume takes it over. */
const sandboxOwner = '1999999999:1999999999';

const slow = { timeoutMs: null };
const removeTree = (path: string) => rm(path, { recursive: true, force: true });

function refusal(from: string, details: string, suggestion: string): MusterError {
  return new MusterError('CONFLICT', `cannot adopt the node in ${from}`, { details, suggestion });
}

async function assertEmpty(from: string, path: string): Promise<void> {
  if ((await readdir(path).catch(() => [])).length > 0)
    throw refusal(from, `${path} is not empty`, 'move that directory away, and try again');
}

async function assertAdoptable(cli: Cli, user: User, from: string, home = from): Promise<void> {
  const obstacle = await (await cli.daemonCode.commands()).adoptionObstacle(home, user.uid);
  if (obstacle) throw refusal(from, ...obstacle);
}

async function stopNode(home: string): Promise<void> {
  if (await isNodeRunning(home)) {
    const args = [...programArguments(import.meta.url), 'down', '--stop-tasks', '--kill-tasks'];
    const env = { ...helperEnvironment, MUSTER_HOME: home };
    await runProgram(process.execPath, args, { ...slow, env }).catch(async (error: unknown) => {
      if (await isNodeRunning(home)) throw error;
    });
  }
  // After an interrupted setup, the node may have closed its socket and still be writing.
  await untilDaemonExits(home);
}

/** Leaves a durable copy that root can trust at `preparedPath`. */
async function prepareCopy(cli: Cli, user: User, origin: Origin): Promise<void> {
  const commands = await cli.daemonCode.commands();
  const staging = stagingPath(cli.home);
  const prepared = preparedPath(cli.home);
  await removeTree(staging);
  // Rename an outdated copy first, so that a partly deleted one never counts as prepared.
  if (existsSync(prepared)) await rename(prepared, staging).then(() => removeTree(staging));
  await mkdir(staging, { recursive: true, mode: 0o700 });
  // The name is unique, because the `cp` of a killed setup may still be running.
  const original = join(staging, randomUUID());
  const copy = join(staging, 'data');
  try {
    await runProgram('cp', ['-a', `${origin.from}/.`, original], slow);
    // The user's programs could change the files after the first check.
    await assertAdoptable(cli, user, origin.from, original);
    // A new directory has none of the user's ACLs.
    await mkdir(copy, { mode: 0o700 });
    for (const name of await readdir(original))
      await rename(join(original, name), join(copy, name));
    await commands.copySecretFiles(copy, cli.home, user.uid);
    await recordOrigin(copy, origin);
    await commands.restrictModes(copy);
    await runProgram('chown', ['-hR', '0:0', copy], slow);
    for (const name of commands.discarded) await removeTree(join(copy, name));
    const volumes = join(copy, 'attempts', 'volumes');
    for (const name of await readdir(volumes).catch(() => [])) {
      const files = join(volumes, name, 'files');
      if (existsSync(files)) await runProgram('chown', ['-hR', sandboxOwner, files], slow);
    }
    await runProgram('sync', ['-f', copy], slow);
    await rename(copy, prepared);
  } finally {
    await removeTree(staging);
  }
  await runProgram('sync', ['-f', prepared], slow);
}

async function activateCopy(home: string, { from, units }: Origin): Promise<void> {
  // At the next login, the user's unit would create another cluster.
  for (const directory of [units, join(units, 'default.target.wants')])
    await rm(join(directory, unitName), { force: true });
  if (existsSync(dirname(from))) await runProgram('sync', ['-f', dirname(from)], slow);
  await rename(preparedPath(home), home);
  await runProgram('sync', ['-f', home], slow);
}

/** Finishes an adoption that was interrupted after the original was renamed. */
export async function resumedAdoption({ home }: Cli, origin: Origin): Promise<Change> {
  await assertEmpty(origin.from, home);
  return {
    description: `finish the interrupted adoption of the node in ${origin.from}`,
    apply: () => activateCopy(home, origin),
  };
}

/**
 * Moves the user's node to root's data directory. It copies the files, so that a failure leaves the original
 * intact, and so that the user keeps no hard link or descriptor to a file that root trusts. The original is
 * renamed before the copy is activated, so that an interruption never leaves two nodes with one identity.
 *
 * @throws CONFLICT if the move would overwrite files, or give the cluster more than the user has allowed.
 */
export async function adoption(cli: Cli, user: User, from: string): Promise<Change> {
  const kept = keptPath(from);
  const origin = { from, uid: user.uid, units: unitDirectory('user', { HOME: user.directory }) };
  for (const path of [cli.home, kept]) await assertEmpty(from, path);
  await assertAdoptable(cli, user, from);
  const apply = async () => {
    await stopNode(from);
    // If the directory cannot be replaced, such as a mount point, fail while the original is in place.
    if (existsSync(cli.home)) await rmdir(cli.home);
    await prepareCopy(cli, user, origin);
    await rename(from, kept).catch(async (error: unknown) => {
      await removeTree(preparedPath(cli.home));
      throw refusal(
        from,
        `it cannot be renamed: ${String(error)}`,
        'move it to a directory that is not a mount point, link to that, and try again',
      );
    });
    await activateCopy(cli.home, origin);
  };
  const isRunning = await isNodeRunning(from);
  if (!isRunning) await untilDaemonExits(from);
  const attempts = await readdir(join(from, 'attempts', 'active')).catch(() => []);
  if (attempts.length > 0 && !isRunning)
    throw refusal(
      from,
      'the node is down, but its tasks may still be writing to their volumes',
      `start it as ${user.name} (muster up --detach), and try again`,
    );
  const description = `adopt the node of ${user.name}: stop its workloads and memory regions, and move it from ${from} to ${cli.home}`;
  return { description, apply };
}

/** Deletes the original of an adopted node, which contains the cluster's keys. Call it once the node runs. */
export async function removeOriginal(home: string): Promise<void> {
  const origin = await readOrigin(home);
  if (origin === undefined || !existsSync(keptPath(origin.from))) return;
  const kept = keptPath(origin.from);
  // The user controls the target of a link, so only the user's permissions may apply to it.
  if ((await lstat(kept)).isSymbolicLink()) {
    const script =
      'cd "$0" && chmod -R u+rwX . ; find "$0/" -mindepth 1 -maxdepth 1 -exec rm -rf {} +';
    const ids = [`--reuid=${origin.uid}`, '--regid=65534', '--clear-groups'];
    await runProgram('setpriv', [...ids, 'sh', '-c', script, kept], slow);
  }
  await runProgram('rm', ['-rf', kept], slow);
}
