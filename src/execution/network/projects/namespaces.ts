/** Creates the network namespaces of a project and connects them. Nothing here changes the host's network. */

import { once } from 'node:events';
import { closeSync, constants, openSync, readFileSync } from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';
import { startSurvivor } from '../../../lib/linux/workload-scope.ts';
import { longRunningEnvironment, subprocessArguments } from '../../../lib/subprocess.ts';
import { type ProcessIdentity, readProcessStat } from '../../../lib/system/process-table.ts';
import { describeFailure, runProgram } from '../../../lib/system/programs.ts';
import type { ExecHost } from '../../exec-driver/host/host-types.ts';
import { makeEmptyNetwork, openEgress, openExitPipe } from '../isolated-network.ts';
import {
  egressDevice,
  interfaceCommands,
  memberDevice,
  projectMtu,
  tunnelDevice,
} from './model/router-rules.ts';
import { type LocalMember, routerAddress } from './model/topology.ts';
import type { ProjectRecords } from './records.ts';

export type NamespaceHost = Pick<ExecHost, 'programs' | 'attemptsDirectory' | 'bootId'>;

const commandMsMax = 30_000;

/**
 * Keeps a namespace alive, and supervises the socket helper if the remaining arguments name one. It exits
 * by itself if its record is deleted with the data directory. Only subshells close descriptor 3, because the
 * shell would move it meanwhile, and `restartEgress` needs it.
 */
const holderScript = `record=$1 sleep=$2; shift 2
echo
while :; do
  [ $# = 0 ] || (exec "$@" $$ >/dev/null 3>&-)
  (exec "$sleep" $(($# == 0 ? 30 : 1)) >/dev/null 3>&-)
  [ -e "$record" ] || exit
done`;

/**
 * The sysctls of a router. They are set explicitly, because a new namespace inherits some from the
 * host.
 */
const routerSettings = `cd /proc/sys/net || exit
echo 1 >ipv4/ip_forward || exit
for scope in all default; do
  echo 0 >ipv4/conf/$scope/rp_filter
  [ ! -d ipv6 ] || echo 1 >ipv6/conf/$scope/disable_ipv6
done`;

/**
 * The sysctls of a member, as Docker sets them in its containers. The second one fails in a user
 * namespace.
 */
const memberSettings = `cd /proc/sys/net/ipv4 || exit
echo 0 >ip_unprivileged_port_start
echo 0 2147483647 >ping_group_range || :`;

/**
 * Creates a router with outbound access. It forwards nothing until it has members.
 */
export async function createRouter(
  host: NamespaceHost,
  records: ProjectRecords,
  id: string,
): Promise<ProcessIdentity> {
  using exitPipe = await openExitPipe(host);
  const namespace = await makeEmptyNetwork(host.programs, { hasEgress: true });
  try {
    const { pid } = namespace;
    await runIn(host, pid, 'sh', ['-c', routerSettings]);
    await configure(host, pid, [
      `tuntap add ${tunnelDevice} mode tun multi_queue`,
      `link set ${tunnelDevice} mtu ${projectMtu} up`,
    ]);
    await openEgress(host.programs, pid, undefined, exitPipe);
    const helper = [
      process.execPath,
      ...subprocessArguments('__sockets', import.meta.url),
      records.home,
      id,
    ];
    return await startHolder(host, enterCommand(host, pid), records.pathOf(id), {
      exitPipe: exitPipe.writer,
      helper: process.getuid?.() === 0 ? [] : helper,
    });
  } finally {
    namespace.release();
  }
}

/** Whether the router's slirp4netns is running. Its device disappears when it exits. */
export function hasEgress({ pid }: ProcessIdentity): boolean {
  try {
    return readFileSync(`/proc/${pid}/net/dev`, 'latin1').includes(` ${egressDevice}:`);
  } catch {
    return false;
  }
}

/**
 * Starts a new slirp4netns for a router on a node without root. With root, the holder is outside the user
 * namespace that slirp4netns must enter.
 */
export async function restartEgress(host: NamespaceHost, { pid }: ProcessIdentity): Promise<void> {
  // The holder has the other end of the exit pipe as descriptor 3.
  const reader = openSync(`/proc/${pid}/fd/3`, constants.O_RDONLY | constants.O_NONBLOCK);
  await openEgress(host.programs, pid, undefined, { reader }).finally(() => closeSync(reader));
}

/** Creates an empty namespace for a member, or keeps that of `emptyPid` alive. */
export async function createMemberNamespace(
  host: NamespaceHost,
  routerPid: number,
  recordPath: string,
  emptyPid?: number,
): Promise<ProcessIdentity> {
  if (emptyPid !== undefined)
    return await startHolder(host, enterCommand(host, emptyPid), recordPath);
  const unshare = [programOf(host, 'unshare'), '--net', '--'];
  return await startHolder(host, [...enterCommand(host, routerPid), ...unshare], recordPath);
}

/** Gives the member's namespace the interface `eth0`, with a default route through the router. */
export async function connectMember(
  host: NamespaceHost,
  routerPid: number,
  memberPid: number,
  member: LocalMember,
): Promise<void> {
  const { address } = member;
  const device = memberDevice(address);
  const mtu = `mtu ${projectMtu}`;
  await configure(host, routerPid, [
    `link add name ${device} ${mtu} type veth peer name eth0 ${mtu} netns ${memberPid}`,
    `address add ${routerAddress}/32 dev ${device}`,
    `link set dev ${device} up`,
    `route replace ${address}/32 dev ${device}`,
  ]);
  await configure(host, memberPid, interfaceCommands(member));
}

export async function applyMemberSettings(host: NamespaceHost, pid: number): Promise<void> {
  await runIn(host, pid, 'sh', ['-c', memberSettings]);
}

/** Runs commands of ip(8) in a process's network namespace. */
export async function configure(
  host: NamespaceHost,
  pid: number,
  commands: readonly string[],
): Promise<void> {
  if (commands.length > 0)
    await runIn(host, pid, 'ip', ['-batch', '-'], `${commands.join('\n')}\n`);
}

/** Runs an nft script in a process's network namespace. */
export async function loadRules(host: NamespaceHost, pid: number, script: string): Promise<void> {
  // nft rejects a socket as its input, so the script passes through a pipe.
  const args = [
    '-c',
    'while read -r line; do echo "$line"; done | "$0" -f -',
    programOf(host, 'nft'),
  ];
  await runIn(host, pid, 'sh', args, script);
}

export function stopHolder({ pid }: ProcessIdentity): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // The holder has already exited.
  }
}

export function identityOf({ bootId }: NamespaceHost, pid: number): ProcessIdentity {
  const stat = readProcessStat(pid);
  if (stat === undefined) throw unavailable('the process that holds the namespace has exited');
  return { pid, startTicks: stat.startTicks, bootId };
}

async function startHolder(
  host: NamespaceHost,
  [program, ...prefix]: readonly [string, ...string[]],
  recordPath: string,
  router?: { readonly exitPipe: number; readonly helper: readonly string[] },
): Promise<ProcessIdentity> {
  const holder = [programOf(host, 'sh'), '-c', holderScript, 'muster-network', recordPath];
  const child = startSurvivor(
    program,
    [...prefix, ...holder, programOf(host, 'sleep'), ...(router?.helper ?? [])],
    {
      stdio: ['ignore', 'pipe', 'ignore', ...(router ? [router.exitPipe] : [])],
      cwd: '/',
      env: longRunningEnvironment,
    },
  );
  const { stdout, pid = 0 } = child;
  await Promise.race([once(child, 'exit'), ...(stdout ? [once(stdout, 'data')] : [])]);
  stdout?.destroy();
  child.unref();
  return identityOf(host, pid);
}

/** A command prefix that runs a program with full rights over a process's network namespace. */
function enterCommand(host: NamespaceHost, pid: number): readonly [string, ...string[]] {
  const owner = process.getuid?.() === 0 ? [] : ['--preserve-credentials', '--user'];
  return [programOf(host, 'nsenter'), `--target=${pid}`, '--net', ...owner, '--'];
}

async function runIn(
  host: NamespaceHost,
  pid: number,
  name: 'sh' | 'ip',
  args: readonly string[],
  input = '',
): Promise<void> {
  const [program, ...prefix] = enterCommand(host, pid);
  const options = { env: {}, timeoutMs: commandMsMax, input };
  await runProgram(program, [...prefix, programOf(host, name), ...args], options).catch(
    (error: unknown) => {
      throw unavailable(describeFailure(error));
    },
  );
}

function programOf({ programs }: NamespaceHost, name: keyof NamespaceHost['programs']): string {
  const path = programs[name];
  if (path === undefined) throw unavailable(`${name} is not installed`);
  return path;
}

function unavailable(details: string): MusterError {
  return new MusterError('UNAVAILABLE', 'cannot set up the project network', {
    details: details.slice(0, 500),
  });
}
