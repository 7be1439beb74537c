import type { Call } from '../../../accounts/controller/audit.ts';
import { findNode } from '../../../cluster/nodes/controller.ts';
import { toHex } from '../../../lib/bytes.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import { type AuditedCommit, Collection } from '../../../platform/store/controller/collection.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';
import type { ServiceCount } from '../../../services/model/service.ts';
import type { Queue } from '../../../tasks/controller/queue.ts';
import type { NodeStatus } from '../../../tasks/model/scheduler/fleet-node.ts';
import { defaultTiming, type Moment } from '../../../tasks/model/timing.ts';
import type { ClusterEvent } from '../../events/model/event-log.ts';
import type { AlertRuleView, alerts as endpoints, SilenceView } from '../api.ts';
import {
  type AlertMessage,
  type AlertRecord,
  alertView,
  isOwed,
  isSilenced,
  messageOf,
  type PendingAlert,
  pendingView,
  type Silence,
  type Told,
  withTold,
} from '../model/alert.ts';
import { AlertTracker } from '../model/alert-state.ts';
import { type ReadingFacts, RecentCount, readingsOf } from '../model/readings.ts';
import {
  type AlertRule,
  type AlertRuleChange,
  type AlertRuleChanges,
  type AlertRuleName,
  alertRuleNames,
  alertRules,
  copyShownMs,
  failuresWindowMs,
  rulesInForce,
} from '../model/rules.ts';
import type { AlertChannel } from '../ports.ts';
import { ChannelFeeder } from './delivery.ts';

/** How often everything is looked at: as often as nodes tell how they are. */
const lookMs = 5000;

/** Steps in which failures become old. */
const failureSteps = 15;
/** Failed tasks that are looked at after a start, the newest: more than any threshold that makes sense. */
const recalledMax = 1000;

const alertsCollection = 'alerts';
const rulesDocument = { collection: 'settings', id: 'alert_rules' } as const;

interface AlertsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly log: Log;
  readonly channels: readonly AlertChannel[];
  readonly cluster: { readonly id: string; readonly name: string };
  nodes(): readonly NodeStatus[];
  services(): readonly ServiceCount[];
  certificates(): ReadingFacts['certificates'];
  /** Told when an alert begins to fire or is over. */
  happened(events: readonly ClusterEvent[]): void;
  /** Where people reach the console. */
  consoleOrigin(): string;
}

/** Watches the cluster by rules, and tells people through channels. What it told survives a restart. */
export class Alerts {
  readonly #deps: AlertsDeps;
  readonly #book = new AlertTracker();
  readonly #failures: RecentCount;
  readonly silences: Silences;
  readonly #feeders: readonly ChannelFeeder<AlertRecord>[];
  #copy: { readonly at: string; readonly heardMs: number } | null = null;
  #changes: AlertRuleChanges = {};
  /** Numbers of alerts whose newest state is not stored. */
  readonly #unstored = new Set<number>();
  #cancelLook: () => void = () => {};
  #isStopped = true;
  #startedMs = 0;
  #looking: Promise<void> = Promise.resolve();

  constructor(deps: AlertsDeps) {
    this.#deps = deps;
    this.silences = new Silences(deps, () => this.#wakeChannels());
    const beforeMs = deps.clock.now() - failuresWindowMs;
    this.#failures = new RecentCount(failuresWindowMs, failureSteps, beforeMs);
    this.#feeders = deps.channels.map((channel) => this.#feederOf(channel));
  }

  /** Takes up what the store holds, and begins to look. */
  async start(): Promise<void> {
    const { store } = this.#deps;
    const { collection, id } = rulesDocument;
    // Only this service writes these documents.
    this.#changes = ((await store.document(collection, id)) as AlertRuleChanges | undefined) ?? {};
    const records = await store.documents(alertsCollection);
    this.#book.restore(
      // Nor does anybody else write these.
      records.map(({ body }) => body as AlertRecord),
      this.#moment(),
    );
    await this.silences.start();
    await this.#recallFailures();
    this.#startedMs = this.#deps.clock.now();
    this.#isStopped = false;
    this.#lookLater(0);
  }

  /** Counts those that failed shortly before this start. */
  async #recallFailures(): Promise<void> {
    const { store, clock } = this.#deps;
    const wanted = { states: ['failed', 'timeout'] } as const;
    const { items } = await store.tasks(wanted, { offset: 0, limit: recalledMax });
    const nowMs = clock.now();
    const wallMs = clock.wallNow();
    const agesMs = items.map(({ endedAt }) => Math.max(0, wallMs - (endedAt ?? 0)));
    for (const ageMs of agesMs.sort((a, b) => b - a)) {
      if (ageMs < failuresWindowMs) this.#failures.add(nowMs - ageMs);
    }
  }

  /** Waits for what is under way. Idempotent; legal before start. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelLook();
    await Promise.all(this.#feeders.map((feeder) => feeder.stop()));
    await this.#looking;
  }

  /** Counts tasks that failed. */
  heard(events: readonly ClusterEvent[]): void {
    for (const { kind, what } of events) {
      if (kind !== 'task' || (what !== 'failed' && what !== 'timeout')) continue;
      this.#failures.add(this.#deps.clock.now());
    }
  }

  /** Somebody has started a copy of this controller. @param at its door */
  copyFound(at: string): void {
    this.#copy = { at, heardMs: this.#deps.clock.now() };
    this.#lookLater(0);
  }

  get pending(): readonly PendingAlert[] {
    return this.#book.pending;
  }

  get firing(): readonly AlertRecord[] {
    return this.#book.firing;
  }

  /** The oldest first. */
  get resolved(): readonly AlertRecord[] {
    return this.#book.resolved;
  }

  /** Alerts that somebody should look at: neither acknowledged nor silenced. */
  get openCount(): number {
    return this.firing.filter((alert) => alert.acknowledged === null && !this.isSilenced(alert))
      .length;
  }

  get rules(): Readonly<Record<AlertRuleName, AlertRule>> {
    return rulesInForce(this.#changes);
  }

  isChanged(rule: AlertRuleName): boolean {
    return this.#changes[rule] !== undefined;
  }

  get channels(): readonly ChannelFeeder<AlertRecord>[] {
    return this.#feeders;
  }

  isSilenced(alert: Pick<AlertRecord, 'rule' | 'nodeId'>): boolean {
    return this.silences.cover(alert);
  }

  /** @param change null: as it is built in */
  async setRule(
    name: AlertRuleName,
    change: AlertRuleChange | null,
    audit: AuditedCommit,
  ): Promise<void> {
    const { [name]: old, ...others } = this.#changes;
    const next = change === null ? others : { ...others, [name]: { ...old, ...change } };
    await audit.commit(this.#deps.store, [{ kind: 'document.put', ...rulesDocument, body: next }]);
    this.#changes = next;
    this.#lookLater(0);
  }

  /** Rejects with NOT_FOUND: no alert of that number fires. */
  async acknowledge(number: number, by: string, note: string | null, audit: AuditedCommit) {
    const at = this.#deps.clock.wallNow();
    const alert = this.#book.acknowledge(number, { by, at, note });
    if (alert === undefined) {
      throw new MusterError('NOT_FOUND', 'no alert of that number fires', {
        details: String(number),
        suggestion: 'see: muster alerts',
      });
    }
    await audit.commit(this.#deps.store, [putAlert(alert)]);
    return alert;
  }

  /** For trying a channel. */
  testMessage(): AlertMessage {
    const now = this.#deps.clock.wallNow();
    const text = 'this is a test: nothing is wrong';
    const alert: AlertRecord = {
      number: 0,
      rule: 'node_offline',
      subject: 'test',
      node: null,
      nodeId: null,
      text,
      value: null,
      state: 'firing',
      since: now,
      firedAt: now,
      resolvedAt: null,
      ending: null,
      acknowledged: null,
      told: {},
    };
    return this.#message([alert], true);
  }

  /** Looks at the cluster now; resolves when what came of it is stored. */
  look(): Promise<void> {
    const looked = this.#looking.then(() => this.#look());
    this.#looking = looked.catch(() => {});
    return looked;
  }

  async #look(): Promise<void> {
    const { nodes, happened } = this.#deps;
    const all = nodes();
    const copy = this.#copy;
    const moment = this.#moment();
    const changed = this.#book.look(moment, {
      readings: readingsOf(all, {
        services: this.#deps.services(),
        certificates: this.#deps.certificates(),
        failures: this.#failures.count(moment.nowMs),
        copy: copy && { at: copy.at, isRecent: moment.nowMs - copy.heardMs < copyShownMs },
        isStarting: moment.nowMs - this.#startedMs < defaultTiming.reconnectMs,
      }),
      rules: this.rules,
      members: new Set(all.filter(({ state }) => state !== 'removed').map(({ id }) => id)),
    });
    happened(changed.map(alertEvent));
    for (const alert of changed) this.#begin(alert);
    const forgotten = this.#book.forget().map(({ number }) => deleteAlert(number));
    await this.#keep(changed, forgotten);
    this.#wakeChannels();
  }

  /** Whom it has to be told is settled when it begins: who is added later hears of what fires then. */
  #begin(alert: AlertRecord): void {
    if (alert.state !== 'firing' || this.isSilenced(alert)) return;
    const told = Object.fromEntries(this.#feeders.map(({ name }) => [name, 'trying' as const]));
    this.#book.replace({ ...alert, told });
  }

  /** Stores these alerts, and those that could not be stored before. Never rejects. */
  async #keep(changed: readonly AlertRecord[], others: readonly Write[] = []): Promise<void> {
    for (const { number } of changed) this.#unstored.add(number);
    if (this.#unstored.size + others.length === 0) return;
    const numbers = [...this.#unstored];
    const records = numbers.map((number) => this.#book.find(number));
    const puts = records.filter((record) => record !== undefined).map(putAlert);
    try {
      await this.#deps.store.commit([...puts, ...others]);
      for (const number of numbers) this.#unstored.delete(number);
    } catch (error) {
      // People are told all the same; after a restart they may be told again.
      const problem = toMusterError(error).message;
      this.#deps.log.warn('alerts could not be stored', { problem });
    }
  }

  #feederOf(channel: AlertChannel): ChannelFeeder<AlertRecord> {
    const { clock, log } = this.#deps;
    return new ChannelFeeder({
      channel,
      clock,
      log,
      owed: () => this.#owed(channel.name),
      told: (alerts, isGivenUp) =>
        this.#told(channel.name, alerts, ({ state }) => (isGivenUp ? 'given_up' : state)),
      messageOf: (alerts) => this.#message(alerts, false),
    });
  }

  #owed(channel: string): readonly AlertRecord[] {
    return [...this.#book.resolved, ...this.#book.firing].filter((alert) =>
      isOwed(alert, channel, this.isSilenced(alert)),
    );
  }

  async #told(
    channel: string,
    alerts: readonly AlertRecord[],
    how: (alert: AlertRecord) => Told,
  ): Promise<void> {
    // Meanwhile they may have changed otherwise.
    const current = alerts.flatMap((alert) => {
      const found = this.#book.find(alert.number);
      return found === undefined ? [] : [withTold(found, channel, how(alert))];
    });
    for (const record of current) this.#book.replace(record);
    await this.#keep(current);
  }

  #message(alerts: readonly AlertRecord[], isTest: boolean): AlertMessage {
    const { cluster, consoleOrigin } = this.#deps;
    const views = alerts.map((alert) => alertView(alert, false));
    return messageOf(views, { cluster, consoleOrigin: consoleOrigin(), isTest });
  }

  #wakeChannels(): void {
    for (const feeder of this.#feeders) feeder.wake();
  }

  #lookLater(delayMs: number): void {
    if (this.#isStopped) return;
    this.#cancelLook();
    this.#cancelLook = this.#deps.clock.after(delayMs, () => {
      const failed = (error: unknown) => {
        this.#deps.log.error('alerts could not be looked for', { problem: String(error) });
      };
      void this.look()
        .catch(failed)
        .finally(() => this.#lookLater(lookMs));
    });
  }

  #moment(): Moment {
    const { clock } = this.#deps;
    return { nowMs: clock.now(), wallMs: clock.wallNow() };
  }
}

function putAlert(record: AlertRecord): Write {
  const id = String(record.number);
  return { kind: 'document.put', collection: alertsCollection, id, body: record };
}

function deleteAlert(number: number): Write {
  return { kind: 'document.delete', collection: alertsCollection, id: String(number) };
}

function alertEvent({ state, node, nodeId, text, ending, ...times }: AlertRecord): ClusterEvent {
  const cause = ending ?? text;
  const at = times.resolvedAt ?? times.firedAt;
  return { kind: 'alert', what: state, node, nodeId, taskId: null, cause, at };
}

interface AlertOperationsDeps {
  readonly alerts: Alerts;
  readonly queue: Queue;
}

/** What is wrong in the cluster, and who is told of it. */
export function alertOperations({
  alerts,
  queue,
}: AlertOperationsDeps): Operations<typeof endpoints, Call> {
  const ruleView = (name: AlertRuleName) => viewOfRule(name, alerts);
  return {
    list: () => [
      ...alerts.firing.map((alert) => alertView(alert, alerts.isSilenced(alert))).toReversed(),
      ...alerts.pending.map((alert) => pendingView(alert, alerts.isSilenced(alert))).toReversed(),
      ...alerts.resolved.map((alert) => alertView(alert, false)).toReversed(),
    ],
    async acknowledge({ id, note = null }, { caller, commit }) {
      const { actor } = caller.principal;
      const alert = await alerts.acknowledge(Number(id), actor, note, commit);
      return alertView(alert, alerts.isSilenced(alert));
    },
    rules: () => alertRuleNames.map(ruleView),
    /** Rejects with INVALID_ARGUMENT. */
    async setRule({ name, hold_ms: holdMs, ...others }, { commit }) {
      checkThreshold(name, others.threshold);
      await alerts.setRule(name, { ...others, ...(holdMs !== undefined && { holdMs }) }, commit);
      return ruleView(name);
    },
    async resetRule({ name }, { commit }) {
      await alerts.setRule(name, null, commit);
      return ruleView(name);
    },
    silences: () => alerts.silences.list().map(silenceView),
    async silence({ rule = null, node: wanted, for_ms: forMs, note = null }, { caller, commit }) {
      const node = wanted === undefined ? null : findNode(queue, wanted);
      const about = { rule, nodeId: node?.id ?? null, node: node?.name ?? null };
      const by = caller.principal.actor;
      return silenceView(await alerts.silences.add({ ...about, forMs, note, by }, commit));
    },
    endSilence: async ({ id }, { commit }) => silenceView(await alerts.silences.end(id, commit)),
    channels: () =>
      alerts.channels.map((channel) => {
        const { lastSentAt, lastFailedAt, ...view } = channel.view();
        return {
          ...view,
          last_sent_at: isoTimeOrNull(lastSentAt),
          last_failed_at: isoTimeOrNull(lastFailedAt),
        };
      }),
    /** Resolves with how each channel did. */
    async test() {
      const message = alerts.testMessage();
      return await Promise.all(
        alerts.channels.map(async (channel) => {
          const { name, target } = channel.view();
          const problem = await channel.sendNow(message).then(() => null, errorText);
          return { channel: name, target, ok: problem === null, error: problem };
        }),
      );
    },
  };
}

function viewOfRule(name: AlertRuleName, alerts: Alerts): AlertRuleView {
  const { enabled, threshold, holdMs } = alerts.rules[name];
  const { about, unit } = alertRules[name];
  return {
    name,
    description: about,
    enabled,
    threshold: unit === null ? null : threshold,
    unit,
    hold_ms: holdMs,
    is_modified: alerts.isChanged(name),
  };
}

function checkThreshold(name: AlertRuleName, threshold: number | undefined): void {
  if (threshold === undefined) return;
  const { unit, thresholdMax } = alertRules[name];
  if (unit === null) {
    throw new MusterError('INVALID_ARGUMENT', `${name} has no threshold`, {
      details: 'it is so, or it is not',
      suggestion: 'set how long it has to last, or whether it is on',
    });
  }
  if (threshold <= thresholdMax) return;
  throw new MusterError('INVALID_ARGUMENT', `the threshold of ${name} is too high`, {
    details: `at most ${thresholdMax} ${unit}`,
  });
}

/** Of which alerts nobody is told for a while. */
class Silences {
  readonly #deps: { readonly store: Store; readonly clock: Clock; readonly random: RandomSource };
  readonly #records = new Collection<Silence>('alert_silences');
  readonly #ended: () => void;

  /** @param ended called when somebody has ended one early */
  constructor(
    deps: { readonly store: Store; readonly clock: Clock; readonly random: RandomSource },
    ended: () => void,
  ) {
    this.#deps = deps;
    this.#ended = ended;
  }

  /** Takes up what the store holds. */
  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  /** Those that are not over. */
  list(): readonly Silence[] {
    const now = this.#deps.clock.wallNow();
    return this.#records.all().flatMap(([, silence]) => (now < silence.until ? [silence] : []));
  }

  cover(alert: Pick<AlertRecord, 'rule' | 'nodeId'>): boolean {
    return isSilenced(alert, this.list(), this.#deps.clock.wallNow());
  }

  /** Rejects with RESOURCE_EXHAUSTED. */
  async add(
    { forMs, ...wanted }: Omit<Silence, 'id' | 'until' | 'createdAt'> & { readonly forMs: number },
    audit: AuditedCommit,
  ): Promise<Silence> {
    const { store, clock, random } = this.#deps;
    const current = this.list();
    if (current.length >= limits.alertSilencesMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'there are too many silences', {
        details: `at most ${limits.alertSilencesMax}`,
        suggestion: 'end some: muster alerts silences',
      });
    }
    const id = toHex(random.bytes(4));
    const createdAt = clock.wallNow();
    const silence: Silence = { ...wanted, id, createdAt, until: createdAt + forMs };
    const over = this.#records.all().filter(([, old]) => !current.includes(old));
    const deletions = over.map(([old]) => this.#records.delete(old));
    await audit.commit(store, [], [this.#records.put(id, silence), ...deletions]);
    return silence;
  }

  /** Rejects with NOT_FOUND. */
  async end(id: string, audit: AuditedCommit): Promise<Silence> {
    const silence = this.#records.get(id);
    if (silence === undefined) {
      throw new MusterError('NOT_FOUND', 'there is no such silence', {
        details: id,
        suggestion: 'see: muster alerts silences',
      });
    }
    await audit.commit(this.#deps.store, [], [this.#records.delete(id)]);
    this.#ended();
    return silence;
  }
}

function silenceView(silence: Silence): SilenceView {
  const { id, rule, node, until, createdAt, by, note } = silence;
  return { id, rule, node, until: isoTime(until), created_at: isoTime(createdAt), by, note };
}
