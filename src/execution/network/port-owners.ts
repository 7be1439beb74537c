/** Finds the processes and attempts that hold given sockets, by scanning /proc. */
import { readlinkSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { nextTurn } from '../../lib/system/clock.ts';
import {
  attemptVariable,
  environmentValues,
  listPids,
  readProcessStat,
} from '../../lib/system/process-table.ts';

/**
 * Number of descriptors to read, in about half a millisecond, before yielding to the event loop.
 */
const readsPerTick = 200;

/** Selects sockets by inode number, as listed in /proc/net/tcp. */
type SocketFilter = (inode: number) => boolean;

/**
 * Returns this user's processes that hold a matching socket. Other users' descriptors are not
 * readable.
 */
export async function processesWithSocket(isMatch: SocketFilter): Promise<readonly number[]> {
  const found: number[] = [];
  let reads = 0;
  for (const pid of await listPids()) {
    for (const name of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
      reads += 1;
      if (reads % readsPerTick === 0) await nextTurn();
      const inode = socketAt(pid, name);
      if (inode === undefined || !isMatch(inode)) continue;
      found.push(pid);
      break;
    }
  }
  return found;
}

function socketAt(pid: number, fd: string): number | undefined {
  try {
    const [, inode] = /^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? [];
    return inode === undefined ? undefined : Number(inode);
  } catch {
    // The descriptor has been closed in the meantime.
    return undefined;
  }
}

/**
 * Finds the attempts that these processes belong to, on a node whose attempts share a uid. Returns
 * attempt name → pid of the attempt's outermost process. An attempt is identified by the
 * environment variable `attemptVariable`. Only the outermost ancestor's value is trusted, because
 * its descendants can set any value.
 *
 * @param names The names of all attempts.
 */
export async function attemptsOf(
  pids: readonly number[],
  names: ReadonlySet<string>,
): Promise<ReadonlyMap<string, number>> {
  const found = new Map<string, number>();
  for (const pid of pids) {
    let outermost: readonly [string, number] | undefined;
    for (let at = pid; at > 1; at = readProcessStat(at)?.parentPid ?? 0) {
      const marker = (await environmentValues([at], attemptVariable)).get(at);
      if (marker !== undefined && names.has(marker)) outermost = [marker, at];
    }
    if (outermost) found.set(...outermost);
  }
  return found;
}
