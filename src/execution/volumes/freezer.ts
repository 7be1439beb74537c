/**
 * Freezes workloads for a bounded time: with the cgroup v2 freezer if a workload has a cgroup of its own, and
 * otherwise with SIGSTOP.
 *
 * Invariant: before anything is frozen, it is listed in a file, and thaw.sh is running to read that file.
 */
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { locateCgroup, readControl } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import { descendants, readProcessTable, sendSignal } from '../../lib/system/process-table.ts';
import { startProgram, systemPath } from '../../lib/system/programs.ts';
import thawScript from './thaw.sh' with { type: 'text' };

/** An attempt's name, and at least its topmost processes. */
export interface Writer {
  readonly name: string;
  readonly pids: readonly number[];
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
  try {
    const others: Writer[] = [];
    for (const writer of writers) {
      const group = ownCgroupOf(writer);
      if (group === undefined) {
        others.push(writer);
        continue;
      }
      if (readControl(group, 'cgroup.freeze') === '0\n') fs.appendFileSync(listFile, `${group}\n`);
      fs.writeFileSync(join(group, 'cgroup.freeze'), '1');
      await until(() => !readControl(group, 'cgroup.events')?.includes('frozen 0'));
    }
    // Repeat, because a process can fork before it is stopped.
    for (let isComplete = others.length === 0; !isComplete; ) {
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
  } finally {
    cancel();
    await release();
    await thawListed(listFile);
  }
}

/** Thaws the workloads of a guard that was killed. */
export async function thawListed(listFile: string): Promise<void> {
  if (fs.existsSync(listFile)) await (await startGuard(listFile, 1000))();
}

async function startGuard(listFile: string, limitMs: number) {
  const args = ['-c', thawScript, 'sh', listFile, String(Math.ceil(limitMs / 1000))];
  const guard = startProgram('sh', args, { cwd: '/', env: { PATH: systemPath }, detached: true });
  const exited = once(guard, 'exit');
  guard.stderr.resume();
  await Promise.race([once(guard.stdout, 'data'), exited]);
  return async () => {
    guard.stdin.on('error', () => {}).end();
    await exited;
  };
}

/** Muster names a cgroup after its attempt, and Docker and Podman after the id of its container. */
function ownCgroupOf({ name, pids: [pid] }: Writer): string | undefined {
  const read = (path: string) => readControl('/proc', path) ?? '';
  const { mountPoint = '', path = '' } =
    locateCgroup(read('self/mounts'), read(`${pid}/cgroup`), '') ?? {};
  const parts = path.split('/');
  const isOwn = (part: string) =>
    (part === name || /[0-9a-f]{64}/.test(part)) && !read('self/cgroup').includes(part);
  const depth = parts.findIndex(isOwn) + 1;
  const group = join(mountPoint, ...parts.slice(0, depth));
  const isWritable = () => {
    fs.accessSync(join(group, 'cgroup.freeze'), fs.constants.W_OK);
    return true;
  };
  return depth > 0 && unlessFailed(isWritable) ? group : undefined;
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
