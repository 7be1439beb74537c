/** Controller module for job arrays. */

import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Blobs } from '../../task-files/ports/blobs.ts';
import type { Queue } from '../controller/queue.ts';
import { arrays as arrayEndpoints } from './api.ts';
import { JobArrays } from './controller/arrays.ts';
import { ArrayOperations, type ArrayOperationsDeps } from './controller/operations.ts';
import type { EndNotifier } from './controller/reconciler.ts';
import type { InputStorage } from './controller/streams.ts';
import type { OutputStorage } from './controller/throttle.ts';

interface ArraysDeps {
  readonly notifications: EndNotifier;
  later(): { readonly queue: Queue; readonly arrayStorage: OutputStorage & InputStorage } & Pick<
    ArrayOperationsDeps,
    | 'tasks'
    | 'taskSubmissions'
    | 'taskRetries'
    | 'taskRemovals'
    | 'access'
    | 'admission'
    | 'blobAccess'
    | 'files'
    | 'logs'
  >;
}

export function arraysModule(
  {
    store,
    clock,
    blobs,
    secretBox,
  }: ControllerContext & { readonly blobs: Blobs } & Pick<ArrayOperationsDeps, 'secretBox'>,
  { notifications, later }: ArraysDeps,
) {
  const arrays = new JobArrays(store, () => later().queue.wake(), notifications, {
    roomFor: (array) => later().arrayStorage.roomFor(array),
    adviceFor: (owner, limit) => later().arrayStorage.adviceFor?.(owner, limit),
    setDiskWanted: (bytes) => later().arrayStorage.setDiskWanted(bytes),
    holdsOutputs: (id, endedAt) => later().arrayStorage.holdsOutputs(id, endedAt),
    scan: () => later().arrayStorage.scan(),
    onSpent: (owner, hashes) => later().arrayStorage.onSpent(owner, hashes),
  });
  let created: ArrayOperations | undefined;
  /** Returns the endpoint handlers. Call this only after all modules have been constructed. */
  const operations = () => {
    created ??= new ArrayOperations({
      ...later(),
      storage: later().arrayStorage,
      arrays,
      store,
      clock,
      blobs,
      secretBox,
    });
    return created;
  };
  const module: ControllerModule = {
    start: () => arrays.start(),
    linkHandlers: {
      rank_start_request: async (request, nodeId) => operations().barrier.arrive(request, nodeId),
    },
    addEndpoints: (endpoints) => endpoints.add(arrayEndpoints, operations().endpoints),
  };
  return { ...module, arrays, operations };
}
