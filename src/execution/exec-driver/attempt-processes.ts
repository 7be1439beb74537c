/** Finds the processes of an attempt, and the attempt that a process belongs to. */

import { readlinkSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { sharedRead } from '../../lib/shared-read.ts';
import {
  attemptVariable,
  descendants,
  environmentValues,
  type ProcessStat,
  processUid,
  readProcessStat,
  readProcessTable,
} from '../../lib/system/process-table.ts';
import type { AttemptKey } from '../ports.ts';
import { isHelperCommand } from '../runtimes/host/confinement.ts';
import { idsPerContainer } from '../runtimes/runc/model/id-ranges.ts';
import { type Attempt, pidOfRunner } from './attempt.ts';
import type { ExecHost } from './host/host-types.ts';

/** One scan of the machine's processes. Their uids and environments are read on first use. */
class ProcessScan {
  readonly table: readonly ProcessStat[];
  #pidsByUid: Map<number | undefined, number[]> | undefined;
  #markers: Promise<Map<number, string>> | undefined;

  constructor(table: readonly ProcessStat[]) {
    this.table = table;
  }

  pidsOfUid(uid: number): readonly number[] {
    this.#pidsByUid ??= Map.groupBy(this.#pids, processUid);
    return this.#pidsByUid.get(uid) ?? [];
  }

  /** Returns the processes whose environment has the attempt's name in `attemptVariable`. */
  async pidsMarkedWith(name: string): Promise<readonly number[]> {
    this.#markers ??= environmentValues(this.#pids, attemptVariable);
    return [...(await this.#markers)].flatMap(([pid, marker]) => (marker === name ? [pid] : []));
  }

  get #pids(): number[] {
    return this.table.map(({ pid }) => pid).filter((pid) => pid !== process.pid);
  }
}

/**
 * Scans the processes. Concurrent callers share a scan, because signalling n attempts at once would
 * otherwise read the processes of all n attempts n times.
 */
export const scanProcesses = sharedRead(async () => new ProcessScan(await readProcessTable()));

/**
 * Remembers one process of each attempt for as long as both run. A scan reads every process of the machine,
 * which is too slow for each forwarded connection or health check.
 */
export class KnownProcesses {
  readonly #known = new WeakMap<Attempt, ProcessStat>();

  /** Returns the pid of the remembered process, or else of the one that `search` finds. */
  async pidOf(
    attempt: Attempt,
    search: () => Promise<ProcessStat | undefined>,
  ): Promise<number | undefined> {
    const known = attempt.hasEnded ? undefined : this.#known.get(attempt);
    const current = known && readProcessStat(known.pid);
    if (current && !current.isZombie && current.startTicks === known.startTicks) return known.pid;
    const found = await search();
    if (found) this.#known.set(attempt, found);
    return found?.pid;
  }
}

/**
 * Returns the pids of the processes in an attempt's sandbox, without bwrap's own two. The process
 * tree is: runner → bwrap → bwrap's init or the item runner → command → children.
 */
export function insideSandbox(
  table: readonly ProcessStat[],
  runnerPid: number,
  { facts: { record }, hasEnded }: Attempt,
): number[] {
  // The runner may have started its next attempt while the table was being read.
  if (hasEnded) return [];
  const childrenOf = (parents: readonly number[]) =>
    table.filter(({ parentPid }) => parents.includes(parentPid)).map(({ pid }) => pid);
  const inits = childrenOf(childrenOf([runnerPid]));
  const entered = record.terminal ? inits.flatMap((init) => enteredBeside(table, init)) : [];
  return [...inits, ...entered].flatMap((top) => descendants(table, top));
}

/**
 * Returns the processes that joined the sandbox from outside, such as terminals. Their parents are
 * not in the sandbox's PID namespace.
 */
function enteredBeside(table: readonly ProcessStat[], init: number): number[] {
  const namespace = pidNamespace(init);
  const inside = new Set(
    table.filter(({ pid }) => pidNamespace(pid) === namespace).map((it) => it.pid),
  );
  const tops = table.filter(({ pid, parentPid }) => inside.has(pid) && !inside.has(parentPid));
  return tops.map(({ pid }) => pid).filter((pid) => pid !== init);
}

function pidNamespace(pid: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/ns/pid`);
  } catch {
    return undefined;
  }
}

/**
 * Returns the pids of an attempt that shares the daemon's uid: the runner's descendants, plus
 * detached processes whose environment has the attempt's name in `attemptVariable`.
 */
export async function sharedUidProcesses(
  attempt: Attempt,
  runnerPid: number,
  scan: ProcessScan,
): Promise<Set<number>> {
  const marked = await scan.pidsMarkedWith(attempt.name);
  return new Set([...descendants(scan.table, runnerPid), ...marked]);
}

/**
 * Finds the attempt that a process belongs to, if any: by uid if attempts have their own uids,
 * otherwise by `attemptVariable` in its environment.
 */
export async function ownerOf(
  attempts: Iterable<Attempt>,
  pid: number,
): Promise<AttemptKey | undefined> {
  const all = [...attempts];
  const uid = processUid(pid);
  const byUid = all.find(({ facts }) => facts.uid !== undefined && facts.uid === uid);
  if (byUid) return byUid.facts.key;
  const byRange = all.find((attempt) => uid !== undefined && isContainerUser(attempt, uid));
  if (byRange) return byRange.facts.key;
  const shared = all.filter(({ facts }) => facts.uid === undefined);
  if (shared.length === 0) return undefined;
  const marker = (await environmentValues([pid], attemptVariable)).get(pid);
  return shared.find(({ name }) => name === marker)?.facts.key;
}

/** Whether a host id is in the range of the attempt's container. */
function isContainerUser({ facts: { record, uid } }: Attempt, hostId: number): boolean {
  const rootId = record.container?.rootId;
  if (rootId === undefined || uid === undefined) return false;
  return hostId >= rootId && hostId < rootId + idsPerContainer;
}

/** Returns the processes in the attempt's sandbox, excluding those of bwrap. */
export async function sandboxProcesses(host: ExecHost, attempt: Attempt) {
  const runnerPid = pidOfRunner(attempt, host.bootId);
  if (runnerPid === undefined) return [];
  const table = (await scanProcesses()).table.filter(({ isZombie }) => !isZombie);
  const inside = new Set(insideSandbox(table, runnerPid, attempt));
  return table.filter(({ pid }) => inside.has(pid));
}

/** Returns the processes of an attempt without a sandbox, except the runner, lease guard and supervisor. */
export async function hostProcesses(host: ExecHost, attempt: Attempt) {
  const runnerPid = pidOfRunner(attempt, host.bootId);
  if (runnerPid === undefined) return [];
  const scan = await scanProcesses();
  const table = scan.table.filter(({ isZombie }) => !isZombie);
  const { uid } = attempt.facts;
  const all =
    uid === undefined
      ? await sharedUidProcesses(attempt, runnerPid, scan)
      : new Set(scan.pidsOfUid(uid));
  // Exclude the lease guard and its `sleep` child. The guard is a fork of the runner, so both
  // have the same command line.
  const children = table.filter(({ parentPid }) => parentPid === runnerPid);
  const runnerCommand = await commandLine(runnerPid);
  for (const { pid } of children) {
    const command = await commandLine(pid);
    if (attempt.facts.record.isConfined && isHelperCommand(command)) all.delete(pid);
    if (command !== runnerCommand) continue;
    for (const guard of [pid, ...descendants(table, pid)]) all.delete(guard);
  }
  return table.filter(({ pid }) => pid !== runnerPid && all.has(pid));
}

async function commandLine(pid: number): Promise<string> {
  return readFile(`/proc/${pid}/cmdline`, 'latin1').catch(() => '');
}
