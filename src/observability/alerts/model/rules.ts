import { limits } from '../../../lib/limits.ts';

/** What is watched. */
export const alertRuleNames = [
  'node_offline',
  'gpu_hot',
  'gpu_lost',
  'disk_full',
  'memory_full',
  'clock_drift',
  'tasks_failed',
  'service_short',
  'certificate_ends',
  'controller_copied',
] as const;
export type AlertRuleName = (typeof alertRuleNames)[number];

/** How one rule is built; what of it an owner sets is in `AlertRule`. */
export interface AlertRuleKind {
  /** For people, with the threshold left open. */
  readonly about: string;
  /** Of the threshold; null: it is so or not, and there is none to set. */
  readonly unit: '%' | '°C' | 's' | 'tasks' | null;
  /** Above it is bad. */
  readonly threshold: number;
  readonly thresholdMax: number;
  /** Good again at this much below the threshold: a value that trembles around it is one alert. */
  readonly margin: number;
  /** Bad for this long before it is an alert. */
  readonly holdMs: number;
  /** Good for this long before the alert is over. */
  readonly calmMs: number;
}

const minuteMs = 60_000;
/** Tasks that failed longer ago do not count. */
export const failuresWindowMs = 15 * minuteMs;

/** That a copy of the controller was started is said for so long. */
export const copyShownMs = 60 * minuteMs;

/** Thresholds and times are those of `deploy/alerts.yml`, which a test keeps the same. */
export const alertRules: Readonly<Record<AlertRuleName, AlertRuleKind>> = {
  node_offline: {
    about: 'a node is not online, though nobody drained it or stopped it on purpose',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    calmMs: 0,
  },
  gpu_hot: {
    about: 'temperature of a GPU',
    unit: '°C',
    threshold: 85,
    thresholdMax: 150,
    margin: 5,
    holdMs: 5 * minuteMs,
    calmMs: minuteMs,
  },
  gpu_lost: {
    about: 'a GPU is lost, or has no driver',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    calmMs: minuteMs,
  },
  disk_full: {
    about: 'share of the disk for tasks that is in use',
    unit: '%',
    threshold: 90,
    thresholdMax: 100,
    margin: 2,
    holdMs: 10 * minuteMs,
    calmMs: minuteMs,
  },
  memory_full: {
    about: 'share of the memory that is in use',
    unit: '%',
    threshold: 95,
    thresholdMax: 100,
    margin: 5,
    holdMs: 10 * minuteMs,
    calmMs: minuteMs,
  },
  clock_drift: {
    about: 'how far a clock is off, either way',
    unit: 's',
    threshold: 5,
    thresholdMax: 86_400,
    margin: 1,
    holdMs: 15 * minuteMs,
    calmMs: 0,
  },
  tasks_failed: {
    about: 'tasks of the last 15 minutes that failed or ran out of time',
    unit: 'tasks',
    threshold: 10,
    thresholdMax: limits.activeTasksMax,
    margin: 0,
    holdMs: 0,
    calmMs: 0,
  },
  service_short: {
    about: 'a service has fewer replicas ready than it should',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 5 * minuteMs,
    calmMs: minuteMs,
  },
  certificate_ends: {
    about: 'a certificate that was brought for services ends within 14 days',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    calmMs: 0,
  },
  controller_copied: {
    about: 'a copy of the controller was started within the last hour',
    unit: null,
    threshold: 0,
    thresholdMax: 0,
    margin: 0,
    holdMs: 0,
    calmMs: 0,
  },
};

/** What the owner of the cluster sets of a rule. */
export interface AlertRule {
  readonly enabled: boolean;
  readonly threshold: number;
  readonly holdMs: number;
}

/** What of it was changed from what is built in. */
export type AlertRuleChange = Partial<AlertRule>;
export type AlertRuleChanges = Readonly<Partial<Record<AlertRuleName, AlertRuleChange>>>;

/** Every rule as it is in force. */
export function rulesInForce(
  changes: AlertRuleChanges,
): Readonly<Record<AlertRuleName, AlertRule>> {
  const entries = alertRuleNames.map((name) => {
    const { threshold, holdMs } = alertRules[name];
    return [name, { enabled: true, threshold, holdMs, ...changes[name] }] as const;
  });
  // One entry was made for every name.
  return Object.fromEntries(entries) as Record<AlertRuleName, AlertRule>;
}
