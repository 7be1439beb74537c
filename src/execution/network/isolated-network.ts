/**
 * Creates isolated network namespaces for runners, and gives them outbound access through
 * slirp4netns.
 */

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, constants, readFileSync, readlinkSync, realpathSync } from 'node:fs';
import { join, resolve as resolvePath } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { startSurvivor } from '../../lib/linux/workload-scope.ts';
import {
  describeFailure,
  runProgram,
  searchPath,
  startProgram,
} from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import type { ExecHost, Programs } from '../exec-driver/host/host-types.ts';
import { helperRootOptions } from '../runtimes/bubblewrap/system-view.ts';
import { egress } from './model.ts';

/** A network namespace with only a loopback device. It exists as long as it contains a process. */
export interface EmptyNetwork {
  /** The pid of the placeholder process that keeps the namespace alive until `release`. */
  readonly pid: number;
  /** A command prefix that runs the remaining arguments in the namespace, as this process's user. */
  readonly enter: readonly [string, ...string[]];
  /**
   * Ends the placeholder process. Call this once another process has entered the namespace, or when
   * the namespace is no longer needed.
   */
  release(): void;
}

/**
 * A placeholder script that keeps the namespace alive until its stdin closes. It also allows
 * binding to privileged ports, which cannot conflict with the host's services here.
 */
const placeholderScript = `{ echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start; } 2>/dev/null
echo "$$"
read -r line`;

/** The options of setpriv that switch from root to the user of slirp4netns. */
const asEgressUser = [
  `--reuid=${serviceUids.egress}`,
  `--regid=${serviceUids.egress}`,
  '--clear-groups',
];

/**
 * Creates a network namespace that a runner reuses for its attempts. Creating one per attempt would
 * account for a fifth of the sandbox's cost. Uses bwrap because it also brings up the loopback
 * device. If bwrap is missing or broken, unshare and ip do the same for the containers of an engine.
 *
 * Without root, the network namespace is owned by a new user namespace, in which slirp4netns runs
 * as uid 0 because it needs that to confine itself. The runner gets a nested user namespace with
 * its usual ids, so neither the runner nor a task has capabilities over the network.
 *
 * With root, the `egress` user creates a network with outbound access in the same way, so that
 * slirp4netns needs no capabilities over the host. The runner does not join that user namespace.
 *
 * @param hasEgress Whether `openEgress` will be called for this network.
 * @throws UNAVAILABLE if this process lacks permission or a required program is missing
 */
export async function makeEmptyNetwork(
  programs: Programs,
  { hasEgress = false } = {},
): Promise<EmptyNetwork> {
  try {
    return await startPlaceholder(programs, hasEgress, programs.bwrap);
  } catch (error) {
    if (!programs.bwrap || !programs.ip) throw error;
    return await startPlaceholder(programs, hasEgress, undefined).catch(() => {
      throw error;
    });
  }
}

async function startPlaceholder(
  programs: Programs,
  hasEgress: boolean,
  bwrap: string | undefined,
): Promise<EmptyNetwork> {
  const { ip = 'ip', nsenter, setpriv, sh, unshare } = programs;
  const unavailable = (details: string) =>
    new MusterError('UNAVAILABLE', 'cannot create a network namespace for the sandbox', {
      details,
    });
  if (!nsenter || !sh || !unshare) throw unavailable('nsenter, unshare or sh is not installed');
  const uid = process.getuid?.();
  const dropsRoot = uid === 0 && hasEgress;
  if (dropsRoot && !setpriv) throw noEgress('setpriv is not installed');
  const hasOwnUsers = uid !== 0 || hasEgress;
  const creator = bwrap
    ? [
        ...[bwrap, ...(hasOwnUsers ? ['--unshare-user', '--uid', '0', '--gid', '0'] : [])],
        // The placeholder needs this capability, in its own user namespace, to allow privileged ports.
        ...(dropsRoot ? ['--cap-add', 'CAP_NET_ADMIN'] : []),
        ...['--unshare-net', ...helperRootOptions(sh), '--'],
      ]
    : [
        ...[unshare, ...(hasOwnUsers ? ['--user', '--map-root-user'] : []), '--net', '--'],
        ...[sh, '-c', '"$0" link set lo up && exec "$@"', ip],
      ];
  const [program = '', ...options] =
    dropsRoot && setpriv ? [setpriv, ...asEgressUser, '--', ...creator] : creator;
  const child = startProgram(program, [...options, sh, '-c', placeholderScript], {
    stdio: ['pipe', 'pipe', 'pipe'],
    env: {},
  });
  const problem = text(child.stderr).catch(() => '');
  const ended = once(child, 'exit').then(
    async ([status]) =>
      `${bwrap ? 'bwrap' : 'unshare'} exited with status ${status}: ${(await problem).trim().slice(0, 200)}`,
    (error: unknown) => String(error),
  );
  child.stdin.on('error', () => undefined);
  const reportedPid = once(createInterface({ input: child.stdout }), 'line').then(([line]) =>
    Number(line),
  );
  const pid = await Promise.race([reportedPid, ended]);
  if (typeof pid === 'string') throw unavailable(pid);
  child.stderr.destroy();
  return { ...existingNetwork(programs, pid), release: () => child.stdin.end() };
}

/** The network namespace of a process that something else keeps alive. */
export function existingNetwork(
  { nsenter = 'nsenter', unshare = 'unshare' }: Programs,
  pid: number,
): EmptyNetwork {
  const uid = process.getuid?.();
  const gid = process.getgid?.();
  const asUser = [
    ...['--preserve-credentials', `--user=/proc/${pid}/ns/user`, '--'],
    ...[unshare, `--map-user=${uid}`, `--map-group=${gid}`],
  ];
  return {
    pid,
    enter: [nsenter, `--net=/proc/${pid}/ns/net`, ...(uid === 0 ? [] : asUser), '--'],
    release() {},
  };
}

/** The two ends of a pipe, as descriptors. */
export interface ExitPipe extends Disposable {
  /** For slirp4netns, which exits when the other end is closed. */
  readonly reader: number;
  /** For the runner, which keeps it open until it exits. */
  readonly writer: number;
}

/**
 * Creates the pipe that ends slirp4netns together with its runner, even if the daemon is dead by
 * then. Disposing of it closes this process's descriptors.
 *
 * @throws UNAVAILABLE if mkfifo is missing
 */
export async function openExitPipe({
  programs,
  attemptsDirectory,
}: Pick<ExecHost, 'programs' | 'attemptsDirectory'>): Promise<ExitPipe> {
  if (!programs.mkfifo) throw noEgress('mkfifo is not installed');
  const name = `.egress-${randomUUID()}`;
  using directory = Directory.open(attemptsDirectory);
  await runProgram(programs.mkfifo, ['-m', '600', join(attemptsDirectory, name)]);
  using opened = new DisposableStack();
  const open = (flags: number) =>
    opened.adopt(directory.openDescriptor(name, 'FIFO', flags), closeSync);
  try {
    const ends = { reader: open(constants.O_RDONLY), writer: open(constants.O_WRONLY) };
    const owned = opened.move();
    return { ...ends, [Symbol.dispose]: () => owned.dispose() };
  } finally {
    await directory.remove(name).catch(() => undefined);
  }
}

/**
 * Gives a network namespace outbound access. slirp4netns makes the connections from user space on
 * the host, so no routes, addresses or firewall rules are needed, and inbound connections are
 * impossible. The host's loopback addresses are unreachable.
 *
 * @param pid A process in the network namespace and in the user namespace that owns it.
 * @param uid The attempt's own uid, if it has one. It becomes the real uid of slirp4netns, which is
 *   then killed with the attempt.
 * @throws UNAVAILABLE if slirp4netns cannot be started
 */
export async function openEgress(
  programs: Programs,
  pid: number,
  uid: number | undefined,
  { reader }: Pick<ExitPipe, 'reader'>,
): Promise<void> {
  const { slirp4netns, nsenter, ip } = programs;
  if (!slirp4netns) throw noEgress('slirp4netns is not installed');
  if (!nsenter || !ip) throw noEgress('nsenter or ip (iproute2) is not installed');
  const options = [
    '--configure',
    `--cidr=${egress.range}`,
    '--mtu=65520',
    '--disable-host-loopback',
  ];
  const isolation = ['--enable-sandbox', '--enable-seccomp'];
  const command = [slirp4netns, ...options, ...isolation, '--ready-fd=3', '--exit-fd=4'];
  const [program, ...prefix] = withResolverFile(programs, pid, withoutRoot(programs, uid));
  const target = program === nsenter ? ['--netns-type=path', `/proc/${pid}/ns/net`] : [String(pid)];
  const child = startSurvivor(program, [...prefix, ...command, ...target, 'tap0'], {
    stdio: ['ignore', 'ignore', 'ignore', 'pipe', reader],
    env: {},
  });
  child.unref();
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  child.once('error', (error) => reject(noEgress(String(error))));
  child.once('exit', (status) =>
    reject(noEgress(`slirp4netns exited with status ${status}; run muster doctor`)),
  );
  child.stdio[3]?.once('data', () => resolve());
  await promise;
  await keepLoopbackLocal(nsenter, ip, pid);
}

/** Replaces /etc with one whose resolv.conf is the file $1. A link also shows later versions of that file. */
const resolverScript = `PATH=$0 file=$1; shift
mount -n -t tmpfs -o mode=755 tmpfs /etc || exit
case $file in
/run/*) ln -s "$file" /etc/resolv.conf ;;
*) : >/etc/resolv.conf && mount -n --bind "$file" /etc/resolv.conf ;;
esac && exec "$@"`;

/**
 * The sandbox of slirp4netns has only /etc and /run. If /etc/resolv.conf is a link that leaves them, as on
 * WSL 2 and NixOS, this runs the command in a mount namespace in which it does not.
 */
function withResolverFile(
  { nsenter = 'nsenter', unshare = 'unshare', sh = 'sh' }: Programs,
  pid: number,
  command: readonly [string, ...string[]],
): readonly [string, ...string[]] {
  let file: string;
  try {
    file = realpathSync('/etc/resolv.conf');
    const isDirect = file === resolvePath('/etc', readlinkSync('/etc/resolv.conf'));
    if (file.startsWith('/etc/') || (isDirect && file.startsWith('/run/'))) return command;
  } catch {
    // The file is missing, or is not a link.
    return command;
  }
  const wrapped = [
    unshare,
    '--mount',
    '--',
    sh,
    '-c',
    resolverScript,
    searchPath,
    file,
    ...command,
  ] as const;
  if (process.getuid?.() === 0) return wrapped;
  return [nsenter, `--target=${pid}`, '--preserve-credentials', '--user', '--', ...wrapped];
}

/**
 * Keeps packets for 127.0.0.0/8 inside the namespace. A socket that selects tap0, for example with
 * SO_BINDTODEVICE or IP_PKTINFO, ignores the routes of lo. slirp4netns would deliver its packets to
 * the host's loopback, because `--disable-host-loopback` covers only the gateway address.
 */
async function keepLoopbackLocal(nsenter: string, ip: string, pid: number): Promise<void> {
  const route = ['route', 'add', 'local', '127.0.0.0/8', 'dev', 'tap0', 'metric', '1'];
  const command = [...asOwnerOf(pid), ip, ...route];
  await runProgram(nsenter, command, { env: {} }).catch((error: unknown) => {
    throw noEgress(describeFailure(error));
  });
}

/**
 * Makes a namespace free the port of a closed connection at once, so that it can be reused. Its connections
 * end at slirp4netns, so no delayed segment can arrive. After a failure, it is only replaced more often.
 */
export async function skipTimeWait({ nsenter = 'nsenter', sh = 'sh' }: Programs, pid: number) {
  const script = 'echo 0 >/proc/sys/net/ipv4/tcp_max_tw_buckets';
  await runProgram(nsenter, [...asOwnerOf(pid), sh, '-c', script], { env: {} }).catch(() => {});
}

/** The options of nsenter for a command that configures the network of a process. */
function asOwnerOf(pid: number): string[] {
  const owner = process.getuid?.() === 0 ? [] : ['--preserve-credentials', '--user'];
  return [`--target=${pid}`, '--net', ...owner, '--'];
}

/**
 * Runs `"$@"` with a /dev/net/tun that every user can open. udev sets that mode on most machines.
 * Elsewhere, the script replaces the device file in its own mount namespace.
 */
const openTunScript = `mount=$1 mknod=$2 setpriv=$3; shift 3
if [ -w /dev/net/tun ] && ! "$setpriv" ${asEgressUser.join(' ')} -- "$0" -c '[ -w /dev/net/tun ]'; then
  "$mount" -n -t tmpfs -o mode=755 tmpfs /dev/net && "$mknod" -m 666 /dev/net/tun c 10 200 || exit
fi
exec "$setpriv" "$@"`;

/** Returns the command prefix for slirp4netns. With root, it switches to the egress user. */
function withoutRoot(
  { mknod = 'mknod', mount = 'mount', setpriv, sh, unshare }: Programs,
  realUid: number = serviceUids.egress,
): readonly [string, ...string[]] {
  if (!setpriv || !sh || !unshare) throw noEgress('setpriv, sh or unshare is not installed');
  if (process.getuid?.() !== 0) return [setpriv, '--'];
  const { egress: id } = serviceUids;
  const ids = [`--ruid=${realUid}`, `--euid=${id}`, `--regid=${id}`, '--clear-groups'];
  return [
    unshare,
    '--mount',
    '--',
    sh,
    '-c',
    openTunScript,
    sh,
    mount,
    mknod,
    setpriv,
    ...ids,
    '--',
  ];
}

function noEgress(details: string): MusterError {
  return new MusterError('UNAVAILABLE', 'cannot set up outbound network access for the sandbox', {
    details,
  });
}

/**
 * Whether the process's network namespace has no TCP sockets left. A socket in TIME_WAIT blocks its
 * port for a minute, which would affect the next attempt. The process itself must have no
 * connections.
 */
export function isNetworkIdle(pid: number): boolean {
  return /^TCP: inuse 0 orphan \d+ tw 0 /m.test(readNetworkFile(pid, 'sockstat'));
}

/** Whether slirp4netns still serves the process's network namespace. Its device disappears with it. */
export function isEgressOpen(pid: number): boolean {
  return readNetworkFile(pid, 'dev').includes('tap0:');
}

function readNetworkFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/net/${name}`, 'latin1');
  } catch {
    return '';
  }
}
