/** Measures the resource usage of the current process. */
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { usableMemoryBytes } from '../linux/process-limits.ts';
import type { ProcessMonitor, ProcessUsage } from '../ports/process.ts';

/** Sampling interval of the event loop monitor. */
const resolutionMs = 20;

/** Reads this process's usage through the Node.js APIs. */
export class NodeProcess implements ProcessMonitor {
  readonly memoryBytesMax = usableMemoryBytes();
  #delay: ReturnType<typeof monitorEventLoopDelay> | undefined;

  read(): ProcessUsage {
    const { user, system } = process.cpuUsage();
    return {
      residentBytes: process.memoryUsage.rss(),
      cpuSeconds: (user + system) / 1e6,
      ...this.#readDelay(),
    };
  }

  stop(): void {
    this.#delay?.disable();
    this.#delay = undefined;
  }

  #readDelay(): Pick<ProcessUsage, 'eventLoopDelayP99Seconds'> {
    if (this.#delay === undefined) {
      this.#delay = monitorEventLoopDelay({ resolution: resolutionMs });
      this.#delay.enable();
      return {};
    }
    if (this.#delay.count === 0) return {};
    // The histogram records the time between samples, so subtract the sampling interval.
    const lateMs = Math.max(0, this.#delay.percentile(99) / 1e6 - resolutionMs);
    this.#delay.reset();
    return { eventLoopDelayP99Seconds: lateMs / 1000 };
  }
}
