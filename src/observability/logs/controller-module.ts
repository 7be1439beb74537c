/** Controller module that serves the daemon logs of all nodes. */

import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { Logs } from '../../core/tasks/controller/logs/logs.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import { NodeLogOperations } from './controller.ts';

export interface NodeLogsAdapters {
  /** The log of the local daemon. */
  readonly nodeLog: NodeLog;
}

interface NodeLogsDeps {
  readonly nodeDirectory: NodeDirectory;
  readonly logs: Logs;
  readonly quota: CallerQuota;
}

export function nodeLogsModule(
  { nodeLog, node }: ControllerContext & NodeLogsAdapters,
  { nodeDirectory, logs, quota }: NodeLogsDeps,
) {
  const module: ControllerModule = {};
  return {
    ...module,
    operations: new NodeLogOperations({ nodeDirectory, logs, nodeLog, node, readerQuota: quota }),
  };
}
