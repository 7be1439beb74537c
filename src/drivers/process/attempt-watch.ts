import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../lib/ports/clock.ts';
import {
  descendants,
  type ProcessStat,
  readProcessMemory,
  readProcessTable,
} from '../../lib/system/process-table.ts';
import type { Usage } from '../../tasks/model/outcome.ts';
import type { DriverLoad } from '../ports.ts';
import type { Attempt } from './attempt.ts';
import { supervisorPid } from './attempt.ts';
import type { DiskUse } from './disk-usage.ts';

/** How often attempts are looked at; those that end sooner never are. */
const lookMs = 1000;
/** After this age an attempt's memory is sampled less often: the kernel keeps each process's peak. */
const youngMs = 10_000;
const oldSampleEvery = 5;
/** How often adopted attempts are looked at, of whose end no pipe tells. */
const adoptedLookMs = 250;

interface AttemptWatchDeps {
  readonly clock: Clock;
  readonly bootId: string;
  readonly attempts: ReadonlyMap<string, Attempt>;
  readonly disk: DiskUse;
  wakeHelpers(): void;
  /** The attempt wrote more than it may. */
  outputExceeded(attempt: Attempt): Promise<void>;
  /** Has an adopted attempt ended? Then it deals with that. */
  lookAfterAdopted(attempt: Attempt): Promise<void>;
  /** A look failed for a reason that should not exist. */
  failed(error: unknown): void;
}

/** Looks at running attempts from time to time; has no timer while there are none. */
export class AttemptWatch {
  readonly #deps: AttemptWatchDeps;
  #cancelLook: (() => void) | null = null;
  #cancelAdopted: (() => void) | null = null;
  #isStopped = false;
  #looks = 0;

  constructor(deps: AttemptWatchDeps) {
    this.#deps = deps;
  }

  /** To be called when an attempt was launched. */
  wake(): void {
    if (this.#isStopped || this.#cancelLook || this.#deps.attempts.size === 0) return;
    this.#cancelLook = this.#deps.clock.after(lookMs, () => void this.#look());
  }

  /** To be called when an attempt was adopted. */
  wakeForAdopted(): void {
    this.wake();
    if (this.#isStopped || this.#cancelAdopted) return;
    const look = () => void this.#lookAfterAdopted();
    this.#cancelAdopted = this.#deps.clock.after(adoptedLookMs, look);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelLook?.();
    this.#cancelAdopted?.();
  }

  /** Never rejects. */
  async #look(): Promise<void> {
    const { clock, attempts } = this.#deps;
    this.#looks += 1;
    this.#deps.wakeHelpers();
    const now = clock.now();
    const grown = [...attempts.values()].filter(({ startedMs }) => now - startedMs >= lookMs);
    const failed = (error: unknown) => this.#deps.failed(error);
    void this.#deps.disk.look(grown).catch(failed);
    try {
      const isSampled = this.#looks % oldSampleEvery === 0;
      const sampled = grown.filter(({ startedMs }) => isSampled || now - startedMs < youngMs);
      if (sampled.length > 0) {
        const table = await readProcessTable();
        for (const attempt of sampled) {
          const supervisor = supervisorPid(attempt, this.#deps.bootId);
          if (supervisor !== undefined) sampleProcesses(attempt, supervisor, table);
        }
      }
      for (const attempt of grown) {
        const sizeBytes = await outputSizeBytes(attempt.facts.directory);
        if (sizeBytes > attempt.facts.record.outputBytes) await this.#deps.outputExceeded(attempt);
      }
    } catch (error) {
      failed(error);
    }
    this.#cancelLook = null;
    this.wake();
  }

  /** Never rejects. */
  async #lookAfterAdopted(): Promise<void> {
    const adopted = [...this.#deps.attempts.values()].filter(({ facts }) => !facts.runner);
    try {
      await Promise.all(adopted.map((attempt) => this.#deps.lookAfterAdopted(attempt)));
    } catch (error) {
      this.#deps.failed(error);
    }
    this.#cancelAdopted = null;
    if (adopted.length > 0) this.wakeForAdopted();
  }
}

/** Bytes of the larger of stdout and stderr. */
async function outputSizeBytes(directory: string): Promise<number> {
  const sizes = await Promise.all(
    ['stdout', 'stderr'].map(async (stream) => {
      const found = await stat(join(directory, stream)).catch(() => undefined);
      return found?.isFile() ? found.size : 0;
    }),
  );
  return Math.max(...sizes);
}

/**
 * Looks at the memory and CPU time of what runs below the attempt's supervisor. The peak is the
 * largest sum seen, or the peak of one process alone, which the kernel keeps; shared pages count in
 * each process.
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

/** What is known now: counted by the control group, else as sampled. */
export function currentUsage(attempt: Attempt): Usage {
  const group = attempt.facts.group?.usage();
  const cpuMs = group?.cpuMs ?? attempt.sampledCpuMs;
  const memoryPeakBytes = group?.memoryPeakBytes ?? attempt.sampledMemoryPeakBytes;
  return {
    ...(cpuMs === undefined ? {} : { cpu_ms: Math.round(cpuMs) }),
    ...(memoryPeakBytes === undefined ? {} : { memory_peak_bytes: memoryPeakBytes }),
  };
}

/** What it uses at this moment: counted by the control group, else as sampled last. */
export function currentLoad(attempt: Attempt): DriverLoad {
  const group = attempt.facts.group?.usage();
  const cpuMs = group?.cpuMs ?? attempt.sampledCpuMs;
  const memoryBytes = group?.memoryBytes ?? attempt.sampledMemoryBytes;
  return {
    ...(cpuMs === undefined ? {} : { cpuMs }),
    ...(memoryBytes === undefined ? {} : { memoryBytes }),
  };
}
