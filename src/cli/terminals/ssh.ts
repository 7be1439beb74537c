/** Handlers for `muster ssh`: the client configuration, and the ProxyCommand that it names. */

import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { link, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Duplex } from 'node:stream';
import { fileError } from '../../client/errors.ts';
import { loginsPath } from '../../client/logins.ts';
import { findConnectableTask } from '../../client/workloads.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';
import { qualifiedName } from '../compose/current-project.ts';
import { signalExitCode } from '../tasks/notices.ts';
import { commandOf, exec, openShell } from './actions.ts';
import { asNodeUser, settingsFor, splitDestination, taskUnlessNode } from './destination.ts';
import { assertMayUseAgent } from './ssh-agent.ts';
import { publicKeyOf, serveSsh, shell } from './ssh-server.ts';

/** All hosts share one key, because the server runs on this machine. */
const hostKeyAlias = 'muster';

/** With `--cluster`, the hosts are `NAME.CLUSTER-muster`, which the default pattern does not match. */
const suffixOf = ({ cluster }: Cli) => (cluster === undefined ? '.muster' : `.${cluster}-muster`);
const pathOf = ({ env }: Cli, name: string) => join(dirname(loginsPath(env)), name);
const withoutTokens = (text: string) => text.replaceAll('%', '%%');

/** Returns the lines of an ssh_config entry, and writes the list of known hosts that they name. */
async function sshSettings(cli: Cli, user?: string): Promise<readonly string[]> {
  const knownHosts = pathOf(cli, 'ssh_known_hosts');
  await writeFile(knownHosts, `${hostKeyAlias} ${await publicKeyOf(await hostKey(cli))}\n`);
  // An editor starts ssh without the variables and the PATH of the user's shell.
  const variables = ['MUSTER_HOME', 'XDG_CONFIG_HOME'].flatMap((name) =>
    cli.env[name] ? `${name}=${name === 'MUSTER_HOME' ? cli.home : cli.env[name]}` : [],
  );
  const command = [
    ...(variables.length > 0 ? ['env', ...variables] : []),
    ...[process.execPath, ...programArguments(import.meta.url), 'ssh', 'proxy'],
    ...(cli.cluster === undefined ? [] : ['--cluster', cli.cluster]),
  ];
  return [
    `ProxyCommand ${withoutTokens(shellWords(command))} -- ${user ? withoutTokens(shellWords([`${user}@`])) : ''}'%n'`,
    `HostKeyAlias ${hostKeyAlias}`,
    `UserKnownHostsFile "${withoutTokens(knownHosts)}"`,
  ];
}

export async function printSshConfig(cli: Cli): Promise<void> {
  await cli.out.write(`\nHost *${suffixOf(cli)}\n  ${(await sshSettings(cli)).join('\n  ')}\n`);
}

interface ConnectOptions {
  readonly forwardAgent?: boolean;
  readonly localForward?: readonly string[];
  readonly dynamicForward?: readonly string[];
  readonly forwardOnly?: boolean;
  readonly background?: boolean;
  readonly option?: readonly string[];
  readonly user?: string;
  readonly stdin?: boolean;
  readonly tty?: boolean;
}

/** The flags that need OpenSSH on this machine. */
function openSshFlags(options: ConnectOptions): readonly string[] {
  const switches = {
    '-A': options.forwardAgent,
    '-N': options.forwardOnly,
    '-f': options.background,
  };
  const lists = { '-L': options.localForward, '-D': options.dynamicForward, '-o': options.option };
  return [
    ...Object.entries(switches).flatMap(([flag, isSet]) => (isSet ? flag : [])),
    ...Object.entries(lists).flatMap(([flag, values = []]) => values.flatMap((it) => [flag, it])),
  ];
}

/** Handles `muster ssh [USER@]NAME`. */
export async function connectSsh(
  cli: Cli,
  [destination = '', ...words]: readonly string[],
  options: ConnectOptions,
): Promise<number> {
  const { tty = false, stdin = true } = options;
  const { name, user = options.user } = splitDestination(destination);
  const command = commandOf(words);
  const flags = openSshFlags(options);
  const client = await cli.client();
  const task = await taskUnlessNode(
    client,
    name,
    findConnectableTask(client, await qualifiedName(cli, name)),
  );
  if (flags.length === 0) {
    const argv = command.length === 0 ? [] : [...shell, '-c', command.join(' ')];
    const streams = { stdin, ...((tty || command.length > 0) && { tty }) };
    if (task === null) return await openShell(cli, [name, ...asNodeUser(user, argv)], streams);
    return await exec(cli, [task, ...argv], streams, await settingsFor(cli, task, user));
  }
  if (task === null) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `${flags[0]} needs a task or service, but ${name} is a node`,
      {
        suggestion: 'omit it, or use the node’s own SSH server',
      },
    );
  }
  if (flags.some((flag) => /^-A$|forwardagent(?![= ]no)/i.test(flag)))
    await assertMayUseAgent(client, name, task);
  const settings = (await sshSettings(cli, user)).flatMap((line) => ['-o', line]);
  const args = [
    ...settings,
    ...flags,
    ...(tty ? ['-t'] : []),
    ...(stdin ? [] : ['-n']),
    '--',
    task + suffixOf(cli),
    ...command,
  ];
  const ssh = startProgram('ssh', args, { stdio: 'inherit', env: cli.env });
  await once(ssh, 'exit');
  return ssh.exitCode ?? signalExitCode(ssh.signalCode ?? '');
}

/** Serves SSH on stdin and stdout until the client disconnects. */
export async function proxySsh(cli: Cli, [host = '']: readonly string[]): Promise<void> {
  if (process.stdin.isTTY) {
    throw new MusterError('INVALID_ARGUMENT', 'this command is a ProxyCommand for ssh', {
      suggestion: 'run muster ssh config >> ~/.ssh/config, and then ssh NAME.muster',
    });
  }
  const client = await cli.client();
  const { name, user } = splitDestination(
    host.endsWith(suffixOf(cli)) ? host.slice(0, -suffixOf(cli).length) : host,
  );
  // Choose once, so that all channels of a connection reach the same replica.
  const task = await findConnectableTask(client, name);
  const settings = await settingsFor(cli, task, user);
  // @ts-expect-error The declaration lacks the documented pair of Node.js streams.
  const socket = Duplex.from({ readable: process.stdin, writable: process.stdout });
  await serveSsh(socket, await hostKey(cli), { client, name, task, settings });
}

/** Returns the private host key as PEM, and creates it on first use. */
async function hostKey(cli: Cli): Promise<string> {
  const path = pathOf(cli, 'ssh_host_key');
  const known = await readFile(path, 'utf8').catch(() => undefined);
  if (known !== undefined) return known;
  const temporary = `${path}.${randomUUID()}`;
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    await writeFile(temporary, privateKey.export({ type: 'sec1', format: 'pem' }), { mode: 0o600 });
    // Of concurrent first uses, one link succeeds, and all read that key.
    await link(temporary, path).catch(() => {});
    return await readFile(path, 'utf8');
  } catch (error) {
    throw fileError(error, path);
  } finally {
    await rm(temporary, { force: true }).catch(() => {});
  }
}
