/** Controller module for usage reports. It also restores the run history that placement learns from. */
import type { Enrolment } from '../../../cluster/membership/enrolment/controller/enrolment.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Queue } from '../controller/queue.ts';
import { usage as usageEndpoints } from './api.ts';
import { Usage } from './controller.ts';

export function usageModule(
  { store, clock, log }: ControllerContext,
  { queue, enrolment }: { readonly queue: Queue; readonly enrolment: Pick<Enrolment, 'node'> },
): ControllerModule {
  const usage = new Usage({
    store,
    clock,
    log,
    meterUsage: () => queue.meterUsage(),
    nodeNameOf: (nodeId) => enrolment.node(nodeId)?.name ?? nodeId,
  });
  let restoring = Promise.resolve();
  return {
    start() {
      usage.start();
      // Restore in the background, because a failover must not wait for it.
      restoring = queue.restoreRunHistory().catch((error: unknown) => {
        log.warn('failed to restore the run history', { problem: toMusterError(error).message });
      });
    },
    async stop() {
      await restoring;
      await usage.stop();
    },
    addEndpoints: (endpoints) =>
      endpoints.add(usageEndpoints, { report: (query) => usage.report(query) }),
  };
}
