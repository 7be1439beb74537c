/** Controller module for the set of controllers. */
import type { Events } from '../../observability/events/controller.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import { controllers as controllerEndpoints } from './api.ts';
import { Controllers, type ControllersDeps, controllerOperations } from './controller.ts';
import type { Leadership } from './ports.ts';

export interface ControllersAdapters {
  readonly leadership: Leadership;
}

export function controllersModule(
  context: ControllerContext & ControllersAdapters,
  { events, later }: Pick<ControllersDeps, 'later'> & { readonly events: Events },
) {
  const controllers = new Controllers({
    ...context,
    later,
    onLeaderChanged(previous) {
      const { id, name } = context.node();
      const subject = { node: name, nodeId: id, taskId: null, at: context.clock.wallNow() };
      const cause = `${name} took over from ${previous.name}`;
      events.record([{ kind: 'cluster', what: 'leader_changed', cause, ...subject }]);
    },
  });
  const module: ControllerModule = {
    start: () => controllers.start(),
    stop: () => controllers.stop(),
    addEndpoints: (endpoints) =>
      endpoints.add(controllerEndpoints, controllerOperations(controllers)),
  };
  return { ...module, controllers };
}
