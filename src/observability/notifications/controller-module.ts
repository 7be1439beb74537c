/** Controller module for notifications about finished tasks and job arrays. */

import type { Events } from '../../cluster/events/controller.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { AlertChannel } from '../alerts/ports.ts';
import { browserChannel, TaskNotifications } from './controller.ts';

interface NotificationsAdapters {
  readonly alertChannels: readonly AlertChannel[];
}

export function notificationsModule(
  context: ControllerContext & NotificationsAdapters,
  { events }: { readonly events: Events },
) {
  const { store, clock, log, cluster, alertChannels, consoleOrigin } = context;
  const notifications = new TaskNotifications({
    store,
    clock,
    log,
    channels: [...alertChannels, browserChannel(clock, (all) => events.record(all))],
    cluster: { id: cluster.id, name: cluster.name },
    consoleOrigin,
  });
  const module: ControllerModule = {
    start: () => notifications.start(),
    stop: () => notifications.stop(),
  };
  return { ...module, notifications };
}
