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
import { MusterError, succeeds, toMusterError } from '../../lib/errors.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';
import { qualifiedName } from '../compose/current-project.ts';
import { signalExitCode } from '../tasks/notices.ts';
import { unexpectedOwner } from '../tasks/task-names.ts';
import { commandOf, exec, openShell } from './actions.ts';
import { assertMayUseAgent } from './ssh-agent.ts';
import { publicKeyOf, serveSsh, shell } from './ssh-server.ts';

/** All hosts share one key, because the server runs on this machine. */
const hostKeyAlias = 'muster';

/** With `--cluster`, the hosts are `NAME.CLUSTER-muster`, which the default pattern does not match. */
const suffixOf = ({ cluster }: Cli) => (cluster === undefined ? '.muster' : `.${cluster}-muster`);
const pathOf = ({ env }: Cli, name: string) => join(dirname(loginsPath(env)), name);
const withoutTokens = (text: string) => text.replaceAll('%', '%%');

/** Returns the lines of an ssh_config entry, and writes the list of known hosts that they name. */
async function sshSettings(cli: Cli): Promise<readonly string[]> {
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
    `ProxyCommand ${withoutTokens(shellWords(command))} -- '%n'`,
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
  readonly tty?: boolean;
}

/** Handles `muster ssh NAME`. Only forwarding needs OpenSSH on this machine. */
export async function connectSsh(
  cli: Cli,
  [name = '', ...words]: readonly string[],
  { forwardAgent, localForward = [], tty = false }: ConnectOptions,
): Promise<number> {
  const command = commandOf(words);
  const flags = [...(forwardAgent ? ['-A'] : []), ...localForward.flatMap((it) => ['-L', it])];
  const client = await cli.client();
  const isNode = () => succeeds(client.request('GET /nodes/:id', { id: name }));
  const task = await findConnectableTask(client, await qualifiedName(cli, name)).catch(
    async (error: unknown) => {
      const mayBeNode = flags.length === 0 && toMusterError(error).code === 'NOT_FOUND';
      if (mayBeNode && (await isNode())) return null;
      throw error;
    },
  );
  // Any user could otherwise receive what an admin types for a node.
  const owner = task !== null && (await unexpectedOwner(client, name, task));
  if (owner && (await isNode())) {
    throw new MusterError('CONFLICT', `the name ${name} is ambiguous`, {
      details: `it matches a node and a task of ${owner}`,
      suggestion: `run muster shell ${name}, or muster ssh ${task}`,
    });
  }
  if (task !== null && forwardAgent) await assertMayUseAgent(client, name, task);
  if (task === null || flags.length === 0) {
    const open = task === null ? openShell : exec;
    if (command.length === 0) return await open(cli, [task ?? name], tty ? { tty } : {});
    return await open(cli, [task ?? name, ...shell, '-c', command.join(' ')], { tty });
  }
  const settings = (await sshSettings(cli)).flatMap((line) => ['-o', line]);
  const args = [
    ...settings,
    ...flags,
    ...(tty ? ['-t'] : []),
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
  const name = host.endsWith(suffixOf(cli)) ? host.slice(0, -suffixOf(cli).length) : host;
  // Choose once, so that all channels of a connection reach the same replica.
  const task = await findConnectableTask(client, name);
  const socket = Duplex.from({ readable: process.stdin, writable: process.stdout });
  await serveSsh(socket, await hostKey(cli), { client, name, task });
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
