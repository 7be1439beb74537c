/** Polls running attempts for resource usage, limit violations and the exit of adopted attempts. */

import type { Usage } from '../../domain/tasks/outcome.ts';
import { setFrozen } from '../../lib/linux/cgroup-freezer.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import {
  descendants,
  type ProcessStat,
  readProcessMemory,
  readProcessTable,
} from '../../lib/system/process-table.ts';
import type { DriverLoad } from '../ports.ts';
import { type Attempt, supervisorPid } from './attempt.ts';
import type { DiskUsageMonitor } from './disk-usage.ts';
import { markLogs } from './output/mark-logs.ts';
import { largestLogBytes } from './output/oldest-output.ts';

/** Poll interval. Attempts that end sooner than this are never polled. */
const pollMs = 1000;
/**
 * Attempts younger than this are sampled on every poll. Older ones are sampled less often, which is
 * safe because the kernel tracks each process's peak memory.
 */
const frequentSamplingMs = 10_000;
const pollsPerSlowSample = 5;
/** Poll interval for adopted attempts, which have no pipe to report their exit. */
export const adoptedPollMs = 250;

interface AttemptWatchDeps {
  readonly clock: Clock;
  readonly bootId: string;
  readonly attempts: ReadonlyMap<string, Attempt>;
  readonly disk: DiskUsageMonitor;
  wakeHelpers(): void;
  /** Called when an attempt exceeds its output limit. */
  outputExceeded(attempt: Attempt): Promise<void>;
  /** Checks whether an adopted attempt has ended, and finalises it if so. */
  checkAdopted(attempt: Attempt): Promise<void>;
  /** Called when a poll fails unexpectedly. */
  failed(error: unknown): void;
}

/** Polls running attempts periodically. No timer is active while there are none. */
export class AttemptWatch {
  readonly #deps: AttemptWatchDeps;
  #cancelPoll: (() => void) | null = null;
  #cancelAdopted: (() => void) | null = null;
  #isStopped = false;
  #polls = 0;

  constructor(deps: AttemptWatchDeps) {
    this.#deps = deps;
  }

  /** Starts polling if it is not already running. Call this after an attempt is launched. */
  wake(): void {
    if (this.#isStopped || this.#cancelPoll || this.#deps.attempts.size === 0) return;
    this.#cancelPoll = this.#deps.clock.after(pollMs, () => void this.#poll());
  }

  /**
   * Like `wake`, and also starts polling for the exit of adopted attempts. Call this after an
   * adoption.
   */
  wakeForAdopted(): void {
    this.wake();
    if (this.#isStopped || this.#cancelAdopted) return;
    const poll = () => void this.#pollAdopted();
    this.#cancelAdopted = this.#deps.clock.after(adoptedPollMs, poll);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPoll?.();
    this.#cancelAdopted?.();
  }

  /** Never rejects. */
  async #poll(): Promise<void> {
    const { clock, attempts } = this.#deps;
    this.#polls += 1;
    this.#deps.wakeHelpers();
    const now = clock.now();
    const mature = [...attempts.values()].filter(({ startedMs }) => now - startedMs >= pollMs);
    const failed = (error: unknown) => this.#deps.failed(error);
    void this.#deps.disk.measure(mature).catch(failed);
    try {
      // The guard of a volume snapshot may have read its list just before `keepFrozen` changed it.
      for (const { frozenGroup } of attempts.values())
        if (frozenGroup) setFrozen(frozenGroup, true);
      const isSampled = this.#polls % pollsPerSlowSample === 0;
      const sampled = mature.filter(
        ({ startedMs }) => isSampled || now - startedMs < frequentSamplingMs,
      );
      if (sampled.length > 0) {
        const table = await readProcessTable();
        for (const attempt of sampled) {
          const supervisor = supervisorPid(attempt, this.#deps.bootId);
          if (supervisor !== undefined) sampleProcesses(attempt, supervisor, table);
        }
      }
      await Promise.all([...attempts.values()].map(({ facts }) => markLogs(facts.directory)));
      for (const attempt of mature) {
        const sizeBytes = largestLogBytes(attempt.facts.directory);
        if (sizeBytes > attempt.facts.record.outputBytes) await this.#deps.outputExceeded(attempt);
      }
    } catch (error) {
      failed(error);
    }
    this.#cancelPoll = null;
    this.wake();
  }

  /** Never rejects. */
  async #pollAdopted(): Promise<void> {
    const adopted = [...this.#deps.attempts.values()].filter(({ facts }) => !facts.runner);
    try {
      await Promise.all(adopted.map((attempt) => this.#deps.checkAdopted(attempt)));
    } catch (error) {
      this.#deps.failed(error);
    }
    this.#cancelAdopted = null;
    if (adopted.length > 0) this.wakeForAdopted();
  }
}

/**
 * Samples the memory and CPU time of the supervisor's descendants. Peak memory is the largest sum
 * seen, or the kernel's peak for any single process if that is higher. Shared pages count once per
 * process.
 */
function sampleProcesses(
  attempt: Attempt,
  supervisor: number,
  table: readonly ProcessStat[],
): void {
  const members = new Set(descendants(table, supervisor));
  let residentBytes = 0;
  let peakBytes = 0;
  let cpuMs = 0;
  for (const process of table) {
    if (!members.has(process.pid)) continue;
    cpuMs += process.cpuMs;
    const memory = readProcessMemory(process.pid);
    residentBytes += memory?.residentBytes ?? 0;
    peakBytes = Math.max(peakBytes, memory?.peakBytes ?? 0);
  }
  attempt.sampledMemoryBytes = residentBytes;
  const before = attempt.sampledMemoryPeakBytes ?? 0;
  attempt.sampledMemoryPeakBytes = Math.max(before, residentBytes, peakBytes);
  attempt.sampledCpuMs = Math.max(attempt.sampledCpuMs ?? 0, cpuMs);
}

/** Cumulative usage so far, from the cgroup if there is one and otherwise from samples. */
export function currentUsage(attempt: Attempt): Usage {
  const group = attempt.facts.group?.usage();
  const cpuMs = group?.cpuMs ?? attempt.sampledCpuMs;
  const memoryPeakBytes = group?.memoryPeakBytes ?? attempt.sampledMemoryPeakBytes;
  return {
    ...(cpuMs === undefined ? {} : { cpu_ms: Math.round(cpuMs) }),
    ...(memoryPeakBytes === undefined ? {} : { memory_peak_bytes: memoryPeakBytes }),
  };
}

/** Current usage, from the cgroup if there is one and otherwise from the latest sample. */
export function currentLoad(attempt: Attempt): DriverLoad {
  const group = attempt.facts.group?.usage();
  const cpuMs = group?.cpuMs ?? attempt.sampledCpuMs;
  const memoryBytes = group?.memoryBytes ?? attempt.sampledMemoryBytes;
  return {
    ...(cpuMs === undefined ? {} : { cpuMs }),
    ...(memoryBytes === undefined ? {} : { memoryBytes }),
  };
}
