/** Controller module for the set of controllers. */
import type { Events } from '../../cluster/events/controller.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { controllers as controllerEndpoints } from './api.ts';
import {
  Controllers,
  type ControllersDeps,
  controllerOperations,
  NamePublisher,
} from './controller.ts';
import type { CreateNameResponder, Leadership } from './ports.ts';

export interface ControllersAdapters {
  readonly leadership: Leadership;
  readonly nameResponder: CreateNameResponder;
  holdsLease(): boolean;
}

interface ControllersModuleDeps
  extends Pick<ControllersDeps, 'enrolment' | 'nodeDirectory' | 'links' | 'broadcastClusterInfo'> {
  readonly events: Events;
  isService(name: string): boolean;
  /** Called with a description of each change of leader that no admin requested. */
  onFailover(description: string): void;
}

export function controllersModule(
  context: ControllerContext & ControllersAdapters,
  { events, isService, onFailover, ...deps }: ControllersModuleDeps,
) {
  const members = () => deps.enrolment.listNodes().filter(({ state }) => state === 'active');
  const names = new NamePublisher({
    ...context,
    ownerOf(name) {
      if (members().some((node) => node.name === name)) return 'node';
      return isService(name) ? 'service' : null;
    },
    isMemberAddress: (address) => members().some(({ addresses }) => addresses.includes(address)),
  });
  const controllers = new Controllers({
    ...context,
    ...deps,
    names,
    onLeaderChanged({ previousName, at }, isNewFailover) {
      const { id, name } = context.node();
      const subject = { node: name, nodeId: id, taskId: null, at };
      const cause = `${name} took over from ${previousName}`;
      events.record([{ kind: 'cluster', what: 'leader_changed', cause, ...subject }]);
      if (isNewFailover) onFailover(cause);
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
