/** Controller module that serves the daemon logs of all nodes. */

import type { NodeLog } from '../../lib/ports/log.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import type { Logs } from '../../tasks/controller/logs/logs.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import { NodeLogOperations } from './controller.ts';

export interface NodeLogsAdapters {
  /** The log of the local daemon. */
  readonly nodeLog: NodeLog;
}

interface NodeLogsDeps {
  readonly queue: Queue;
  readonly logs: Logs;
  readonly quota: CallerQuota;
}

export function nodeLogsModule(
  { nodeLog, node }: ControllerContext & NodeLogsAdapters,
  { queue, logs, quota }: NodeLogsDeps,
) {
  const module: ControllerModule = {};
  return {
    ...module,
    operations: new NodeLogOperations({ queue, logs, nodeLog, node, readerQuota: quota }),
  };
}
