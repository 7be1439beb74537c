/** Controller module for the status of the cluster and of the controller itself. */

import type { Events } from '../../cluster/events/controller.ts';
import type { ControllerView } from '../../cluster/membership/enrolment/api.ts';
import type { LocalControllerHandle } from '../../cluster/membership/identity/ports.ts';
import type { ClusterCa } from '../../cluster/membership/pki/controller.ts';
import type { ControllersView } from '../../core/high-availability/api.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { Blobs } from '../../core/task-files/ports/blobs.ts';
import type { Retention } from '../../core/tasks/controller/retention.ts';
import type { Uploads } from '../../core/tasks/controller/uploads.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Alerts } from '../alerts/controller/alerts.ts';
import { cluster as clusterEndpoints, type StatusView } from './api.ts';
import { type ClusterOperationsDeps, clusterOperations, type TaskSummary } from './controller.ts';

interface ClusterDeps
  extends Pick<
    ClusterOperationsDeps,
    'services' | 'schedules' | 'arrays' | 'jobCounts' | 'onlyCopies'
  > {
  readonly ca: ClusterCa;
  readonly alerts: Alerts;
  readonly events: Events;
  readonly nodeDirectory: NodeDirectory;
  readonly tasks: TaskSummary;
  readonly retention: Retention;
  readonly uploads: Uploads;
  controllers(): readonly ControllerView[];
  backup(): StatusView['backup'];
  controllerStates(): ControllersView;
}

export function clusterModule(
  context: ControllerContext & { readonly blobs: Blobs },
  deps: ClusterDeps,
) {
  const { clock, store, boot, cluster, node, blobs, consoleOrigin } = context;
  const { alerts, events, tasks } = deps;
  const operations = clusterOperations({
    ...deps,
    clock,
    store,
    cluster,
    node,
    blobs,
    consoleOrigin,
  });
  const startedMs = clock.now();
  /**
   * The state of this controller process. If a cloned machine runs a second controller with the
   * same identity, this state decides which of the two keeps running.
   */
  const instance: LocalControllerHandle = {
    running: () => ({ boot, uptime_ms: Math.round(clock.now() - startedMs) }),
    get isIdle() {
      return tasks.isIdle;
    },
    onCloneDetected(at) {
      const { id, name } = node();
      const cause = `a copy of this controller was started and must stop; changes made on the copy remain at ${at}`;
      const subject = { node: name, nodeId: id, taskId: null, at: clock.wallNow() };
      events.record([{ kind: 'cluster', what: 'copy_found', cause, ...subject }]);
      alerts.onDuplicateController(at);
    },
  };
  const module: ControllerModule = {
    addEndpoints: (endpoints) => endpoints.add(clusterEndpoints, operations),
  };
  return { ...module, instance, status: async () => await operations.status({}, {}) };
}
