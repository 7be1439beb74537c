/**
 * Decides which problems the cluster has. The top bar counts them, and the overview lists them.
 *
 * A condition is a problem as soon as it is visible, without the hold time of its alert. It ends when the
 * condition clears, or when a user acknowledges or silences its alert.
 */

import { backupNeedsAttention } from '../../src/apps/volumes/model/backup-states.ts';
import type {
  AlertView,
  JobArrayView,
  ListedGpuView,
  NodeView,
  OutputOf,
  ServiceView,
  StatusView,
} from '../../src/client/client.ts';
import {
  driftSMax,
  failedDisks,
  isDown,
  isLinkSlow,
  isMemoryFull,
  nearlyFullDisks,
} from '../../src/core/nodes/inventory/model/node-columns.ts';
import { diskFailureTexts } from '../../src/domain/nodes/disk-failure.ts';
import { commandText } from '../../src/lib/command-text.ts';
import { remedyOf } from '../../src/observability/alerts/model/remedies.ts';
import { count, linkSpeed, percent, plural, sanitise } from './format.ts';
import { serviceHref } from './service-href.ts';

/** A job array that has failed is a problem for as long as the `tasks_failed` alert counts a failure. */
const failedArrayMs = 15 * 60_000;

export interface Problem {
  readonly text: string;
  readonly remedy?: string | null | undefined;
  readonly href: string;
  /** Something has stopped working, or an alert is firing. */
  readonly isSevere?: boolean;
  /** The alert rule that reports the same condition once it has lasted. */
  readonly rule?: AlertView['rule'];
  readonly mountPoint?: string | undefined;
}

export interface ClusterFacts {
  readonly store: StatusView['store'] | undefined;
  readonly alerts: readonly AlertView[];
  readonly services: readonly ServiceView[];
  readonly nodes: readonly NodeView[];
  readonly gpus: readonly ListedGpuView[];
  /** Newest first. */
  readonly arrays: readonly JobArrayView[];
  readonly backups: OutputOf<'GET /application-backups'>;
  readonly joinRequests: OutputOf<'GET /nodes/requests'>;
}

/** Whether a user has acknowledged or silenced the alert. */
export function isMuted(alert: AlertView): boolean {
  return alert.acknowledged_by !== null || alert.is_silenced;
}

export function isFiring(alert: AlertView): boolean {
  return alert.state === 'firing' && !alert.is_recovering;
}

export function problemsOf(facts: ClusterFacts, nowMs: number): readonly Problem[] {
  const { store, alerts, services, nodes, gpus, backups, joinRequests } = facts;
  const firing = alerts.filter(isFiring);
  const open = firing.filter((alert) => !isMuted(alert));
  const failing = services.filter(({ name, problems }) => {
    const own = firing.filter(({ service }) => service === name);
    return problems.length > 0 && (own.length === 0 || !own.every(isMuted));
  });
  const hasAlert = ({ rule, mountPoint }: Partial<Problem>, nodeId: string | null) =>
    firing.some((it) => it.rule === rule && it.node_id === nodeId && it.mount_point === mountPoint);
  const arrays = failedArrays(facts, nowMs);
  const failedInArrays = arrays.reduce((sum, { failed }) => sum + failed, 0);
  // The problem of a service or a job array is more precise than its alert.
  const isExplained = ({ rule, service, value }: AlertView) =>
    rule === 'tasks_failed'
      ? failedInArrays >= (value ?? 0)
      : failing.some(({ name }) => name === service);
  return [
    ...(store?.healthy === false ? [storeProblem(store.message)] : []),
    ...open.filter((alert) => !isExplained(alert)).map(alertProblem),
    ...failing.map(serviceProblem),
    ...nodes.flatMap((node) => nodeProblems(node, gpus).filter((it) => !hasAlert(it, node.id))),
    ...arrays.map(arrayProblem),
    ...backups
      .filter(
        ({ state }) => backupNeedsAttention(state) && !hasAlert({ rule: 'volume_backup' }, null),
      )
      .map(({ name, to, state }) => ({
        text: `Backup of ${name} to ${to}: ${state}`,
        href: '/backups',
      })),
    ...joinRequests
      .filter(({ state }) => state === 'opened' || state === 'revealed')
      .map(({ name }) => ({
        text: `${name} is waiting for approval to join`,
        remedy: 'Compare its verification digits, then approve or deny it.',
        href: '/nodes',
      })),
  ];
}

/**
 * Returns the job arrays that have failed recently, unless their owner has submitted them again. An
 * unfinished array can run for days, so its failures count only while the `tasks_failed` alert is open.
 */
function failedArrays({ arrays, alerts }: ClusterFacts, nowMs: number): readonly JobArrayView[] {
  const alert = alerts.find((it) => it.rule === 'tasks_failed' && isFiring(it));
  if (alert?.is_silenced) return [];
  const acknowledgedMs = alert?.acknowledged_at ? Date.parse(alert.acknowledged_at) : 0;
  const sinceMs = Math.max(nowMs - failedArrayMs, acknowledgedMs);
  return arrays.filter((array) => {
    if (array.failed === 0) return false;
    if (array.ended_at === null) return alert !== undefined && !isMuted(alert);
    const endedMs = Date.parse(array.ended_at);
    const isRepeatedBy = (other: JobArrayView) =>
      Date.parse(other.created_at) > endedMs &&
      other.owner === array.owner &&
      nameOf(other) === nameOf(array);
    return array.state === 'failed' && endedMs > sinceMs && !arrays.some(isRepeatedBy);
  });
}

function nameOf({ name, command }: JobArrayView): string {
  return name ?? commandText(command);
}

function arrayProblem(array: JobArrayView): Problem {
  const { id, failed, count: total } = array;
  const name = sanitise(nameOf(array));
  return {
    text: `Job array ${id}${name && ` (${name})`}: ${count(failed)} of ${plural(total, 'task')} failed`,
    remedy: 'Its page shows the errors, and can run the failed tasks again.',
    href: `/arrays/${id}`,
  };
}

function storeProblem(cause: string | null | undefined): Problem {
  return {
    text: 'The database is not writable',
    remedy: cause,
    href: '/controllers',
    isSevere: true,
  };
}

function alertProblem({ text, remedy, rule, node_id: nodeId }: AlertView): Problem {
  // The link replaces the remedy, which is a command that lists the same tasks.
  if (rule === 'tasks_failed') return { text, href: '/tasks?q=state:bad', isSevere: true };
  return { text, remedy, href: nodeId === null ? '/alerts' : `/nodes/${nodeId}`, isSevere: true };
}

function serviceProblem(service: ServiceView): Problem {
  const [first] = service.problems;
  const text = `Service ${service.name}: ${first?.message}`;
  return {
    text,
    remedy: first?.remedy,
    href: serviceHref(service),
    isSevere: service.ready === 0 && service.replicas > 0,
  };
}

export function nodeProblems(node: NodeView, gpus: readonly ListedGpuView[]): readonly Problem[] {
  const name = sanitise(node.name);
  const href = `/nodes/${node.id}`;
  const problem = (rule: AlertView['rule'], text: string, isSevere = false) => ({
    rule,
    text,
    remedy: remedyOf(rule, name),
    href,
    isSevere,
  });
  const isUp = !isDown(node);
  const lostGpus = gpus.filter((gpu) => gpu.node_id === node.id && gpu.state !== 'ok');
  return [
    !isUp && problem('node_offline', `${name} is ${node.state}`, node.state === 'offline'),
    ...failedDisks(node).map(({ mountPoint, failure }) => {
      const text = `the file system ${sanitise(mountPoint)} on ${name} ${diskFailureTexts[failure]}`;
      return { ...problem('disk_failed', text, true), mountPoint };
    }),
    ...nearlyFullDisks(node).map(({ mount_point: mountPoint, usage }) => {
      const disk = mountPoint === undefined ? 'task disk' : `file system ${sanitise(mountPoint)}`;
      return {
        ...problem('disk_full', `the ${disk} on ${name} is ${percent(usage)} full`),
        remedy: remedyOf('disk_full', name, mountPoint),
        mountPoint,
      };
    }),
    isMemoryFull(node) &&
      problem('memory_full', `memory on ${name} is ${percent(node.memory_usage)} full`),
    isUp &&
      Math.abs(node.clock_drift_s ?? 0) > driftSMax &&
      problem('clock_drift', `the clock on ${name} is off by ${node.clock_drift_s?.toFixed(0)} s`),
    isUp &&
      isLinkSlow(node) && {
        text: `the network link of ${name} runs at ${linkSpeed(node.nic_mbps)} instead of ${linkSpeed(node.nic_max_mbps)}`,
        remedy: 'Check its cable and its switch port.',
        href,
      },
    ...lostGpus.map(({ id, state }) =>
      problem(
        'gpu_lost',
        `GPU ${id} on ${name} ${state === 'lost' ? 'is lost' : 'has no driver'}`,
        true,
      ),
    ),
  ].filter((one) => one !== false);
}
