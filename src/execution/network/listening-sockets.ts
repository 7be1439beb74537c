/** Lists the listening sockets in /proc/net. */
import { readFile } from 'node:fs/promises';
import { ipToText } from '../../lib/ip-address.ts';

export const tcpTables = ['tcp', 'tcp6'] as const;
/** Socket states in /proc/net: listening for TCP, and unconnected for UDP. */
const openStates = ['0A', '07'];

export interface Socket {
  readonly address: string;
  readonly port: number;
  /** The socket's owner. */
  readonly uid: number;
  /** Identifies the socket among the file descriptors of processes. */
  readonly inode: number;
}

/**
 * Lists the sockets that listen on these ports at any address.
 * @param pid A process in the network namespace to search.
 */
export async function socketsAt(
  ports: readonly number[],
  names: readonly string[] = tcpTables,
  pid: number | 'self' = 'self',
): Promise<readonly Socket[]> {
  return (await listeningSockets(names, pid)).filter(({ port }) => ports.includes(port));
}

/** Lists the listening sockets in the network namespace of a process. See proc_net_tcp(5). */
export async function listeningSockets(
  names: readonly string[],
  pid: number | 'self',
): Promise<readonly Socket[]> {
  const read = (name: string) => readFile(`/proc/${pid}/net/${name}`, 'latin1').catch(() => '');
  const tables = await Promise.all(names.map(read));
  const lines = tables.flatMap((table) => table.split('\n').slice(1));
  return lines.flatMap((line) => {
    const [, local = '', , state = '', , , , uid, , inode] = line.trim().split(/\s+/);
    const [hexAddress = '', hexPort = ''] = local.split(':');
    const port = Number.parseInt(hexPort, 16);
    if (!openStates.includes(state)) return [];
    // The kernel prints an address as little-endian words.
    const address = ipToText(Buffer.from(hexAddress, 'hex').swap32());
    return address === undefined ? [] : { address, port, uid: Number(uid), inode: Number(inode) };
  });
}
