/** Converts the cluster's state into the readings that alert rules evaluate. */

import type { ServiceHealth } from '../../../apps/services/model/problems.ts';
import { backupNeedsAttention } from '../../../apps/volumes/model/backup-states.ts';
import {
  type BackupState,
  needsAttention,
} from '../../../core/high-availability/backups/model/status.ts';
import type { NodeStatus } from '../../../core/scheduler/node-status.ts';
import type { ScheduleHealth } from '../../../core/tasks/schedules/model.ts';
import { caExpiryText, caRenewalAdvice } from '../../../domain/cluster/certificates.ts';
import { diskFailureTexts } from '../../../domain/nodes/disk-failure.ts';
import { gpuProblemOf } from '../../../domain/nodes/gpu-problem.ts';
import type { Gpu } from '../../../domain/nodes/inventory.ts';
import { printable } from '../../../lib/printable.ts';
import type { AlertRuleName } from './rules.ts';

/** The current value of one subject that a rule monitors. */
export interface Reading {
  readonly rule: AlertRuleName;
  /** Identifies the monitored object. Unique within the rule. */
  readonly subject: string;
  readonly node: string | null;
  readonly nodeId: string | null;
  /**
   * The value to compare with the rule's threshold. It is 0 or 1 for a rule without a threshold,
   * and null if there is no data.
   */
  readonly value: number | null;
  /** A description of the value, shown to users. */
  readonly text: string;
  /** The file system of the reading. For `disk_full`, absent for the disk that holds task data. */
  readonly mountPoint?: string;
  /** The node whose absence causes the value. */
  readonly offlineNodeId?: string | undefined;
}

/** The inputs other than node status. */
export interface ReadingInputs {
  /** The number of recently failed tasks. */
  readonly failures: number;
  readonly services: readonly ServiceHealth[];
  readonly schedules?: readonly ScheduleHealth[];
  /** Uploaded certificates, which users must renew themselves. */
  readonly certificates: readonly {
    readonly name: string;
    readonly until: string;
    readonly isExpiringSoon: boolean;
  }[];
  /** When the cluster's CA expires, in wall-clock ms, and whether that is within `caWarningMs`. */
  readonly ca?: { readonly endsAt: number; readonly isExpiringSoon: boolean };
  /** The last duplicate controller detected, or null if there has been none since startup. */
  readonly copy: { readonly at: string; readonly isRecent: boolean } | null;
  readonly backup: { readonly state: BackupState; readonly summary: string };
  /** The unplanned change of leader that made this controller the leader, or null. */
  readonly failover: {
    readonly id: string;
    readonly description: string;
    readonly isRecent: boolean;
  } | null;
  readonly controllers: {
    readonly survives_failure: boolean;
    readonly controllers: readonly { readonly name: string; readonly problem: string | null }[];
  };
  readonly volumeBackups?: readonly {
    readonly name: string;
    readonly state: string;
    readonly summary: string;
  }[];
  readonly replications?: readonly {
    readonly name: string;
    readonly state: string;
    readonly copied_at: string | null;
    readonly error: string | null;
  }[];
  readonly dataProblems?: readonly { readonly name: string; readonly text: string }[];
  readonly resultsRisks?: readonly { readonly subject: string; readonly text: string }[];
  readonly pools?: readonly { readonly name: string; readonly hasFailed: boolean }[];
  /** The description of each node's last result that was outvoted recently, by node id. */
  readonly wrongResults?: ReadonlyMap<string, string>;
  /** Whether the controller has just started, so that nodes may still be reconnecting. */
  readonly isStarting: boolean;
}

/** Returns the readings for all rules and subjects. */
export function readingsOf(
  nodes: readonly NodeStatus[],
  inputs: ReadingInputs,
): readonly Reading[] {
  const members = nodes.filter(({ state }) => state !== 'removed');
  const { wrongResults } = inputs;
  const valueOfCopy = (state: string) => (state === 'pending' ? null : Number(state !== 'ok'));
  return [
    ...members.flatMap((node) => nodeReadings(node, inputs.isStarting)),
    ...(wrongResults ? members.map((node) => wrongResultReading(node, wrongResults)) : []),
    ...virtualIpReadings(members, inputs.isStarting),
    failureReading(inputs.failures),
    copyReading(inputs.copy),
    backupReading(inputs.backup),
    ...(inputs.failover ? [failoverReading(inputs.failover)] : []),
    redundancyReading(inputs.controllers),
    ...(inputs.volumeBackups ?? []).map(({ name, state, summary: text }): Reading => {
      const value = state === 'pending' ? null : Number(backupNeedsAttention(state));
      return { rule: 'volume_backup', subject: name, node: null, nodeId: null, value, text };
    }),
    ...(inputs.replications ?? []).map(({ name, state, copied_at: at, error }): Reading => {
      const age = at === null ? `${name} has no copy` : `the copy of ${name} is from ${at}`;
      // A reboot of the copy's node raises no alert. If it stays away, the copy becomes late.
      const value = state === 'unreachable' ? null : valueOfCopy(state);
      const text = error === null ? age : `${age}: ${error}`;
      return { rule: 'volume_replication', subject: name, node: null, nodeId: null, value, text };
    }),
    ...[...Map.groupBy(inputs.dataProblems ?? [], ({ name }) => name)].map(
      ([subject, all]): Reading => ({
        rule: 'data_loss',
        subject,
        node: null,
        nodeId: null,
        value: 1,
        text: all.map(({ text }) => text).join('. '),
      }),
    ),
    ...(inputs.resultsRisks ?? []).map(
      (risk): Reading => ({ ...risk, rule: 'results_at_risk', node: null, nodeId: null, value: 1 }),
    ),
    ...(inputs.pools ?? []).map(poolReading),
    ...inputs.services.flatMap((service) => serviceReadings(service, inputs.isStarting)),
    ...(inputs.schedules ?? []).flatMap(scheduleReadings),
    ...inputs.certificates.map(certificateReading),
    ...(inputs.ca ? [caReading(inputs.ca)] : []),
  ];
}

function nodeReadings(node: NodeStatus, isStarting: boolean): readonly Reading[] {
  const { name, metrics } = node;
  const isOnline = node.state === 'online';
  // A node that was stopped deliberately, or is draining, is not reported offline.
  const isUnexpectedlyOffline = !isOnline && node.state !== 'left' && !node.draining;
  const about = { subject: node.id, node: name, nodeId: node.id };
  const measured = (value: number | undefined) => (isOnline ? (value ?? null) : null);
  const percent = (value: number | null) => `${Math.round(value ?? 0)} %`;
  const disk = measured(metrics.disk_usage);
  const memory = measured(metrics.memory_usage);
  const drift = measured(metrics.clock_drift_s);
  return [
    {
      ...about,
      rule: 'node_offline',
      value: isStarting && node.profile === null ? null : Number(isUnexpectedlyOffline),
      // A node that returns is suspect for a moment, which must not rename the alert.
      text: printable(`${name} is ${isUnexpectedlyOffline ? 'offline' : node.state}`),
    },
    {
      ...about,
      rule: 'disk_full',
      value: disk,
      text: printable(`the task disk on ${name} is ${percent(disk)} full`),
    },
    ...(metrics.file_systems ?? []).map(
      ({ mount_point: path, usage }): Reading => ({
        ...about,
        subject: `${node.id} ${path}`,
        rule: 'disk_full',
        mountPoint: path,
        value: measured(usage),
        text: printable(`the file system ${path} on ${name} is ${percent(usage)} full`),
      }),
    ),
    ...(metrics.file_systems ?? []).map(
      ({ mount_point: path, failure }): Reading => ({
        ...about,
        subject: `${node.id} ${path}`,
        rule: 'disk_failed',
        mountPoint: path,
        value: measured(Number(failure !== undefined)),
        text: printable(
          `the file system ${path} on ${name} ${failure ? diskFailureTexts[failure] : 'works'}`,
        ),
      }),
    ),
    {
      ...about,
      rule: 'memory_full',
      value: memory,
      text: printable(`memory on ${name} is ${percent(memory)} full`),
    },
    {
      ...about,
      rule: 'clock_drift',
      value: drift === null ? null : Math.abs(drift),
      text: printable(`the clock on ${name} is off by ${(drift ?? 0).toFixed(1)} s`),
    },
    {
      ...about,
      rule: 'node_fault',
      value: measured(Number(node.fault !== undefined)),
      text: printable(
        node.fault ? `${name} has a fault: ${node.fault.slice(0, 500)}` : `${name} has no fault`,
      ),
    },
    ...node.gpus.flatMap((gpu) => gpuReadings(node, gpu)),
  ];
}

function gpuReadings({ id, name, state }: NodeStatus, gpu: Gpu): readonly Reading[] {
  const isOnline = state === 'online';
  const gpuState = gpu.state ?? 'ok';
  // Without a UUID, the index identifies the GPU, since that is the slot an operator will inspect.
  const about = { subject: `${id}/${gpu.uuid ?? gpu.id}`, node: name, nodeId: id };
  const label = `GPU ${gpu.id} on ${name} (${gpu.model})`;
  const temperature = gpuState === 'ok' ? gpu.temperature : undefined;
  const problem = gpuProblemOf(gpu);
  return [
    {
      ...about,
      rule: 'gpu_hot',
      value: isOnline ? (temperature ?? null) : null,
      text: printable(`${label} is at ${temperature ?? '?'} °C`),
    },
    {
      ...about,
      rule: 'gpu_lost',
      value: isOnline ? Number(problem !== undefined) : null,
      text: printable(`${label} ${problem ?? 'works'}`),
    },
  ];
}

/** VRRP is unauthenticated, so any machine on the LAN can win the election for an address. */
export function virtualIpReadings(
  nodes: readonly Pick<NodeStatus, 'virtualIp'>[],
  isStarting: boolean,
): Reading[] {
  const reports = nodes.flatMap(({ virtualIp = '' }) => {
    const [, address, state] = /^([\da-f.:]+): (held|standby)$/.exec(virtualIp) ?? [];
    return address === undefined ? [] : { address, state };
  });
  return [...Map.groupBy(reports, ({ address }) => address)].map(([address, candidates]) => {
    const isHeld = candidates.some(({ state }) => state === 'held');
    return {
      rule: 'virtual_ip_lost',
      subject: address,
      node: null,
      nodeId: null,
      value: isStarting ? null : Number(!isHeld),
      text: isHeld
        ? `a gateway holds the virtual IP ${address}`
        : `no connected gateway holds the virtual IP ${address}; to find the machine that does, run: arping ${address}`,
    };
  });
}

function poolReading({ name, hasFailed }: NonNullable<ReadingInputs['pools']>[number]): Reading {
  return {
    rule: 'pool_paused',
    subject: name,
    node: null,
    nodeId: null,
    value: Number(hasFailed),
    text: hasFailed
      ? `the pool ${name} delays new workers after repeated failures; see: muster pools show ${name}`
      : `the pool ${name} no longer delays new workers`,
  };
}

function serviceReadings(service: ServiceHealth, isStarting: boolean): Reading[] {
  const { name, state, problems, ready, wanted, isDown } = service;
  const about = { subject: name, node: null, nodeId: null };
  const valueOf = (isMet: boolean) => (isStarting ? null : Number(isMet));
  const cause = problems[0]?.summary;
  const failing = (what: string) =>
    printable(`${what}${cause === undefined ? '' : `: ${cause}`}; see: muster why ${name}`);
  const now = `${name} is ${state === 'running' ? 'running again' : state}`;
  const isDegraded = state === 'degraded' || (state === 'sleeping' && cause !== undefined);
  const offlineNodeId = problems.find(({ code }) => code === 'node_offline')?.values['node_id'];
  const down = `${name} is down${cause === undefined ? ': no replica has become ready' : ''}`;
  return [
    {
      ...about,
      rule: 'service_down',
      value: valueOf(isDown),
      text: isDown ? failing(down) : now,
      offlineNodeId: isDown ? offlineNodeId?.toString() : undefined,
    },
    {
      ...about,
      rule: 'service_short',
      value: valueOf(ready < wanted),
      text: ready < wanted ? failing(`${ready} of ${wanted} replicas of ${name} are ready`) : now,
    },
    {
      ...about,
      rule: 'service_degraded',
      value: valueOf(isDegraded),
      text: isDegraded ? failing(`${name} is degraded`) : now,
    },
  ];
}

function scheduleReadings({ id, name, problem, worsenedIn }: ScheduleHealth): readonly Reading[] {
  const reading: Reading = {
    rule: 'schedule_failed',
    subject: id,
    node: null,
    nodeId: null,
    value: Number(problem !== null),
    text: printable(`the schedule ${name}${problem === null ? ' is on time' : `: ${problem}`}`),
  };
  if (worsenedIn === undefined) return [reading];
  const text = printable(`the schedule ${name} has new failures: ${problem}`);
  return [reading, { ...reading, subject: `${id}/${worsenedIn}`, text }];
}

function certificateReading({
  name,
  until,
  isExpiringSoon,
}: ReadingInputs['certificates'][number]): Reading {
  return {
    rule: 'certificate_ends',
    subject: name,
    node: null,
    nodeId: null,
    value: Number(isExpiringSoon),
    text: `the certificate ${name} expires on ${until}; upload a new one with: muster certificates set ${name}`,
  };
}

function caReading({ endsAt, isExpiringSoon }: NonNullable<ReadingInputs['ca']>): Reading {
  return {
    rule: 'certificate_ends',
    subject: 'cluster CA',
    node: null,
    nodeId: null,
    value: Number(isExpiringSoon),
    text: isExpiringSoon
      ? `${caExpiryText(endsAt)}; ${caRenewalAdvice}`
      : 'the cluster has a new CA',
  };
}

function copyReading(copy: ReadingInputs['copy']): Reading {
  const what = `a copy of the controller was started at ${copy?.at ?? '?'} and was forced to stop`;
  return {
    rule: 'controller_copied',
    subject: 'cluster',
    node: null,
    nodeId: null,
    value: copy === null ? null : Number(copy.isRecent),
    text: `${what}; if this is unexpected, the cluster CA key is compromised; run: muster ca regen --compromised`,
  };
}

function backupReading({ state, summary }: ReadingInputs['backup']): Reading {
  return {
    rule: 'backup_stale',
    subject: 'cluster',
    node: null,
    nodeId: null,
    value: state === 'pending' ? null : Number(needsAttention(state)),
    text: summary,
  };
}

function wrongResultReading(
  { id, name }: NodeStatus,
  recent: ReadonlyMap<string, string>,
): Reading {
  return {
    rule: 'wrong_result',
    subject: id,
    node: name,
    nodeId: id,
    value: Number(recent.has(id)),
    text: printable(recent.get(id) ?? `no result of ${name} has been outvoted recently`),
  };
}

/** Each change of leader is a subject of its own, so that each one is reported. */
function failoverReading({
  id,
  description,
  isRecent,
}: NonNullable<ReadingInputs['failover']>): Reading {
  return {
    rule: 'leader_changed',
    subject: id,
    node: null,
    nodeId: null,
    value: Number(isRecent),
    text: printable(`the leader changed: ${description}; see: muster controllers`),
  };
}

/** A leader with one healthy standby has no automatic failover by design, and raises no alert. */
function redundancyReading({
  survives_failure: survives,
  controllers,
}: ReadingInputs['controllers']): Reading {
  const problems = controllers.flatMap(({ name, problem }) =>
    problem === null ? [] : `${name}: ${problem}`,
  );
  const isAtRisk = !survives && problems.length > 0;
  return {
    rule: 'failover_at_risk',
    subject: 'cluster',
    node: null,
    nodeId: null,
    value: Number(isAtRisk),
    text: isAtRisk
      ? printable(
          `the cluster would not survive the loss of another controller (${problems.join('; ')})`,
        )
      : 'enough controllers are ready',
  };
}

function failureReading(failures: number): Reading {
  return {
    rule: 'tasks_failed',
    subject: 'cluster',
    node: null,
    nodeId: null,
    value: failures,
    text: `${failures === 1 ? '1 task' : `${failures} tasks`} failed or timed out in the last 15 minutes`,
  };
}

/** Counts events in a sliding window, which is divided into `stepCount` buckets. */
export class SlidingWindowCounter {
  readonly #stepMs: number;
  readonly #counts: number[];
  readonly #startMs: number;
  /** The number of the current bucket. */
  #step = 0;

  /** @param startMs Monotonic time at which the first bucket starts. */
  constructor(windowMs: number, stepCount: number, startMs = 0) {
    this.#startMs = startMs;
    this.#stepMs = windowMs / stepCount;
    this.#counts = Array.from({ length: stepCount }, () => 0);
  }

  /** @param nowMs Monotonic time. Must not decrease between calls. */
  add(nowMs: number): void {
    this.#moveTo(nowMs);
    const index = this.#step % this.#counts.length;
    this.#counts[index] = (this.#counts[index] ?? 0) + 1;
  }

  count(nowMs: number): number {
    this.#moveTo(nowMs);
    return this.#counts.reduce((sum, count) => sum + count, 0);
  }

  #moveTo(nowMs: number): void {
    const step = Math.floor((nowMs - this.#startMs) / this.#stepMs);
    const passed = Math.min(step - this.#step, this.#counts.length);
    for (let back = 0; back < passed; back++) {
      this.#counts[(step - back) % this.#counts.length] = 0;
    }
    if (passed > 0) this.#step = step;
  }
}
