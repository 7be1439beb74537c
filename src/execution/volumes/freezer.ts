/**
 * Freezes workloads for a bounded time: with the cgroup v2 freezer if a workload has a cgroup of its own, and
 * otherwise with SIGSTOP.
 *
 * Invariant: before anything is frozen, it is listed in a file, and thaw.sh is running to read that file.
 */

import { once } from 'node:events';
import * as fs from 'node:fs';
import { MusterError } from '../../lib/errors.ts';
import { freezerOf, isRunning, setFrozen } from '../../lib/linux/cgroup-freezer.ts';
import { readControl } from '../../lib/linux/cgroups.ts';
import { startSurvivor } from '../../lib/linux/workload-scope.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import { descendants, readProcessTable, sendSignal } from '../../lib/system/process-table.ts';
import { systemPath } from '../../lib/system/programs.ts';
import thawScript from './thaw.sh' with { type: 'text' };

/** An attempt's name, and at least its topmost processes. */
export interface Writer {
  readonly name: string;
  readonly pids: readonly number[];
}

/** The list files of the freezes in progress. */
const activeLists = new Set<string>();

/** Keeps the end of a snapshot from thawing a cgroup that has been paused meanwhile. */
export function keepFrozen(group: string): void {
  for (const listFile of activeLists) {
    const lines = unlessFailed(() => fs.readFileSync(listFile, 'utf8'))?.split('\n') ?? [];
    if (!lines.includes(group)) continue;
    fs.writeFileSync(`${listFile}.new`, lines.filter((line) => line !== group).join('\n'), {
      mode: 0o600,
    });
    fs.renameSync(`${listFile}.new`, listFile);
  }
}

/** Runs `work` while the writers are frozen. Rejects with TIMEOUT if they had to be thawed before its end. */
export async function whileFrozen(
  writers: readonly Writer[],
  { listFile, limitMs, clock }: { listFile: string; limitMs: number; clock: Clock },
  work: (expired: AbortSignal) => Promise<void>,
): Promise<void> {
  const tooLong = new MusterError('TIMEOUT', `the copy needs a pause of over ${limitMs / 1000} s`);
  const expired = new AbortController();
  const deadlineMs = clock.now() + limitMs;
  const until = async (isDone: () => boolean) => {
    expired.signal.throwIfAborted();
    for (; !isDone(); await pause(clock, 1)) expired.signal.throwIfAborted();
  };
  fs.writeFileSync(listFile, '', { mode: 0o600 });
  const release = await startGuard(listFile, limitMs);
  const cancel = clock.after(limitMs, () => expired.abort(tooLong));
  activeLists.add(listFile);
  try {
    const others: Writer[] = [];
    const groups: string[] = [];
    for (const writer of writers) {
      const group = freezerOf(writer.pids[0] ?? 0);
      if (group === undefined) {
        others.push(writer);
        continue;
      }
      if (readControl(group, 'cgroup.freeze') === '0\n') fs.appendFileSync(listFile, `${group}\n`);
      setFrozen(group, true);
      groups.push(group);
      await until(() => !isRunning(group));
    }
    // Repeat, because a process can fork before it is stopped.
    for (let isComplete = others.length === 0; !isComplete;) {
      const running = (await processesOf(others)).filter((pid) => !isStopped(pid));
      isComplete = running.length === 0;
      for (const pid of running) {
        fs.appendFileSync(listFile, `${pid}\n`);
        sendSignal(pid, 'SIGSTOP');
        // A parent in vfork(2) stops only if its child can still run.
        await until(() => isStopped(pid));
      }
    }
    await work(expired.signal).finally(() => {
      if (expired.signal.aborted || clock.now() >= deadlineMs) throw tooLong;
    });
    if (groups.some((group) => readControl(group, 'cgroup.freeze') === '0\n'))
      throw new MusterError('CONFLICT', 'a paused workload was resumed during the copy; try again');
  } finally {
    cancel();
    await release();
    activeLists.delete(listFile);
    await thawListed(listFile);
  }
}

/** Thaws the workloads of a guard that was killed. */
export async function thawListed(listFile: string): Promise<void> {
  if (fs.existsSync(listFile)) await (await startGuard(listFile, 1000))();
}

async function startGuard(listFile: string, limitMs: number) {
  const args = ['-c', thawScript, 'sh', listFile, String(Math.ceil(limitMs / 1000))];
  const guard = startSurvivor('sh', args, { cwd: '/', env: { PATH: systemPath } });
  const exited = once(guard, 'exit');
  guard.stderr.resume();
  await Promise.race([once(guard.stdout, 'data'), exited]);
  return async () => {
    guard.stdin.on('error', () => {}).end();
    await exited;
  };
}

/** The writers' processes, including those that have entered their mount namespaces. Oldest first. */
async function processesOf(writers: readonly Writer[]): Promise<readonly number[]> {
  const table = await readProcessTable();
  const namespaceOf = (pid: number) => unlessFailed(() => fs.readlinkSync(`/proc/${pid}/ns/mnt`));
  const tops = writers.flatMap(({ pids }) => pids);
  const below = new Set(tops.flatMap((pid) => [pid, ...descendants(table, pid)]));
  const namespaces = new Set(tops.map(namespaceOf));
  for (const shared of [undefined, namespaceOf(1), namespaceOf(process.pid)])
    namespaces.delete(shared);
  return table
    .filter(({ pid }) => below.has(pid) || namespaces.has(namespaceOf(pid)))
    .toSorted((a, b) => a.startTicks - b.startTicks || a.pid - b.pid)
    .map(({ pid }) => pid);
}

/** Whether each thread has stopped or exited, so that no system call is in progress. */
function isStopped(pid: number): boolean {
  return (unlessFailed(() => fs.readdirSync(`/proc/${pid}/task`)) ?? []).every((thread) =>
    /\) [TtZX] [^)]*$/.test(readControl(`/proc/${pid}/task`, `${thread}/stat`) ?? ') X '),
  );
}

/** The inodes of the writers' shared writable mappings. A write to one need not change a file's times. */
export async function mappedInodes(writers: readonly Writer[]): Promise<readonly string[]> {
  const inodes = new Set<string>();
  for (const pid of await processesOf(writers)) {
    const maps = await fs.promises.readFile(`/proc/${pid}/maps`, 'latin1').catch(() => '');
    for (const [, inode = ''] of maps.matchAll(/^\S+ .w.s \S+ \S+ (\d+)/gm)) inodes.add(inode);
  }
  return [...inodes];
}

function unlessFailed<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
