import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readdir, readFile, readlink, stat } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  descendants,
  listPids,
  processUid,
  readProcessTable,
  sendSignal,
} from '../../lib/system/process-table.ts';
import { attemptsOf, processesWith } from './port-owners.ts';

/** A TCP port of that address that nobody listens on; for protocols that have to know theirs first. */
export async function freePort(host: string): Promise<number> {
  const server = createServer();
  server.listen(0, host);
  await once(server, 'listening');
  const address = server.address();
  server.close();
  await once(server, 'close');
  return typeof address === 'object' && address !== null ? address.port : 0;
}

/** Can these ports be had? Rejects with UNAVAILABLE. */
export async function checkPorts(host: string, ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    const server = createServer();
    server.listen(port, host);
    try {
      await once(server, 'listening');
    } catch (error) {
      throw toMusterError(error);
    }
    server.close();
    await once(server, 'close');
  }
}

/** Does somebody listen on that TCP port already? */
export async function isPortTaken(host: string, port: number): Promise<boolean> {
  const server = createServer();
  try {
    server.listen({ host, port, exclusive: true });
    await once(server, 'listening');
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EADDRINUSE';
  }
  server.close();
  await once(server, 'close');
  return false;
}

/** What the kernel takes to free the ports of processes that were killed. */
const freeTries = 100;
const freeLookMs = 20;

/**
 * Tasks go on while their node is away, and those that may use its network could take its ports meanwhile: it
 * would never start again. So whoever has one of them is ended.
 *
 * @param attemptsDirectory of all attempts
 * @returns the names of those that were ended
 */
export async function takeBackPorts(
  { host, ports, attemptsDirectory }: Place,
  clock: Clock,
): Promise<readonly string[]> {
  const directory = join(attemptsDirectory, 'active');
  const sockets = await socketsAt(ports, [...tcpTables, 'udp', 'udp6']);
  // Who has a port and does not listen stands in no list: then it may be anybody in this network.
  const isHidden = sockets.length === 0 && (await areTaken(host, ports));
  if (sockets.length === 0 && !isHidden) return [];
  const end = process.getuid?.() === 0 ? endByUid : endByMark;
  const ended = await end(directory, isHidden ? undefined : sockets);
  for (let tries = 0; ended.length > 0 && tries < freeTries; tries++) {
    if (!(await areTaken(host, ports))) break;
    await pause(clock, freeLookMs);
  }
  return ended;
}

/** @param sockets undefined: any in this network */
async function endByUid(directory: string, sockets: readonly Socket[] | undefined) {
  const attempts = await attemptsByUid(directory);
  if (attempts.size === 0) return [];
  const suspects = sockets ? new Set(sockets.map(({ uid }) => uid)) : await uidsInNetwork();
  const ended = [...attempts].filter(([uid]) => suspects.has(uid));
  for (const [uid] of ended) await endUid(uid);
  return ended.map(([, name]) => name);
}

/** The same where attempts share the uid of the node. */
async function endByMark(directory: string, sockets: readonly Socket[] | undefined) {
  const names = new Set(await readdir(directory).catch(() => []));
  if (names.size === 0) return [];
  const inodes = sockets && new Set(sockets.map(({ inode }) => inode));
  const holders = await processesWith((inode) => inodes?.has(inode) ?? true);
  const own = await networkOf('self');
  const isHere = await Promise.all(holders.map(async (pid) => (await networkOf(pid)) === own));
  const ended = await attemptsOf(
    holders.filter((_, index) => isHere[index]),
    names,
  );
  const table = await readProcessTable();
  for (const top of ended.values()) {
    for (const pid of [top, ...descendants(table, top)]) sendSignal(pid, 'SIGKILL');
  }
  return [...ended.keys()];
}

interface Place {
  readonly host: string;
  readonly ports: readonly number[];
  readonly attemptsDirectory: string;
}

/** Names of unfinished attempts. A folder belongs to the group of its attempt until that has ended. */
async function attemptsByUid(directory: string): Promise<ReadonlyMap<number, string>> {
  const names = await readdir(directory).catch(() => []);
  const found = names.map(async (name) => {
    const { gid = 0 } = (await stat(join(directory, name)).catch(() => undefined)) ?? {};
    return [gid, name] as const;
  });
  return new Map((await Promise.all(found)).filter(([gid]) => gid !== 0));
}

async function areTaken(host: string, ports: readonly number[]): Promise<boolean> {
  return (await Promise.all(ports.map((port) => isPortTaken(host, port)))).includes(true);
}

const tcpTables = ['tcp', 'tcp6'] as const;
/** A socket of TCP that listens, and any of UDP. */
const openStates = ['0A', '07'];

export interface Socket {
  /** Whose it is. */
  readonly uid: number;
  /** Its number, by which it is known among the descriptors of processes. */
  readonly inode: number;
}

/** Those that listen there, at whatever address: see proc_net_tcp(5). */
export async function socketsAt(
  ports: readonly number[],
  names: readonly string[] = tcpTables,
): Promise<readonly Socket[]> {
  const read = (name: string) => readFile(`/proc/net/${name}`, 'latin1').catch(() => '');
  const tables = await Promise.all(names.map(read));
  const lines = tables.flatMap((table) => table.split('\n').slice(1));
  return lines.flatMap((line) => {
    const [, local = '', , state = '', , , , uid, , inode] = line.trim().split(/\s+/);
    const port = Number.parseInt(local.split(':')[1] ?? '', 16);
    const isMeant = openStates.includes(state) && ports.includes(port);
    return isMeant ? [{ uid: Number(uid), inode: Number(inode) }] : [];
  });
}

async function networkOf(pid: number | 'self'): Promise<string> {
  return await readlink(`/proc/${pid}/ns/net`).catch(() => '');
}

async function uidsInNetwork(): Promise<ReadonlySet<number>> {
  const own = await networkOf('self');
  const uids = new Set<number>();
  for (const pid of await listPids()) {
    const uid = processUid(pid);
    if (uid !== undefined && !uids.has(uid) && (await networkOf(pid)) === own) uids.add(uid);
  }
  return uids;
}

/** All its processes at once, so that none is started meanwhile. */
async function endUid(uid: number): Promise<void> {
  const ids = ['--reuid', String(uid), '--regid', String(uid), '--clear-groups', '--'];
  // It ends itself, too.
  await promisify(execFile)('setpriv', [...ids, 'sh', '-c', 'kill -s KILL -- -1']).catch(() => {});
}
