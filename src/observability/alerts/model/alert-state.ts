import { limits } from '../../../lib/limits.ts';
import type { Moment } from '../../../tasks/model/timing.ts';
import type { Acknowledgement, AlertRecord, PendingAlert } from './alert.ts';
import type { Reading } from './readings.ts';
import { type AlertRule, type AlertRuleName, alertRules } from './rules.ts';

/** A firing alert of which nothing was measured for this long is over: a restart is shorter. */
const unknownMs = 10 * 60_000;

/** What is known of the cluster at one moment. */
export interface AlertLook {
  readonly readings: readonly Reading[];
  readonly rules: Readonly<Record<AlertRuleName, AlertRule>>;
  /** Ids of the nodes that are members. */
  readonly members: ReadonlySet<string>;
}

interface Pending {
  readonly alert: PendingAlert;
  readonly sinceMs: number;
}

interface Firing {
  record: AlertRecord;
  /** Since when it is good; null: it is not. */
  calmSinceMs: number | null;
  /** Since when nobody knows; null: it is known. */
  unknownSinceMs: number | null;
}

type Verdict = 'bad' | 'between' | 'good' | 'unknown';

/** All alerts of the cluster: which are bad but not for long, which fire, which did. */
export class AlertTracker {
  readonly #pending = new Map<string, Pending>();
  readonly #firing = new Map<string, Firing>();
  /** The oldest first. */
  #resolved: AlertRecord[] = [];
  #lastNumber = 0;

  /** Takes up what was stored. Those that fire go on firing until they are measured anew. */
  restore(records: readonly AlertRecord[], { nowMs }: Moment): void {
    for (const record of records.toSorted((a, b) => a.number - b.number)) {
      this.#lastNumber = record.number;
      if (record.state === 'resolved') this.#resolved.push(record);
      else {
        const unknown = { calmSinceMs: null, unknownSinceMs: nowMs };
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

  /** The oldest first. */
  get resolved(): readonly AlertRecord[] {
    return this.#resolved;
  }

  find(number: number): AlertRecord | undefined {
    const isIt = (record: AlertRecord) => record.number === number;
    return this.firing.find(isIt) ?? this.#resolved.find(isIt);
  }

  /** Looks at everything; returns the alerts that began to fire or are over. */
  look(moment: Moment, { readings, rules, members }: AlertLook): readonly AlertRecord[] {
    const changed: AlertRecord[] = [];
    const seen = new Set<string>();
    for (const reading of readings) {
      const rule = rules[reading.rule];
      const key = keyOf(reading);
      seen.add(key);
      if (!rule.enabled) continue;
      const verdict = judge(reading, rule);
      const firing = this.#firing.get(key);
      const change =
        firing === undefined
          ? this.#await(moment, key, { reading, rule, verdict })
          : this.#watch(moment, key, firing, { reading, verdict });
      if (change !== null) changed.push(change);
    }
    return [...changed, ...this.#sweep(moment, seen, rules, members)];
  }

  /** Keeps what changed of an alert for reasons of its own. */
  replace(record: AlertRecord): void {
    const firing = this.#firing.get(keyOf(record));
    if (firing?.record.number === record.number) firing.record = record;
    this.#resolved = this.#resolved.map((old) => (old.number === record.number ? record : old));
  }

  /** Undefined: there is no alert of that number that fires. */
  acknowledge(number: number, acknowledged: Acknowledgement): AlertRecord | undefined {
    const found = this.firing.find((record) => record.number === number);
    if (found === undefined) return undefined;
    const record = { ...found, acknowledged };
    this.replace(record);
    return record;
  }

  /** Takes out the oldest of those that are over, past the bound. */
  forget(): readonly AlertRecord[] {
    const count = Math.max(0, this.#resolved.length - limits.alertsKeptMax);
    return this.#resolved.splice(0, count);
  }

  /** Something that does not fire yet. */
  #await(
    { nowMs, wallMs }: Moment,
    key: string,
    { reading, rule, verdict }: { reading: Reading; rule: AlertRule; verdict: Verdict },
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
    if (nowMs - sinceMs < rule.holdMs) {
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
      told: {},
    };
    this.#firing.set(key, { record, calmSinceMs: null, unknownSinceMs: null });
    return record;
  }

  #watch(
    moment: Moment,
    key: string,
    firing: Firing,
    { reading, verdict }: { reading: Reading; verdict: Verdict },
  ): AlertRecord | null {
    const { nowMs } = moment;
    if (verdict === 'unknown') return this.#lose(moment, key, firing);
    firing.unknownSinceMs = null;
    if (verdict !== 'good') {
      firing.calmSinceMs = null;
      const { text, value } = reading;
      firing.record = { ...firing.record, text, value };
      return null;
    }
    firing.calmSinceMs ??= nowMs;
    if (nowMs - firing.calmSinceMs < alertRules[reading.rule].calmMs) return null;
    return this.#resolve(moment, key, firing, reading.text);
  }

  #lose(moment: Moment, key: string, firing: Firing): AlertRecord | null {
    firing.calmSinceMs = null;
    firing.unknownSinceMs ??= moment.nowMs;
    if (moment.nowMs - firing.unknownSinceMs < unknownMs) return null;
    return this.#resolve(moment, key, firing, 'nothing was measured for ten minutes');
  }

  /** What has no reading, no member or no rule any more. */
  #sweep(
    moment: Moment,
    seen: ReadonlySet<string>,
    rules: AlertLook['rules'],
    members: ReadonlySet<string>,
  ): readonly AlertRecord[] {
    for (const [key, { alert }] of this.#pending) {
      if (!seen.has(key) || !rules[alert.rule].enabled) this.#pending.delete(key);
    }
    return [...this.#firing].flatMap(([key, firing]) => {
      const { rule, nodeId, node } = firing.record;
      const end = (why: string) => [this.#resolve(moment, key, firing, why)];
      if (!rules[rule].enabled) return end('its rule was switched off');
      if (nodeId !== null && !members.has(nodeId)) return end(`${node} is no member any more`);
      if (seen.has(key)) return [];
      // What is of no node, such as a service, is known for as long as it is there.
      if (nodeId === null) return end('it was removed');
      return this.#lose(moment, key, firing) ?? [];
    });
  }

  #resolve({ wallMs }: Moment, key: string, { record }: Firing, ending: string): AlertRecord {
    const resolved: AlertRecord = { ...record, state: 'resolved', resolvedAt: wallMs, ending };
    this.#firing.delete(key);
    this.#resolved.push(resolved);
    return resolved;
  }

  get #isFull(): boolean {
    return this.#pending.size + this.#firing.size >= limits.alertsActiveMax;
  }
}

function judge({ rule, value }: Reading, { threshold }: AlertRule): Verdict {
  if (value === null) return 'unknown';
  if (value > threshold) return 'bad';
  return value <= threshold - alertRules[rule].margin ? 'good' : 'between';
}

function keyOf({ rule, subject }: { readonly rule: string; readonly subject: string }): string {
  return `${rule} ${subject}`;
}
