/** Plans the changes of `muster setup` for the user who ran sudo: adoption of their node, and access. */
import { existsSync } from 'node:fs';
import { chmod, mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cli } from '../../cli/cli.ts';
import { connect } from '../../client/connect.ts';
import { membershipPath, musterHome, nodeSocketPath } from '../../lib/data-directory.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { findProgram, helperEnvironment, runProgram } from '../../lib/system/programs.ts';
import type { Config } from '../../platform/config/model/config.ts';
import { applyReversible, type Change } from './setup-machine.ts';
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

/**
 * Moves the user's node to root's data directory. It copies the files, so that a failure leaves the original
 * intact, and so that the user keeps no hard link or descriptor to a file that root trusts.
 *
 * @throws CONFLICT if the move would overwrite files, or give the cluster more than the user has allowed.
 */
export async function adoption(cli: Cli, user: User, from: string): Promise<Change> {
  const commands = await cli.daemonCode.commands();
  const refuse = (details: string, suggestion: string) =>
    new MusterError('CONFLICT', `cannot adopt the node in ${from}`, { details, suggestion });
  const [kept, staging] = [`${from}.before-setup`, `${cli.home}.adopting`];
  for (const path of [cli.home, kept])
    if ((await readdir(path).catch(() => [])).length > 0)
      throw refuse(`${path} is not empty`, 'move that directory away, and try again');
  const check = async (home: string) => {
    const obstacle = await commands.adoptionObstacle(home, user.uid);
    if (obstacle) throw refuse(...obstacle);
  };
  await check(from);
  const apply = async () => {
    const slow = { timeoutMs: null };
    if (await isNodeRunning(from)) {
      const args = [...programArguments(import.meta.url), 'down', '--stop-tasks', '--kill-tasks'];
      await runProgram(process.execPath, args, {
        ...slow,
        env: { ...helperEnvironment, MUSTER_HOME: from },
      });
    }
    const [original, copy] = [join(staging, 'original'), join(staging, 'data')];
    await rm(staging, { recursive: true, force: true });
    await mkdir(staging, { recursive: true, mode: 0o700 });
    try {
      await runProgram('cp', ['-a', `${from}/.`, original], slow);
      // The user's programs could change the files after the first check.
      await check(original);
      // A new directory has none of the user's ACLs.
      await mkdir(copy, { mode: 0o700 });
      for (const name of await readdir(original))
        await rename(join(original, name), join(copy, name));
      await commands.restrictModes(copy);
      await runProgram('chown', ['-hR', '0:0', copy], slow);
      for (const name of commands.discarded)
        await rm(join(copy, name), { recursive: true, force: true });
      const volumes = join(copy, 'attempts', 'volumes');
      for (const name of await readdir(volumes).catch(() => [])) {
        const files = join(volumes, name, 'files');
        if (existsSync(files)) await runProgram('chown', ['-hR', sandboxOwner, files], slow);
      }
      await runProgram('sync', ['-f', copy], slow);
      await rename(copy, cli.home);
      await rename(from, kept).catch(async (error: unknown) => {
        // Two nodes must not have one identity.
        await rename(cli.home, copy);
        throw refuse(
          `it cannot be renamed: ${String(error)}`,
          'move it to a directory that is not a mount point, link to that, and try again',
        );
      });
    } finally {
      await rm(staging, { recursive: true, force: true });
    }
    // At the next login, the user's unit would create another cluster.
    const units = unitDirectory('user', { HOME: user.directory });
    for (const directory of [units, join(units, 'default.target.wants')])
      await rm(join(directory, unitName), { force: true });
  };
  const attempts = await readdir(join(from, 'attempts', 'active')).catch(() => []);
  if (attempts.length > 0 && !(await isNodeRunning(from)))
    throw refuse(
      'the node is down, but its tasks may still be writing to their volumes',
      `start it as ${user.name} (muster up --detach), and try again`,
    );
  const description = `adopt the node of ${user.name}: stop its workloads and memory regions, copy it to ${cli.home}, and keep the original as ${kept}; its existing work is then managed with sudo muster`;
  return { description, apply };
}

export async function accessChanges(
  cli: Cli,
  { name }: User,
  config: Config,
): Promise<readonly Change[]> {
  const { text: configured } = config.socket_group;
  const group = configured ?? 'muster';
  const isMember = (await runProgram('id', ['-Gn', name])).split(/\s/).includes(group);
  if (isMember && configured !== null) return [];
  const apply = async () => {
    const isBusyBox = findProgram('gpasswd') === undefined;
    if (!(await succeeds(runProgram('getent', ['group', group]))))
      await runProgram(isBusyBox ? 'addgroup' : 'groupadd', ['--system', group]);
    if (!isMember)
      await applyReversible({
        apply: isBusyBox ? ['addgroup', name, group] : ['gpasswd', '--add', name, group],
        undo: isBusyBox ? ['delgroup', name, group] : ['gpasswd', '--delete', name, group],
      });
    await mkdir(cli.home, { recursive: true, mode: 0o700 });
    // The members read the file in `muster doctor`.
    const path = join(cli.home, 'muster.toml');
    if (await succeeds(writeFile(path, '', { flag: 'wx' }))) await chmod(path, 0o644);
    await (await cli.daemonCode.commands()).recordConsent(cli.home, null, 'socket_group', group);
  };
  const description = `let ${name} submit work without sudo after the next login, as a member of the group ${group}`;
  return [{ description, needsRestart: () => configured === null, apply }];
}
