/** Controller module that finds the records of an API request. */
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import type { NodeLogsAdapters } from '../logs/controller-module.ts';
import { requests } from './api.ts';
import { type RequestSearchDeps, searchRequest } from './controller.ts';

interface RequestsDeps
  extends Pick<RequestSearchDeps, 'access' | 'nodeDirectory' | 'logs' | 'events'> {
  /** The quota shared by all log readers. */
  readonly quota: CallerQuota;
}

export function requestsModule(
  { store, clock, nodeLog, node }: ControllerContext & NodeLogsAdapters,
  { quota, ...sources }: RequestsDeps,
): ControllerModule {
  const deps = { ...sources, store, clock, nodeLog, node };
  return {
    addEndpoints: (endpoints) =>
      endpoints.add(requests, {
        logs: ({ id }, { caller, abortSignal }) =>
          quota.withSlot(caller, () => searchRequest(deps, caller, id, abortSignal())),
      }),
  };
}
