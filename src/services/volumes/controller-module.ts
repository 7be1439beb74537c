/** Controller module for volumes and caches. */
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { Starters } from '../../tasks/controller/spec-references.ts';
import type { TaskOperations } from '../../tasks/controller/tasks.ts';
import type { AccountOf } from '../../tasks/model/scheduler/active-tasks.ts';
import type { Services } from '../controller/services.ts';
import { volumes as volumeEndpoints } from './api.ts';
import { Volumes, volumeOperations } from './controller.ts';

interface VolumesDeps {
  readonly accountOf: AccountOf;
  later(): Starters & {
    readonly services: Services;
    readonly queue: Queue;
    readonly tasks: TaskOperations;
  };
}

export function volumesModule(
  { store, clock }: ControllerContext,
  { accountOf, later }: VolumesDeps,
) {
  const projectOf = (groupId: string) =>
    later().services.all.find(({ id }) => id === groupId)?.project;
  const volumes = new Volumes(store, clock, accountOf, projectOf);
  const module: ControllerModule = {
    start: () => volumes.start(),
    addEndpoints(endpoints) {
      const deps = later();
      endpoints.add(
        volumeEndpoints,
        volumeOperations({ ...deps, volumes, links: deps.queue.links }),
      );
    },
  };
  return { ...module, volumes };
}
