/** The built-in alert rules and the overrides that users can apply to them. */
import { taskLimits } from '../../../domain/tasks/limits.ts';

/** The names of all alert rules. */
export const alertRuleNames = [
  'node_offline',
  'gpu_hot',
  'gpu_lost',
  'disk_full',
  'memory_full',
  'clock_drift',
  'tasks_failed',
  'schedule_failed',
  'service_down',
  'service_short',
  'service_degraded',
  'certificate_ends',
  'controller_copied',
  'controller_unreachable',
  'backup_stale',
  'leader_changed',
  'failover_at_risk',
  'volume_backup',
  'volume_replication',
  'data_loss',
  'wrong_result',
  'pool_paused',
  'node_fault',
  'virtual_ip_lost',
  'results_at_risk',
  'disk_failed',
] as const;
export type AlertRuleName = (typeof alertRuleNames)[number];

/** Whether the rule's subject is a service. The resolution of such an alert names the service. */
export const isServiceRule = (rule: AlertRuleName): boolean =>
  rule === 'service_down' || rule === 'service_short' || rule === 'service_degraded';

/** The built-in definition of a rule. `AlertRule` holds the parts that users can change. */
export interface AlertRuleDefinition {
  /** A description for users, which does not mention the threshold's value. */
  readonly about: string;
  /** The threshold's unit, or null for a true-or-false rule without a threshold. */
  readonly unit: '%' | '°C' | 's' | 'tasks' | null;
  /** The condition is met when the value is above this. */
  readonly threshold: number;
  readonly thresholdMax: number;
  /**
   * Hysteresis: the value must fall this far below the threshold to recover, which prevents
   * flapping.
   */
  readonly margin: number;
  /** Hold time: how long the condition must last before the alert fires. */
  readonly holdMs: number;
  /** Recovery time: how long the condition must stay clear before the alert resolves. */
  readonly recoveryMs: number;
}

const minuteMs = 60_000;
/** The window in which failed tasks are counted. */
export const failuresWindowMs = 15 * minuteMs;

/** How long the alert stays active after a duplicate controller was detected. */
export const duplicateControllerAlertMs = 60 * minuteMs;

/** How long the alert stays active after an unplanned change of leader. */
export const leaderChangedAlertMs = 15 * minuteMs;

/** How long the alert stays active after a node was outvoted. */
export const wrongResultAlertMs = 24 * 60 * minuteMs;

/**
 * The built-in rules. A test checks that their thresholds and hold times match `deploy/alerts.yml`.
 */
export const alertRules: Readonly<Record<AlertRuleName, AlertRuleDefinition>> = {
  node_offline: {
    about: 'a node is offline and was not drained or stopped deliberately',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    recoveryMs: 0,
  },
  gpu_hot: {
    about: 'GPU temperature',
    unit: '°C',
    threshold: 85,
    thresholdMax: 150,
    margin: 5,
    holdMs: 5 * minuteMs,
    recoveryMs: minuteMs,
  },
  gpu_lost: {
    about: 'a GPU is lost, has no driver, or cannot run tasks',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    recoveryMs: minuteMs,
  },
  disk_full: {
    about:
      'usage of the task disk, or of a file system with a volume, writable mount, share or repository',
    unit: '%',
    threshold: 90,
    thresholdMax: 100,
    margin: 2,
    holdMs: 10 * minuteMs,
    recoveryMs: minuteMs,
  },
  disk_failed: {
    about: 'a file system with data has I/O errors, has become read-only or has lost its disk',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: minuteMs,
  },
  memory_full: {
    about: 'memory usage',
    unit: '%',
    threshold: 95,
    thresholdMax: 100,
    margin: 5,
    holdMs: 10 * minuteMs,
    recoveryMs: minuteMs,
  },
  clock_drift: {
    about: 'clock offset of a node, in either direction',
    unit: 's',
    threshold: 5,
    thresholdMax: 86_400,
    margin: 1,
    holdMs: 15 * minuteMs,
    recoveryMs: 0,
  },
  tasks_failed: {
    about: 'tasks that failed or timed out in the last 15 minutes',
    unit: 'tasks',
    threshold: 10,
    thresholdMax: taskLimits.activeTasksMax,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  schedule_failed: {
    about: 'the latest due run of a schedule has failed or is overdue',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  service_down: {
    about: 'a service that has worked before has no ready replica',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: minuteMs,
    recoveryMs: minuteMs,
  },
  service_short: {
    about: 'a service has fewer ready replicas than desired',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    recoveryMs: minuteMs,
  },
  service_degraded: {
    about: 'a service is ready, but has a problem with a port, a mount or its output',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    // An application without a health check can take minutes to listen.
    holdMs: 5 * minuteMs,
    recoveryMs: minuteMs,
  },
  virtual_ip_lost: {
    about: 'gateways stand by for the virtual IP, but none holds it',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    // An election takes a few seconds.
    holdMs: 15_000,
    recoveryMs: 0,
  },
  certificate_ends: {
    about: 'an uploaded or ACME certificate expires within 14 days, or the cluster CA within 180',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  leader_changed: {
    about: 'the leader changed within the last 15 minutes, without a requested transfer',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  failover_at_risk: {
    about: 'a controller is down or behind, and the cluster would not survive another failure',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    recoveryMs: minuteMs,
  },
  controller_unreachable: {
    about:
      'the watcher, a managed worker, cannot reach the controller; that worker sends the alert',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    recoveryMs: 0,
  },
  backup_stale: {
    about: 'the automatic backup of a single controller is missing or stale',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 30 * minuteMs,
    recoveryMs: 0,
  },
  volume_backup: {
    about: 'the backup of a project, service or volume has failed, or is degraded or overdue',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  volume_replication: {
    about: 'the copy of a replicated volume is late, is held or has failed',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  data_loss: {
    about: 'an application may lack data after a failover, a restore or an emptied directory',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  results_at_risk: {
    about: 'outputs that were never fetched fill the space for task files, or pause a job array',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    // A job array that is being fetched pauses for a few seconds at a time.
    holdMs: 15_000,
    recoveryMs: 0,
  },
  wrong_result: {
    about: 'other nodes outvoted the result of a node within the last day',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  pool_paused: {
    about: 'a pool delays new workers because they failed repeatedly',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
  node_fault: {
    about: 'a runtime on a node fails its test, or its attempts keep being lost',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 300_000,
    recoveryMs: 0,
  },
  controller_copied: {
    about: 'a copy of the controller was started within the last hour',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    recoveryMs: 0,
  },
};

/** The configurable parts of a rule. */
export interface AlertRule {
  readonly enabled: boolean;
  readonly threshold: number;
  readonly holdMs: number;
}

/** A user's overrides of a rule's defaults. */
export type AlertRuleChange = Partial<AlertRule>;
export type AlertRuleChanges = Readonly<Partial<Record<AlertRuleName, AlertRuleChange>>>;

/** Returns the effective rules: the defaults with the overrides applied. */
export function effectiveRules(
  changes: AlertRuleChanges,
): Readonly<Record<AlertRuleName, AlertRule>> {
  const entries = alertRuleNames.map((name) => {
    const { threshold, holdMs } = alertRules[name];
    return [name, { enabled: true, threshold, holdMs, ...changes[name] }] as const;
  });
  // `entries` has one entry for every rule name.
  return Object.fromEntries(entries) as Record<AlertRuleName, AlertRule>;
}
