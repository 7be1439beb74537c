/**
 * Decides which problems the cluster has, and their order. The console and `muster status` both
 * show this list. Its texts can contain control characters.
 *
 * A condition is a problem as soon as it is visible, without the hold time of its alert. It ends when the
 * condition clears, or when a user acknowledges or silences its alert.
 */

import { isAfterStart } from '../apps/services/model/problems.ts';
import { serviceHref } from '../apps/services/model/service-href.ts';
import { backupNeedsAttention } from '../apps/volumes/model/backup-states.ts';
import { speedLabel } from '../core/nodes/inventory/model/network-link.ts';
import {
  driftSMax,
  failedDisks,
  isDown,
  isLinkSlow,
  isMemoryFull,
  nearlyFullDisks,
} from '../core/nodes/inventory/model/node-columns.ts';
import { diskFailureTexts } from '../domain/nodes/disk-failure.ts';
import { commandText } from '../lib/command-text.ts';
import { counted } from '../lib/counted-names.ts';
import { remedyOf } from '../observability/alerts/model/remedies.ts';
import { isServiceRule } from '../observability/alerts/model/rules.ts';
import type {
  AlertView,
  GpuView,
  JobArrayView,
  NodeView,
  OutputOf,
  ServiceView,
  StatusView,
} from './client.ts';

/** A job array that has failed is a problem for as long as the `tasks_failed` alert counts a failure. */
const failedArrayMs = 15 * 60_000;

/** The problems come from the newest job arrays, up to this number. */
export const arraysMax = 100;
const nameLengthMax = 200;

/** The kinds of harm, worst first. A node that is down often explains a service that is down. */
const harms = ['lost_data', 'node_down', 'service_down', 'other'] as const;
type Harm = (typeof harms)[number];

const harmOfRule: Readonly<Partial<Record<AlertView['rule'], Harm>>> = {
  data_loss: 'lost_data',
  disk_failed: 'lost_data',
  node_offline: 'node_down',
  controller_unreachable: 'node_down',
  service_down: 'service_down',
  virtual_ip_lost: 'service_down',
};

type GpuState = Pick<GpuView, 'id' | 'node_id'> & {
  /** See `gpuProblemOf`. */
  readonly problem: string | null;
};

export interface Problem {
  readonly text: string;
  readonly remedy?: string | null | undefined;
  /** The console's page about the problem. */
  readonly href: string;
  /** The console's page with the log that explains a crash. */
  readonly logHref?: string;
  /** The default is `other`. */
  readonly harm?: Harm | undefined;
  /** Something has stopped working, or an alert is firing. */
  readonly isSevere?: boolean;
  /** The alert rule that reports the same condition once it has lasted. */
  readonly rule?: AlertView['rule'];
  readonly mountPoint?: string | undefined;
}

export interface ClusterFacts {
  readonly store: StatusView['store'] | undefined;
  readonly alerts: readonly AlertView[];
  readonly silences: OutputOf<'GET /alerts/silences'>;
  readonly services: readonly ServiceView[];
  readonly nodes: readonly NodeView[];
  readonly gpus: readonly GpuState[];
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

/** Failed tasks are part of everyday work, so the alert that counts them only sends notifications. */
export function countsAsProblem({ rule }: AlertView): boolean {
  return rule !== 'tasks_failed';
}

/** Returns the problems of the cluster, with the most harmful first. */
export function problemsOf(facts: ClusterFacts, nowMs: number): readonly Problem[] {
  const { store, alerts, silences, services, nodes, gpus, backups, joinRequests } = facts;
  const firing = alerts.filter(isFiring);
  const open = firing.filter((alert) => countsAsProblem(alert) && !isMuted(alert));
  const failing = services.filter(({ name, problems }) => {
    const own = firing.filter((alert) => isAboutService(alert, name));
    return problems.length > 0 && (own.length === 0 || !own.every(isMuted));
  });
  const hasAlert = ({ rule, mountPoint }: Partial<Problem>, nodeId: string | null) =>
    firing.some((it) => it.rule === rule && it.node_id === nodeId && it.mount_point === mountPoint);
  const isSilenced = ({ rule }: Problem, { id, name }: NodeView) =>
    rule !== undefined &&
    silences.some((it) => (it.rule ?? rule) === rule && [id, name, null].includes(it.node));
  // The problem of a service is more precise than its alert.
  const isExplained = (alert: AlertView) => failing.some(({ name }) => isAboutService(alert, name));
  return byHarm([
    ...(store?.healthy === false ? [storeProblem(store.message)] : []),
    ...open.filter((alert) => !isExplained(alert)).map(alertProblem),
    ...failing.map(serviceProblem),
    ...nodes.flatMap((node) =>
      nodeProblems(node, gpus).filter((it) => !hasAlert(it, node.id) && !isSilenced(it, node)),
    ),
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
    ...failedArrays(facts, nowMs).map(arrayProblem),
  ]);
}

function isAboutService({ rule, service }: AlertView, name: string): boolean {
  return isServiceRule(rule) && service === name;
}

function byHarm(problems: readonly Problem[]): readonly Problem[] {
  const rankOf = ({ harm = 'other' }: Problem) => harms.indexOf(harm);
  return problems.toSorted(
    (a, b) => rankOf(a) - rankOf(b) || Number(b.isSevere ?? false) - Number(a.isSevere ?? false),
  );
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
  const name = nameOf(array).slice(0, nameLengthMax);
  return {
    text: `Job array ${id}${name && ` (${name})`}: ${failed} of ${counted(total, 'task')} failed`,
    remedy: 'Its page shows the errors, and can run the failed tasks again.',
    href: `/arrays/${id}`,
  };
}

function storeProblem(cause: string | null | undefined): Problem {
  return {
    text: 'The database is not writable',
    remedy: cause,
    href: '/controllers',
    harm: 'node_down',
    isSevere: true,
  };
}

function alertProblem({ text, remedy, rule, node_id: nodeId }: AlertView): Problem {
  const href = nodeId === null ? '/alerts' : `/nodes/${nodeId}`;
  return { text, remedy, href, harm: harmOfRule[rule], isSevere: true };
}

function serviceProblem(service: ServiceView): Problem {
  const { name, problems, ready, replicas } = service;
  const [first] = problems;
  const isServiceDown = ready === 0 && replicas > 0;
  return {
    text: `Service ${name}: ${first?.message}`,
    remedy: first?.remedy,
    href: serviceHref(service),
    ...(problems.some(({ code }) => isAfterStart(code)) && {
      logHref: `/services/${name}?tab=log`,
    }),
    harm: isServiceDown ? 'service_down' : 'other',
    isSevere: isServiceDown,
  };
}

const percent = (value: number | null): string => `${Math.round(value ?? 0)} %`;

/** Returns the problems of one node, with the most harmful first. */
export function nodeProblems(node: NodeView, gpus: readonly GpuState[]): readonly Problem[] {
  const name = node.name;
  const href = `/nodes/${node.id}`;
  const problem = (rule: AlertView['rule'], text: string, isSevere = false) => ({
    rule,
    text,
    remedy: remedyOf(rule, name),
    href,
    harm: harmOfRule[rule],
    isSevere,
  });
  const isUp = !isDown(node);
  const all = [
    // A drained node is in maintenance, and its alert rule exempts it too.
    !isUp &&
      !node.draining &&
      problem('node_offline', `${name} is ${node.state}`, node.state === 'offline'),
    ...failedDisks(node).map(({ mountPoint, failure }) => {
      const text = `the file system ${mountPoint} on ${name} ${diskFailureTexts[failure]}`;
      return { ...problem('disk_failed', text, true), mountPoint };
    }),
    ...nearlyFullDisks(node).map(({ mount_point: mountPoint, usage }) => {
      const disk = mountPoint === undefined ? 'task disk' : `file system ${mountPoint}`;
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
        text: `the network link of ${name} runs at ${speedLabel(node.nic_mbps ?? 0)} instead of ${speedLabel(node.nic_max_mbps ?? 0)}`,
        remedy: 'Check its cable and its switch port.',
        href,
      },
    ...gpus
      .filter((gpu) => gpu.node_id === node.id && gpu.problem !== null)
      .map((gpu) => problem('gpu_lost', `GPU ${gpu.id} on ${name} ${gpu.problem}`, true)),
  ];
  return byHarm(all.filter((one) => one !== false));
}
