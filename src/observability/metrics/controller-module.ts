/** Controller module for Prometheus metrics. */

import type { ProcessMonitor } from '../../lib/ports/process.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { type Counts, PrometheusOperations, type PrometheusOperationsDeps } from './controller.ts';

export interface MetricsAdapters {
  readonly ownProcess: ProcessMonitor;
  readonly telemetry: Pick<Telemetry, 'exportSpans' | 'dropped'>;
  /** The gossip counters of the local node. Empty while gossip is not running. */
  gossipCounts(): Counts;
}

type MetricsDeps = Omit<PrometheusOperationsDeps, 'node' | keyof MetricsAdapters>;

export function metricsModule(
  { node, ownProcess, telemetry, gossipCounts }: ControllerContext & MetricsAdapters,
  deps: MetricsDeps,
) {
  const module: ControllerModule = {};
  return {
    ...module,
    operations: new PrometheusOperations({
      ...deps,
      node,
      ownProcess,
      telemetry,
      gossipCounts,
    }),
  };
}
