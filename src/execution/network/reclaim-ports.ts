/** Reclaims the node's own ports by killing the attempts that have bound them. */

import { readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  descendants,
  listPids,
  processUid,
  readProcessTable,
  sendSignal,
} from '../../lib/system/process-table.ts';
import { runProgram } from '../../lib/system/programs.ts';
import { isPortTaken } from './free-port.ts';
import { type Socket, socketsAt, tcpTables } from './listening-sockets.ts';
import { attemptsOf, processesWithSocket } from './port-owners.ts';

/** Limits the wait for the kernel to release the ports of killed processes. */
const releasePollsMax = 100;
const freePollMs = 20;

/**
 * Kills the attempts that hold any of the node's ports. Tasks keep running while the daemon is
 * down, and one that shares the host network could bind its ports and prevent it from ever
 * restarting.
 *
 * @param attemptsDirectory The parent directory of all attempts.
 * @returns The names of the killed attempts.
 */
export async function reclaimPorts(
  { host, ports, attemptsDirectory }: ReclaimOptions,
  clock: Clock,
): Promise<readonly string[]> {
  const directory = join(attemptsDirectory, 'active');
  const sockets = await socketsAt(ports, [...tcpTables, 'udp', 'udp6']);
  // /proc/net omits sockets that are bound but not listening. If a port is taken and no socket is
  // listed, any attempt on the host network could be holding it.
  const isHidden = sockets.length === 0 && (await areTaken(host, ports));
  if (sockets.length === 0 && !isHidden) return [];
  const kill = process.getuid?.() === 0 ? killByUid : killByMarker;
  const killed = await kill(directory, isHidden ? undefined : sockets);
  for (let tries = 0; killed.length > 0 && tries < releasePollsMax; tries++) {
    if (!(await areTaken(host, ports))) break;
    await pause(clock, freePollMs);
  }
  return killed;
}

/**
 * Kills the attempts whose uids own the sockets, and returns their names.
 * @param sockets If undefined, every attempt on the host network is killed.
 */
async function killByUid(directory: string, sockets: readonly Socket[] | undefined) {
  const attempts = await attemptsByUid(directory);
  if (attempts.size === 0) return [];
  const suspects = sockets ? new Set(sockets.map(({ uid }) => uid)) : await uidsInNetwork();
  const killed = [...attempts].filter(([uid]) => suspects.has(uid));
  for (const [uid] of killed) await killUid(uid);
  return killed.map(([, name]) => name);
}

/** Like `killByUid`, for nodes whose attempts share the daemon's uid. */
async function killByMarker(directory: string, sockets: readonly Socket[] | undefined) {
  using active = Directory.find(directory);
  const names = new Set(await active?.list().catch(() => []));
  if (names.size === 0) return [];
  const inodes = sockets && new Set(sockets.map(({ inode }) => inode));
  const holders = await processesWithSocket((inode) => inodes?.has(inode) ?? true);
  const hostNetwork = await networkOf('self');
  const isOnHostNetwork = await Promise.all(
    holders.map(async (pid) => (await networkOf(pid)) === hostNetwork),
  );
  const killed = await attemptsOf(
    holders.filter((_, index) => isOnHostNetwork[index]),
    names,
  );
  const table = await readProcessTable();
  for (const top of killed.values()) {
    for (const pid of [top, ...descendants(table, top)]) sendSignal(pid, 'SIGKILL');
  }
  return [...killed.keys()];
}

interface ReclaimOptions {
  readonly host: string;
  readonly ports: readonly number[];
  readonly attemptsDirectory: string;
}

/**
 * Maps uids to the names of unfinished attempts. Until an attempt ends, its directory's gid equals
 * its uid.
 */
async function attemptsByUid(directory: string): Promise<ReadonlyMap<number, string>> {
  using active = Directory.find(directory);
  const names = (await active?.list().catch(() => undefined)) ?? [];
  const found = names.map((name) => [active?.stat(name)?.gid ?? 0, name] as const);
  return new Map(found.filter(([gid]) => gid !== 0));
}

async function areTaken(host: string, ports: readonly number[]): Promise<boolean> {
  return (await Promise.all(ports.map((port) => isPortTaken(host, port)))).includes(true);
}

async function networkOf(pid: number | 'self'): Promise<string> {
  return await readlink(`/proc/${pid}/ns/net`).catch(() => '');
}

async function uidsInNetwork(): Promise<ReadonlySet<number>> {
  const hostNetwork = await networkOf('self');
  const uids = new Set<number>();
  for (const pid of await listPids()) {
    const uid = processUid(pid);
    if (uid !== undefined && !uids.has(uid) && (await networkOf(pid)) === hostNetwork)
      uids.add(uid);
  }
  return uids;
}

/** Kills all processes of a uid with one system call, so that none can fork in between. */
async function killUid(uid: number): Promise<void> {
  const ids = ['--reuid', String(uid), '--regid', String(uid), '--clear-groups', '--'];
  // The shell kills itself too, so ignore its exit status.
  await runProgram('setpriv', [...ids, 'sh', '-c', 'kill -s KILL -- -1']).catch(() => {});
}
