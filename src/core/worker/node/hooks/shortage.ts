/**
 * Protects the machine's memory from jobs without a limit, and reports the failures that the machine's lack
 * of memory or disk space has caused.
 *
 * With swap, a machine thrashes long before the kernel kills anything. When little memory is available, this
 * hook therefore kills the youngest such job of the account that uses the most. It spares the only job, and
 * any job that could not run again. If that account has no other, the kernel chooses.
 */

import { memoryReserveOf } from '../../../../domain/nodes/resources.ts';
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import type { AttemptReasonCode } from '../../../../domain/tasks/outcome.ts';
import {
  companyFractionMin,
  hasMemoryLimit,
  isInterruptedByShortage,
} from '../../../../domain/tasks/shortage.ts';
import type { WorkerDriver } from '../../../../execution/ports.ts';
import { errorText } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { Probe } from '../../../nodes/inventory/ports.ts';
import type { AttemptHook, ExitedAttempt, LiveAttempt } from '../attempt-hook.ts';
import { type AttemptReport, withReason } from '../attempt-report.ts';

const pollMs = 500;
/** Killing a smaller job would not relieve the machine. */
const jobBytesMin = 32 << 20;
/** A failure this soon after an OOM kill can be its result, if the job's cgroup does not count kills. */
const killWindowMs = 2000;
/** How many of the machine's OOM kills are remembered. */
const killsMax = 1000;
/** A kill that frees this part of the memory was not at the limit of a small container. */
const largeKillFraction = 1 / 4;
/** How shells and runtimes report a killed child. */
const killMessage = /\b(Killed|SIGKILL)\b/;
/** A disk with less space is full. */
const fullDiskBytes = 1 << 20;
/** A program that reports a full disk has often deleted its file already, so this much may be free again. */
const lowDiskBytes = 1 << 30;

export interface ShortageDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly driver: Pick<WorkerDriver, 'usage' | 'signal'>;
  readonly probe: Pick<Probe, 'memory' | 'diskFreeBytes'>;
}

interface Job {
  readonly assignment: Assignment;
  /** On the monotonic clock. Infinity until the command has started. */
  startedMs: number;
}

const bytesOf = (jobs: readonly { readonly bytes: number }[]) =>
  jobs.reduce((sum, { bytes }) => sum + bytes, 0);

/** An OOM kill anywhere on the machine, which includes those at the limit of any cgroup. */
interface Kill {
  /** When it was noticed, on the monotonic clock. */
  readonly atMs: number;
  /** The least memory that was available shortly before it. */
  readonly availableBytes: number;
  /** How much more was available afterwards. Infinity if the machine had none to spare. */
  readonly freedBytes: number;
}

export function shortageHook(deps: ShortageDeps): AttemptHook {
  const guard = new MemoryGuard(deps);
  return {
    name: 'shortage',
    launched: (attempt) => guard.watch(attempt, Number.POSITIVE_INFINITY),
    started: (attempt) => guard.watch(attempt, deps.clock.now() - attempt.ageMs),
    async exited(attempt, report) {
      const { assignment, exit, isUnfinished } = attempt;
      const wasStopped = guard.takeStopped(assignment);
      const hasOwnCause = report.outcome.reason_code !== undefined || exit.interrupted;
      if (report.isSuccess)
        return guard.hasLostProcess(attempt, report) ? withLostProcess(assignment, report) : report;
      if (isUnfinished || hasOwnCause) return report;
      if (!isInterruptedByShortage(assignment.spec)) return report;
      if (wasStopped)
        return blamed(report, 'out_of_memory', 'stopped: the machine had almost no memory left');
      if (!hasMemoryLimit(assignment.spec) && guard.wasKilledByKernel(attempt, report))
        return blamed(
          report,
          'out_of_memory',
          report.failure ?? 'OOM killed: the machine had no memory left',
        );
      const isFull = await hasFilledDisk(deps, report);
      return isFull
        ? blamed(report, 'disk_full', report.failure ?? 'the disk of the node was full')
        : report;
    },
  };
}

/** A shell reports the status of a pipeline's last program, which has received only part of its input. */
function withLostProcess({ spec }: Assignment, report: AttemptReport): AttemptReport {
  const reason = 'OOM killed one of its processes: the machine had no memory left';
  const failed = isInterruptedByShortage(spec)
    ? blamed(report, 'out_of_memory', reason)
    : { ...withReason(report, reason), failure: reason };
  return { ...failed, isSuccess: false };
}

function blamed(report: AttemptReport, code: AttemptReasonCode, reason: string): AttemptReport {
  const { outcome } = withReason(report, reason);
  return { ...report, failure: reason, outcome: { ...outcome, reason_code: code } };
}

async function hasFilledDisk({ probe }: ShortageDeps, report: AttemptReport): Promise<boolean> {
  const isReported = /no space left on device/i.test(stderrOf(report));
  return (await probe.diskFreeBytes()) < (isReported ? lowDiskBytes : fullDiskBytes);
}

function stderrOf({ outcome }: AttemptReport): string {
  return Buffer.from(outcome.stderr?.tail_base64 ?? '', 'base64').toString();
}

/** Polls the machine's memory while jobs are running. */
class MemoryGuard {
  readonly #deps: ShortageDeps;
  /** By task id. */
  readonly #jobs = new Map<string, Job>();
  /** The task whose job is being killed. Only one is at a time, because its memory is freed slowly. */
  #stoppedId: string | null = null;
  #isPolling = false;
  #oomKills = 0;
  #kills: readonly Kill[] = [];
  /** The results of the polls that can precede a kill within `killWindowMs`. */
  #recentAvailableBytes: readonly number[] = [];

  constructor(deps: ShortageDeps) {
    this.#deps = deps;
  }

  watch({ assignment, finished }: LiveAttempt, startedMs: number): void {
    const { taskId, spec } = assignment;
    if (spec.lifetime === 'service') return;
    const known = this.#jobs.get(taskId);
    if (known) known.startedMs = Math.min(known.startedMs, startedMs);
    else {
      this.#jobs.set(taskId, { assignment, startedMs });
      finished.addEventListener('abort', () => this.#jobs.delete(taskId), { once: true });
    }
    if (this.#isPolling) return;
    this.#oomKills = this.#deps.probe.memory?.()?.oomKills ?? 0;
    this.#pollLater();
  }

  /** Whether this guard has killed the attempt. Call it once, after the exit. */
  takeStopped({ taskId }: Assignment): boolean {
    if (this.#stoppedId !== taskId) return false;
    this.#stoppedId = null;
    return true;
  }

  /** Without a count for the job, the evidence is a kill on the machine just before a plausible failure. */
  wasKilledByKernel({ exit: { usage, signal } }: ExitedAttempt, report: AttemptReport): boolean {
    if (usage.oom_kills !== undefined) return true;
    // A script whose child was killed exits with a status of its own.
    const hasKill = signal === 'SIGKILL' || killMessage.test(stderrOf(report));
    // The machine also counts the kills at other cgroups' limits. A silent failure is therefore blamed on
    // it only if it has just had less room than the job was using.
    const peakBytes = usage.anon_peak_bytes ?? 0;
    const wasShort = peakBytes >= Math.max(jobBytesMin, Math.min(...this.#recentAvailableBytes));
    if (!hasKill && !wasShort) return false;
    this.#measure();
    return this.#killsWithin(killWindowMs).length > 0;
  }

  /**
   * Whether the kernel has probably killed a process of a job that exited with 0. Without a count for the
   * job, the evidence is a kill on the machine while it ran, which its shell has reported or which fits its
   * size.
   */
  hasLostProcess({ assignment: { spec }, exit }: ExitedAttempt, report: AttemptReport): boolean {
    const isExempt = spec.on_oom === 'continue' || spec.lifetime === 'service' || spec.terminal;
    if (exit.countsOomKills || isExempt) return false;
    const hasKill = killMessage.test(stderrOf(report));
    const peakBytes = hasMemoryLimit(spec) ? 0 : (exit.usage.anon_peak_bytes ?? 0);
    const ranMs = exit.endedAt - exit.startedAt;
    if (!hasKill && peakBytes < jobBytesMin && ranMs < pollMs) return false;
    const { totalBytes = Infinity } = this.#measure() ?? {};
    const fitsSize = ({ availableBytes, freedBytes }: Kill) =>
      peakBytes >= Math.max(jobBytesMin, availableBytes) && freedBytes >= peakBytes / 2;
    // A program can grow and be killed between two samples of its size. Its pipeline then ends soon.
    const isLarge = ({ freedBytes }: Kill) => freedBytes >= largeKillFraction * totalBytes;
    return (
      this.#killsWithin(ranMs + killWindowMs).some((kill) => hasKill || fitsSize(kill)) ||
      (!hasMemoryLimit(spec) && this.#killsWithin(Math.min(ranMs, killWindowMs)).some(isLarge))
    );
  }

  #killsWithin(ms: number): readonly Kill[] {
    const nowMs = this.#deps.clock.now();
    return this.#kills.filter(({ atMs }) => nowMs - atMs < ms);
  }

  #measure() {
    const memory = this.#deps.probe.memory?.();
    if (memory && memory.oomKills > this.#oomKills) {
      const availableBytes = Math.min(memory.availableBytes, ...this.#recentAvailableBytes);
      const wasExhausted = availableBytes < memoryReserveOf(memory.totalBytes);
      const freedBytes = wasExhausted ? Infinity : memory.availableBytes - availableBytes;
      const kill = { atMs: this.#deps.clock.now(), availableBytes, freedBytes };
      this.#kills = [...this.#kills.slice(1 - killsMax), kill];
    }
    this.#oomKills = memory?.oomKills ?? this.#oomKills;
    return memory;
  }

  #pollLater(): void {
    this.#isPolling = this.#jobs.size > 0;
    if (this.#isPolling) this.#deps.clock.after(pollMs, () => void this.#poll());
  }

  /** Never rejects. */
  async #poll(): Promise<void> {
    try {
      const memory = this.#jobs.size > 0 ? this.#measure() : undefined;
      const recent = this.#recentAvailableBytes.slice(-killWindowMs / pollMs);
      this.#recentAvailableBytes = memory ? [...recent, memory.availableBytes] : [];
      if (memory && memory.availableBytes < memoryReserveOf(memory.totalBytes))
        await this.#relieve(memory.totalBytes);
    } catch (error) {
      this.#deps.log.warn('the memory of jobs could not be checked', { problem: errorText(error) });
    }
    this.#pollLater();
  }

  async #relieve(totalBytes: number): Promise<void> {
    const { driver, log } = this.#deps;
    if (this.#stoppedId !== null) return;
    const started = [...this.#jobs.values()].filter(({ startedMs }) => Number.isFinite(startedMs));
    const measured = await Promise.all(
      started.map(async (job) => {
        const usage = await driver.usage(job.assignment);
        return { ...job, bytes: usage.anon_peak_bytes ?? usage.memory_peak_bytes ?? 0 };
      }),
    );
    const running = measured.filter(({ assignment }) => this.#jobs.has(assignment.taskId));
    const large = running.filter(({ bytes }) => bytes >= jobBytesMin);
    const usedBytes = bytesOf(large);
    // If the jobs hold so little, other programs have caused the shortage.
    if (large.length < 2 || usedBytes < memoryReserveOf(totalBytes)) return;
    // The account comes first, so that sparing a job never moves the cost to another account.
    const accounts = Map.groupBy(running, ({ assignment }) => assignment.account);
    const [heaviest = []] = [...accounts.values()].sort((a, b) => bytesOf(b) - bytesOf(a));
    // Such a job comes last. It would not run here again, although it may finish once the others have gone.
    const isAlone = ({ bytes }: { bytes: number }) =>
      usedBytes - bytes < companyFractionMin * totalBytes;
    const [youngest] = large
      .filter((job) => heaviest.includes(job))
      .filter(({ assignment: { spec } }) => isInterruptedByShortage(spec))
      .filter(({ assignment: { spec } }) => spec.restart !== 'no' && !hasMemoryLimit(spec))
      .sort((a, b) => Number(isAlone(a)) - Number(isAlone(b)) || b.startedMs - a.startedMs);
    if (youngest === undefined) return;
    const { taskId, attempt } = youngest.assignment;
    log.info('stopping the youngest job, because little memory is available', { taskId, attempt });
    this.#stoppedId = taskId;
    await driver.signal({ taskId, attempt }, 'SIGKILL').catch((error: unknown) => {
      this.#stoppedId = null;
      throw error;
    });
  }
}
