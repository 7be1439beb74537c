/**
 * The alert state machine.
 *
 * An alert is `pending` while its reading has been above the threshold for less than the rule's
 * hold time, then `firing`, and finally `resolved`. A pending alert that recovers is dropped.
 * `alertTransitions` in `alert.ts` lists all transitions.
 *
 * Invariants: there is at most one pending or firing alert per rule and subject; an alert fires at
 * most once and resolves at most once; at most `observabilityLimits.alertsActiveMax` alerts are pending or
 * firing.
 */

import type { Moment } from '../../../domain/tasks/timing.ts';
import { observabilityLimits } from '../../limits.ts';
import type { Acknowledgement, AlertRecord, PendingAlert } from './alert.ts';
import type { Reading } from './readings.ts';
import { type AlertRule, type AlertRuleName, alertRules, isServiceRule } from './rules.ts';

/**
 * A firing alert resolves after this long without data. This is longer than a restart, so that a
 * restart does not resolve alerts.
 */
const noDataTimeoutMs = 10 * 60_000;

/** The input of one evaluation. */
export interface AlertEvaluationInput {
  readonly readings: readonly Reading[];
  readonly rules: Readonly<Record<AlertRuleName, AlertRule>>;
  /** The ids of the cluster's current members. */
  readonly members: ReadonlySet<string>;
}

interface Pending {
  readonly alert: PendingAlert;
  readonly sinceMs: number;
}

interface Firing {
  record: AlertRecord;
  /** When the reading recovered (monotonic ms), or null if it has not. */
  recoveredSinceMs: number | null;
  /** When the data stopped (monotonic ms), or null if there is data. */
  unknownSinceMs: number | null;
}

type Verdict = 'bad' | 'between' | 'good' | 'unknown';

/** Tracks all pending, firing and resolved alerts of the cluster. */
export class AlertTracker {
  readonly #pending = new Map<string, Pending>();
  readonly #firing = new Map<string, Firing>();
  /** The resolved alerts, oldest first. */
  #resolved: AlertRecord[] = [];
  #lastNumber = 0;

  /**
   * Restores stored alerts. Firing alerts keep firing until new readings arrive or the data times
   * out.
   */
  restore(records: readonly AlertRecord[], { nowMs }: Moment): void {
    for (const record of records.toSorted((a, b) => a.number - b.number)) {
      this.#lastNumber = record.number;
      if (record.state === 'resolved') this.#resolved.push(record);
      else {
        const unknown = { recoveredSinceMs: null, unknownSinceMs: nowMs };
        this.#firing.set(keyOf(record), { record, ...unknown });
      }
    }
  }

  get pending(): readonly PendingAlert[] {
    return [...this.#pending.values()].map(({ alert }) => alert);
  }

  get firing(): readonly AlertRecord[] {
    return [...this.#firing.values()].map(({ record }) => record);
  }

  /** The resolved alerts, oldest first. */
  get resolved(): readonly AlertRecord[] {
    return this.#resolved;
  }

  /** Whether the condition of a firing alert has cleared, so that only its recovery time is left. */
  isRecovering(record: AlertRecord): boolean {
    return (this.#firing.get(keyOf(record))?.recoveredSinceMs ?? null) !== null;
  }

  find(number: number): AlertRecord | undefined {
    const matches = (record: AlertRecord) => record.number === number;
    return this.firing.find(matches) ?? this.#resolved.find(matches);
  }

  /** Evaluates all readings, and returns the alerts that fired or resolved. */
  evaluate(
    moment: Moment,
    { readings, rules, members }: AlertEvaluationInput,
  ): readonly AlertRecord[] {
    const changed: AlertRecord[] = [];
    const seen = new Set<string>();
    const needed = new Set(
      readings.flatMap((it) => (it.rule === 'service_down' && it.offlineNodeId) || []),
    );
    for (const reading of readings) {
      const rule = rules[reading.rule];
      const key = keyOf(reading);
      seen.add(key);
      if (!rule.enabled) continue;
      const verdict = classify(reading, rule);
      const firing = this.#firing.get(key);
      const change =
        firing === undefined
          ? this.#evaluatePending(moment, key, {
              reading,
              holdMs: this.#holdMsOf(reading, rules, needed),
              verdict,
            })
          : this.#evaluateFiring(moment, key, firing, { reading, verdict });
      if (change !== null) changed.push(change);
    }
    return [...changed, ...this.#sweep(moment, seen, rules, members)];
  }

  /** Stores a record that changed outside evaluation, such as by delivery or acknowledgement. */
  replace(record: AlertRecord): void {
    const firing = this.#firing.get(keyOf(record));
    if (firing?.record.number === record.number) firing.record = record;
    this.#resolved = this.#resolved.map((old) => (old.number === record.number ? record : old));
  }

  /** Returns the updated alert, or undefined if no firing alert has this number. */
  acknowledge(number: number, acknowledged: Acknowledgement): AlertRecord | undefined {
    const found = this.firing.find((record) => record.number === number);
    if (found === undefined) return undefined;
    const record = { ...found, acknowledged };
    this.replace(record);
    return record;
  }

  /** Removes and returns the oldest resolved alerts above the retention limit. */
  pruneResolved(): readonly AlertRecord[] {
    const count = Math.max(0, this.#resolved.length - observabilityLimits.alertHistoryMax);
    return this.#resolved.splice(0, count);
  }

  /**
   * The effects of an offline node wait for its own alert, whose reading precedes theirs. That alert fires
   * early if it would otherwise delay the alert of a service.
   * @param needed The ids of the nodes without which a service is down.
   */
  #holdMsOf(
    { rule, subject, offlineNodeId }: Reading,
    rules: AlertEvaluationInput['rules'],
    needed: ReadonlySet<string>,
  ): number {
    if (offlineNodeId && this.#pending.has(keyOf({ rule: 'node_offline', subject: offlineNodeId })))
      return Infinity;
    const isUrgent = rule === 'node_offline' && rules.service_down.enabled && needed.has(subject);
    return Math.min(rules[rule].holdMs, isUrgent ? rules.service_down.holdMs : Infinity);
  }

  /** Evaluates a reading that has no firing alert. Returns the alert if it fires now. */
  #evaluatePending(
    { nowMs, wallMs }: Moment,
    key: string,
    { reading, holdMs, verdict }: { reading: Reading; holdMs: number; verdict: Verdict },
  ): AlertRecord | null {
    if (verdict !== 'bad') {
      this.#pending.delete(key);
      return null;
    }
    const known = this.#pending.get(key);
    if (known === undefined && this.#isFull) return null;
    const sinceMs = known?.sinceMs ?? nowMs;
    const number = known?.alert.number ?? ++this.#lastNumber;
    const alert = { ...reading, number, since: known?.alert.since ?? wallMs };
    if (nowMs - sinceMs < holdMs) {
      this.#pending.set(key, { alert, sinceMs });
      return null;
    }
    this.#pending.delete(key);
    const record: AlertRecord = {
      ...alert,
      state: 'firing',
      firedAt: wallMs,
      resolvedAt: null,
      ending: null,
      acknowledged: null,
      deliveries: {},
    };
    this.#firing.set(key, { record, recoveredSinceMs: null, unknownSinceMs: null });
    return record;
  }

  #evaluateFiring(
    moment: Moment,
    key: string,
    firing: Firing,
    { reading, verdict }: { reading: Reading; verdict: Verdict },
  ): AlertRecord | null {
    const { nowMs } = moment;
    if (verdict === 'unknown') return this.#handleNoData(moment, key, firing);
    firing.unknownSinceMs = null;
    if (verdict !== 'good') {
      firing.recoveredSinceMs = null;
      firing.record = { ...firing.record, ...reading };
      return null;
    }
    firing.recoveredSinceMs ??= nowMs;
    if (nowMs - firing.recoveredSinceMs < alertRules[reading.rule].recoveryMs) return null;
    return this.#resolve(moment, key, firing, reading.text);
  }

  #handleNoData(moment: Moment, key: string, firing: Firing): AlertRecord | null {
    firing.recoveredSinceMs = null;
    firing.unknownSinceMs ??= moment.nowMs;
    if (moment.nowMs - firing.unknownSinceMs < noDataTimeoutMs) return null;
    return this.#abandon(moment, key, firing, 'no data for ten minutes');
  }

  /** Handles alerts whose reading is missing, whose node was removed or whose rule was disabled. */
  #sweep(
    moment: Moment,
    seen: ReadonlySet<string>,
    rules: AlertEvaluationInput['rules'],
    members: ReadonlySet<string>,
  ): readonly AlertRecord[] {
    for (const [key, { alert }] of this.#pending) {
      if (!seen.has(key) || !rules[alert.rule].enabled) this.#pending.delete(key);
    }
    return [...this.#firing].flatMap(([key, firing]) => {
      const { rule, nodeId, node } = firing.record;
      const end = (reason: string) => [this.#abandon(moment, key, firing, reason)];
      if (!rules[rule].enabled) return end('the rule was disabled');
      if (nodeId !== null && !members.has(nodeId))
        return end(`${node} was removed from the cluster`);
      if (seen.has(key)) return [];
      // A subject that is not tied to a node, such as a service, has a reading for as long as it
      // exists. A missing reading therefore means that the subject was removed.
      if (nodeId === null) return end('the monitored resource was removed');
      return this.#handleNoData(moment, key, firing) ?? [];
    });
  }

  /** Resolves an alert for another reason than a recovery. */
  #abandon(moment: Moment, key: string, firing: Firing, reason: string): AlertRecord {
    const { rule, subject } = firing.record;
    return this.#resolve(
      moment,
      key,
      firing,
      isServiceRule(rule) ? `${subject}: ${reason}` : reason,
    );
  }

  #resolve({ wallMs }: Moment, key: string, { record }: Firing, ending: string): AlertRecord {
    const resolved: AlertRecord = { ...record, state: 'resolved', resolvedAt: wallMs, ending };
    this.#firing.delete(key);
    this.#resolved.push(resolved);
    return resolved;
  }

  get #isFull(): boolean {
    return this.#pending.size + this.#firing.size >= observabilityLimits.alertsActiveMax;
  }
}

function classify({ rule, value }: Reading, { threshold }: AlertRule): Verdict {
  if (value === null) return 'unknown';
  if (value > threshold) return 'bad';
  return value <= threshold - alertRules[rule].margin ? 'good' : 'between';
}

function keyOf({ rule, subject }: { readonly rule: string; readonly subject: string }): string {
  return `${rule} ${subject}`;
}
