/** Controller module for job arrays. */

import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Blobs } from '../../task-files/ports/blobs.ts';
import type { Queue } from '../controller/queue.ts';
import { arrays as arrayEndpoints } from './api.ts';
import type { EndNotifier } from './controller/arrays.ts';
import { JobArrays } from './controller/arrays.ts';
import { ArrayOperations, type ArrayOperationsDeps } from './controller/operations.ts';
import type { OutputStorage } from './controller/throttle.ts';

interface ArraysDeps {
  readonly notifications: EndNotifier;
  later(): { readonly queue: Queue; readonly outputStorage: OutputStorage } & Pick<
    ArrayOperationsDeps,
    'tasks' | 'access' | 'admission' | 'blobAccess' | 'files'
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
    roomFor: (array) => later().outputStorage.roomFor(array),
    setDiskWanted: (isWanted) => later().outputStorage.setDiskWanted(isWanted),
    holdsOutputs: (id, endedAt) => later().outputStorage.holdsOutputs(id, endedAt),
    scan: () => later().outputStorage.scan(),
  });
  let created: ArrayOperations | undefined;
  /** Returns the endpoint handlers. Call this only after all modules have been constructed. */
  const operations = () => {
    created ??= new ArrayOperations({ ...later(), arrays, store, clock, blobs, secretBox });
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
