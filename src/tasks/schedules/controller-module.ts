/** Controller module for schedules. */
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { Queue } from '../controller/queue.ts';
import type { TaskOperations } from '../controller/tasks.ts';
import { schedules as scheduleEndpoints } from './api.ts';
import { Schedules, scheduleOperations } from './controller.ts';

interface SchedulesDeps {
  later(): { readonly queue: Queue; readonly tasks: TaskOperations };
}

export function schedulesModule({ store, clock }: ControllerContext, { later }: SchedulesDeps) {
  const schedules = new Schedules(store, clock, () => later().queue.wake());
  const module: ControllerModule = {
    start: () => schedules.start(),
    addEndpoints: (endpoints) =>
      endpoints.add(scheduleEndpoints, scheduleOperations({ ...later(), schedules, clock })),
  };
  return { ...module, schedules };
}
