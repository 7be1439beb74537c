import { readlinkSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { nextTurn } from '../../lib/system/clock.ts';
import {
  attemptVariable,
  environmentValues,
  listPids,
  readProcessStat,
} from '../../lib/system/process-table.ts';

/** Descriptors read per turn of the event loop: about half a millisecond. */
const readsPerTurn = 200;

/** Is it this socket? By the number that also /proc/net/tcp gives it. */
type IsMeant = (inode: number) => boolean;

/** Processes of this user that have such a socket. Those of others keep theirs to themselves. */
export async function processesWith(isMeant: IsMeant): Promise<readonly number[]> {
  const found: number[] = [];
  let reads = 0;
  for (const pid of await listPids()) {
    const directory = `/proc/${pid}/fd`;
    for (const name of await readdir(directory).catch(() => [])) {
      reads += 1;
      if (reads % readsPerTurn === 0) await nextTurn();
      const inode = socketAt(`${directory}/${name}`);
      if (inode === undefined || !isMeant(inode)) continue;
      found.push(pid);
      break;
    }
  }
  return found;
}

function socketAt(path: string): number | undefined {
  try {
    const [, inode] = /^socket:\[(\d+)\]$/.exec(readlinkSync(path)) ?? [];
    return inode === undefined ? undefined : Number(inode);
  } catch {
    // It was closed meanwhile.
    return undefined;
  }
}

/**
 * The attempts to which these processes belong where no uid tells, each with its outermost process. That one
 * bears the mark which it was started with; those further in can bear what they like.
 *
 * @param names of all attempts
 */
export async function attemptsOf(
  pids: readonly number[],
  names: ReadonlySet<string>,
): Promise<ReadonlyMap<string, number>> {
  const found = new Map<string, number>();
  for (const pid of pids) {
    let outermost: readonly [string, number] | undefined;
    for (let at = pid; at > 1; at = readProcessStat(at)?.parentPid ?? 0) {
      const mark = (await environmentValues([at], attemptVariable)).get(at);
      if (mark !== undefined && names.has(mark)) outermost = [mark, at];
    }
    if (outermost) found.set(...outermost);
  }
  return found;
}
