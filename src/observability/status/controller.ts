/**
 * Controller handlers for the cluster-wide endpoints: the status summary and the cluster details.
 */

import type { ServiceHealth } from '../../apps/services/model/problems.ts';
import type { ControllerView } from '../../cluster/membership/enrolment/api.ts';
import type { Authority } from '../../cluster/membership/identity/ports.ts';
import type { ControllersView } from '../../core/high-availability/api.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { NodeStatus } from '../../core/scheduler/node-status.ts';
import type { Blobs } from '../../core/task-files/ports/blobs.ts';
import type { OnlyCopies } from '../../core/tasks/controller/only-copies.ts';
import type { Retention } from '../../core/tasks/controller/retention.ts';
import type { Uploads } from '../../core/tasks/controller/uploads.ts';
import type { ScheduleHealth } from '../../core/tasks/schedules/model.ts';
import type { ClusterRecord } from '../../domain/nodes/node-record.ts';
import type { TaskState } from '../../domain/tasks/states.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { ThisNode } from '../../platform/controller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { Alerts } from '../alerts/controller/alerts.ts';
import type { ClusterView, cluster as endpoints, StatusView } from './api.ts';

/** The part of the cluster status that the scheduler provides. */
export interface TaskSummary {
  /** Whether no task is unfinished. */
  readonly isIdle: boolean;
  counts(): Promise<Readonly<Partial<Record<TaskState, number>>>>;
  orphans(): readonly unknown[];
  storeHealth(): StatusView['store'];
}

/** Dependencies of `clusterOperations`. */
export interface ClusterOperationsDeps {
  readonly nodeDirectory: NodeDirectory;
  readonly tasks: TaskSummary;
  readonly arrays: { readonly backlog: number };
  readonly clock: Clock;
  readonly store: Store;
  readonly alerts: Alerts;
  readonly blobs: Blobs;
  readonly retention: Retention;
  readonly onlyCopies: Pick<OnlyCopies, 'byNode'>;
  readonly uploads: Pick<Uploads, 'accountBytesMax'>;
  readonly cluster: ClusterRecord;
  readonly ca: Pick<Authority, 'fingerprint'>;
  jobCounts(): NonNullable<StatusView['jobs']>;
  services(): readonly ServiceHealth[];
  schedules(): readonly ScheduleHealth[];
  node(): ThisNode;
  consoleOrigin(): string;
  backup(): StatusView['backup'];
  controllers(): readonly ControllerView[];
  controllerStates(): ControllersView;
}

/** Creates the handlers for cluster status and cluster details. */
export function clusterOperations(
  deps: ClusterOperationsDeps,
): Operations<typeof endpoints, unknown> {
  const {
    nodeDirectory,
    tasks,
    clock,
    alerts,
    blobs,
    retention,
    uploads,
    cluster,
    node,
    ca,
    controllers,
  } = deps;
  const startedMs = clock.now();
  return {
    async status() {
      const nodes = nodeDirectory.list();
      const online = nodes.filter(({ state }) => state === 'online');
      const { state: backupState, summary } = deps.backup();
      const counts = allCounts(await tasks.counts());
      return {
        cluster: { id: cluster.id, name: cluster.name },
        node: node(),
        controllers: controllerCounts(deps.controllerStates()),
        nodes: nodeCounts(nodes),
        tasks: { ...counts, queued: counts.queued + deps.arrays.backlog },
        jobs: deps.jobCounts(),
        services: serviceSummary(deps.services()),
        schedules: scheduleSummary(deps.schedules()),
        orphans: tasks.orphans().length,
        resources: resourceSums(online),
        footprint: footprintOf(online),
        alerts: { firing: alerts.firing.length, open: alerts.openCount },
        files: {
          count: blobs.usage.files,
          bytes: blobs.usage.bytes,
          bytes_max: retention.bytesMax,
          account_bytes_max: uploads.accountBytesMax,
          is_disk_low: blobs.isDiskLow,
        },
        only_copies: [...deps.onlyCopies.byNode()].map(([nodeId, ids]) => ({
          node: nodes.find(({ id }) => id === nodeId)?.name ?? nodeId,
          tasks: ids.length,
          task_id: ids[0] ?? '',
        })),
        backup: { state: backupState, summary },
        console_url: deps.consoleOrigin(),
        uptime_ms: Math.round(clock.now() - startedMs),
        store: tasks.storeHealth(),
      };
    },
    show: () => clusterView({ ...cluster, caFingerprint: ca.fingerprint }, controllers()),
  };
}

function serviceSummary(all: readonly ServiceHealth[]): StatusView['services'] {
  const isDown = ({ ready, wanted }: ServiceHealth) => ready === 0 && wanted > 0;
  return {
    total: all.length,
    up: all.filter(({ ready, problems }) => ready > 0 && problems.length === 0).length,
    down: all.filter(isDown).map(({ name }) => name),
    degraded: all.flatMap((one) => (one.problems.length > 0 && !isDown(one) ? one.name : [])),
    problems: all.flatMap(({ name, problems: [first] }) =>
      first ? { service: name, code: first.code, summary: first.summary } : [],
    ),
  };
}

function scheduleSummary(all: readonly ScheduleHealth[]): StatusView['schedules'] {
  return { total: all.length, failing: all.flatMap(({ name, problem }) => (problem ? name : [])) };
}

function controllerCounts({
  controllers,
  survives_failure,
}: ControllersView): StatusView['controllers'] {
  const online = controllers.filter((controller) => controller.online).length;
  return { total: controllers.length, online, survives_failure };
}

function nodeCounts(nodes: readonly NodeStatus[]): StatusView['nodes'] {
  const counts = { total: 0, joining: 0, online: 0, suspect: 0, offline: 0, left: 0 };
  for (const { state } of nodes) {
    if (state === 'removed') continue;
    counts.total += 1;
    counts[state] += 1;
  }
  return counts;
}

/** Sums the capacity and the reservations of the online nodes. */
function resourceSums(online: readonly NodeStatus[]): StatusView['resources'] {
  const sum = (of: (node: NodeStatus) => number) => sumOf(online.map(of));
  return {
    cpus_total: sum(({ capacity }) => capacity.milliCpus) / 1000,
    cpus_reserved: sum(({ reserved }) => reserved.milliCpus) / 1000,
    memory_total_bytes: sum(({ capacity }) => capacity.memoryBytes),
    memory_reserved_bytes: sum(({ reserved }) => reserved.memoryBytes),
    gpus_total: sum(({ gpuCount }) => gpuCount),
    gpus_reserved: sum(({ gpusHeld }) => gpusHeld),
  };
}

function footprintOf(online: readonly NodeStatus[]): StatusView['footprint'] {
  const footprints = online.map(({ metrics }) => metrics.muster);
  return {
    cpu_percent: Math.round(10 * sumOf(footprints.map((it) => it?.cpu_percent ?? 0))) / 10,
    memory_bytes: sumOf(footprints.map((it) => it?.memory_bytes ?? 0)),
  };
}

export function sumOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0);
}

/** Builds the API view of the cluster, with the current controller addresses. */
export function clusterView(
  cluster: ClusterRecord,
  controllers: readonly ControllerView[],
): ClusterView {
  return {
    id: cluster.id,
    name: cluster.name,
    domain: cluster.domain,
    created_at: isoTime(cluster.createdAt),
    ca_fingerprint: cluster.caFingerprint,
    controllers,
  };
}

/** Returns a count for every task state, with 0 for missing states. */
export function allCounts(
  counts: Readonly<Partial<Record<TaskState, number>>>,
): Record<TaskState, number> {
  return {
    pending: 0,
    queued: 0,
    assigned: 0,
    running: 0,
    completed: 0,
    failed: 0,
    cancelled: 0,
    timeout: 0,
    ...counts,
  };
}
