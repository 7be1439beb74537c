/** Controller module for job arrays. */
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { TaskNotifications } from '../controller/notifications.ts';
import type { Queue } from '../controller/queue.ts';
import type { Blobs } from '../ports/blobs.ts';
import { groups as groupEndpoints } from './api.ts';
import { Groups } from './controller/arrays.ts';
import { GroupOperations, type GroupOperationsDeps } from './controller/operations.ts';

interface ArraysDeps {
  readonly notifications: TaskNotifications;
  later(): { readonly queue: Queue } & Pick<
    GroupOperationsDeps,
    'tasks' | 'access' | 'admission' | 'uploads'
  >;
}

export function arraysModule(
  { store, clock, blobs }: ControllerContext & { readonly blobs: Blobs },
  { notifications, later }: ArraysDeps,
) {
  const groups = new Groups(store, () => later().queue.wake(), notifications);
  let created: GroupOperations | undefined;
  /** Returns the endpoint handlers. Call this only after all modules have been constructed. */
  const operations = () => {
    created ??= new GroupOperations({ ...later(), groups, store, clock, blobs });
    return created;
  };
  const module: ControllerModule = {
    start: () => groups.start(),
    addEndpoints: (endpoints) => endpoints.add(groupEndpoints, operations().endpoints),
  };
  return { ...module, groups, operations };
}
