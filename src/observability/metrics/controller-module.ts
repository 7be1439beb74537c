/** Controller module for Prometheus metrics. */

import type { ProcessMonitor } from '../../lib/ports/process.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import { type Counts, PrometheusOperations, type PrometheusOperationsDeps } from './controller.ts';

export interface MetricsAdapters {
  readonly ownProcess: ProcessMonitor;
  /** The gossip counters of the local node. Empty while gossip is not running. */
  gossipCounts(): Counts;
}

type MetricsDeps = Omit<PrometheusOperationsDeps, 'clock' | keyof MetricsAdapters>;

export function metricsModule(
  { clock, ownProcess, gossipCounts }: ControllerContext & MetricsAdapters,
  deps: MetricsDeps,
) {
  const module: ControllerModule = {};
  return {
    ...module,
    operations: new PrometheusOperations({ ...deps, clock, ownProcess, gossipCounts }),
  };
}
