/**
 * The controller's alerting service: periodic rule evaluation, stored alert state, silences and the
 * alert endpoints.
 */

import type { ServiceHealth } from '../../../apps/services/model/problems.ts';
import type { ClusterEvent } from '../../../cluster/events/model/event-log.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { NodeStatus } from '../../../core/scheduler/node-status.ts';
import { defaultTiming, type Moment } from '../../../domain/tasks/timing.ts';
import { toHex } from '../../../lib/bytes.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Notifier } from '../../../lib/notifier.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import { type AuditedCommit, Collection } from '../../../platform/store/controller/collection.ts';
import { scanTasks } from '../../../platform/store/controller/scan-tasks.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';
import { observabilityLimits } from '../../limits.ts';
import type { AlertRuleView, alerts as endpoints, SilenceView } from '../api.ts';
import {
  type AlertMessage,
  type AlertRecord,
  alertView,
  type DeliveryStatus,
  isSilenced,
  messageOf,
  needsDelivery,
  type PendingAlert,
  pendingView,
  type Silence,
  withDeliveryStatus,
} from '../model/alert.ts';
import { AlertTracker } from '../model/alert-state.ts';
import { channelSettingsOf } from '../model/channel.ts';
import { type ReadingInputs, readingsOf, SlidingWindowCounter } from '../model/readings.ts';
import {
  type AlertRule,
  type AlertRuleChange,
  type AlertRuleChanges,
  type AlertRuleName,
  alertRuleNames,
  alertRules,
  duplicateControllerAlertMs,
  effectiveRules,
  failuresWindowMs,
  leaderChangedAlertMs,
  wrongResultAlertMs,
} from '../model/rules.ts';
import type { AlertChannel } from '../ports.ts';
import type { Channels, StoredChannel } from './channels.ts';
import { ChannelSender, ChannelSenders, channelStatus } from './delivery.ts';

/** The evaluation interval, which matches the interval at which nodes report their status. */
const evaluationIntervalMs = 5000;

/** Number of buckets in the sliding window of task failures. */
const failureBuckets = 15;
/**
 * At most this many recent failed tasks are loaded at startup. That exceeds any sensible alert
 * threshold.
 */
const recentFailuresMax = 1000;

const alertsCollection = 'alerts';
const rulesDocument = { collection: 'settings', id: 'alert_rules' } as const;

interface AlertsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly log: Log;
  readonly channels: { readonly all: readonly AlertChannel[]; readonly changes: Notifier };
  readonly cluster: { readonly id: string; readonly name: string };
  nodes(): readonly NodeStatus[];
  services(): readonly ServiceHealth[];
  schedules?(): NonNullable<ReadingInputs['schedules']>;
  certificates(): ReadingInputs['certificates'];
  ca?(): NonNullable<ReadingInputs['ca']>;
  backup(): ReadingInputs['backup'];
  controllers(): ReadingInputs['controllers'];
  replications?(): NonNullable<ReadingInputs['replications']>;
  volumeBackups?(): NonNullable<ReadingInputs['volumeBackups']>;
  dataProblems?(): NonNullable<ReadingInputs['dataProblems']>;
  resultsRisks?(): NonNullable<ReadingInputs['resultsRisks']>;
  pools?(): NonNullable<ReadingInputs['pools']>;
  /** Called when alerts fire or resolve. */
  publishEvents(events: readonly ClusterEvent[]): void;
  /** The console's origin, for links in notifications. */
  consoleOrigin(): string;
}

/**
 * Evaluates alert rules and sends notifications. Alerts and their delivery state survive a restart.
 */
export class Alerts {
  readonly #deps: AlertsDeps;
  readonly #tracker = new AlertTracker();
  readonly #failures: SlidingWindowCounter;
  readonly silences: Silences;
  readonly #senders = new ChannelSenders((channel) => this.#createSender(channel));
  /** The senders of the test notifications that are in flight. */
  readonly #tests = new Set<ChannelSender<AlertRecord>>();
  #duplicate: { readonly at: string; readonly lastSeenMs: number } | null = null;
  readonly #wrongResults = new Map<string, { readonly text: string; readonly atMs: number }>();
  #failover: { readonly id: string; readonly description: string; readonly atMs: number } | null =
    null;
  #changes: AlertRuleChanges = {};
  /** The sequence numbers of the alerts whose latest state has not been stored yet. */
  readonly #unsavedNumbers = new Set<number>();
  #cancelEvaluation: () => void = () => {};
  #isStopped = true;
  #startedMs = 0;
  #evaluation: Promise<void> = Promise.resolve();

  constructor(deps: AlertsDeps) {
    this.#deps = deps;
    this.silences = new Silences(deps, () => this.#senders.wake());
    const beforeMs = deps.clock.now() - failuresWindowMs;
    this.#failures = new SlidingWindowCounter(failuresWindowMs, failureBuckets, beforeMs);
    deps.channels.changes.subscribe(() => this.#senders.update(deps.channels.all));
  }

  /** Loads the stored state and starts periodic evaluation. */
  async start(): Promise<void> {
    const { store } = this.#deps;
    const { collection, id } = rulesDocument;
    // Only this service writes these documents.
    this.#changes = ((await store.document(collection, id)) as AlertRuleChanges | undefined) ?? {};
    const records = await store.documents(alertsCollection);
    this.#tracker.restore(
      // Only this service writes alert records.
      records.map(({ body }) => body as AlertRecord),
      this.#readClocks(),
    );
    await this.silences.start();
    await this.#loadRecentFailures();
    this.#startedMs = this.#deps.clock.now();
    this.#senders.update(this.#deps.channels.all);
    this.#isStopped = false;
    this.#scheduleEvaluation(0);
  }

  /** Restores the count of tasks that failed shortly before this start. */
  async #loadRecentFailures(): Promise<void> {
    const { store, clock } = this.#deps;
    const query = { states: ['failed', 'timeout'] } as const;
    const failed = scanTasks(store, query, { limit: recentFailuresMax });
    const endTimes = await Array.fromAsync(failed, ({ endedAt }) => endedAt ?? 0);
    const nowMs = clock.now();
    const wallMs = clock.wallNow();
    const agesMs = endTimes.map((endedAt) => Math.max(0, wallMs - endedAt));
    for (const ageMs of agesMs.sort((a, b) => b - a)) {
      if (ageMs < failuresWindowMs) this.#failures.add(nowMs - ageMs);
    }
  }

  /** Waits for work in progress. Idempotent, and safe to call before `start`. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelEvaluation();
    await Promise.all([this.#senders, ...this.#tests].map((it) => it.stop()));
    await this.#evaluation;
  }

  /** Counts failed and timed-out tasks, and records outvoted results. */
  onClusterEvents(events: readonly ClusterEvent[]): void {
    for (const { kind, what, nodeId, cause } of events) {
      if (what === 'outvoted' && nodeId !== null) {
        this.#wrongResults.set(nodeId, { text: cause ?? '', atMs: this.#deps.clock.now() });
        this.#scheduleEvaluation(0);
      }
      if (kind !== 'task' || (what !== 'failed' && what !== 'timeout')) continue;
      this.#failures.add(this.#deps.clock.now());
    }
  }

  /**
   * Records that a duplicate of this controller is running.
   * @param at The duplicate's address.
   */
  onDuplicateController(at: string): void {
    this.#duplicate = { at, lastSeenMs: this.#deps.clock.now() };
    this.#scheduleEvaluation(0);
  }

  /** Records that this controller has become the leader without a requested transfer. */
  onFailover(description: string): void {
    const { clock } = this.#deps;
    this.#failover = { id: isoTime(clock.wallNow()), description, atMs: clock.now() };
    this.#scheduleEvaluation(0);
  }

  get pending(): readonly PendingAlert[] {
    return this.#tracker.pending;
  }

  get firing(): readonly AlertRecord[] {
    return this.#tracker.firing;
  }

  isRecovering(alert: AlertRecord): boolean {
    return this.#tracker.isRecovering(alert);
  }

  /** The resolved alerts, oldest first. */
  get resolved(): readonly AlertRecord[] {
    return this.#tracker.resolved;
  }

  /** The number of firing alerts that are neither acknowledged nor silenced. */
  get openCount(): number {
    return this.firing.filter((alert) => alert.acknowledged === null && !this.isSilenced(alert))
      .length;
  }

  get rules(): Readonly<Record<AlertRuleName, AlertRule>> {
    return effectiveRules(this.#changes);
  }

  isChanged(rule: AlertRuleName): boolean {
    return this.#changes[rule] !== undefined;
  }

  get channels(): readonly ChannelSender<AlertRecord>[] {
    return this.#senders.all;
  }

  isSilenced(alert: Pick<AlertRecord, 'rule' | 'nodeId'>): boolean {
    return this.silences.matches(alert);
  }

  /**
   * Overrides the settings of a rule.
   * @param change Null resets the rule to its defaults.
   */
  async setRule(
    name: AlertRuleName,
    change: AlertRuleChange | null,
    audit: AuditedCommit,
  ): Promise<void> {
    const { [name]: old, ...others } = this.#changes;
    const next = change === null ? others : { ...others, [name]: { ...old, ...change } };
    await audit.commit(this.#deps.store, [{ kind: 'document.put', ...rulesDocument, body: next }]);
    this.#changes = next;
    this.#scheduleEvaluation(0);
  }

  /** Acknowledges a firing alert. Rejects with NOT_FOUND if no firing alert has this number. */
  async acknowledge(number: number, by: string, note: string | null, audit: AuditedCommit) {
    const at = this.#deps.clock.wallNow();
    const alert = this.#tracker.acknowledge(number, { by, at, note });
    if (alert === undefined) {
      throw new MusterError('NOT_FOUND', 'no firing alert has this number', {
        details: String(number),
        suggestion: 'list alerts with: muster alerts',
      });
    }
    await audit.commit(this.#deps.store, [putAlert(alert)]);
    return alert;
  }

  /** Sends a test notification. Resolves with the error's text, or with null if it was delivered. */
  async test(channel: AlertChannel): Promise<string | null> {
    const sender = this.#createSender(channel, () => []);
    this.#tests.add(sender);
    const problem = await sender.sendNow(this.#testMessage()).then(() => null, withErrorOutput);
    this.#tests.delete(sender);
    await sender.stop();
    return problem;
  }

  #testMessage(): AlertMessage {
    const now = this.#deps.clock.wallNow();
    const text = 'this is a test notification; no action is needed';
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
      deliveries: {},
    };
    return this.#message([alert], true);
  }

  /** Evaluates the rules now. Resolves when the resulting changes are stored. */
  evaluate(): Promise<void> {
    const evaluation = this.#evaluation.then(() => this.#evaluate());
    this.#evaluation = evaluation.catch(() => {});
    return evaluation;
  }

  async #evaluate(): Promise<void> {
    const { nodes, publishEvents: happened } = this.#deps;
    const all = nodes();
    const copy = this.#duplicate;
    const moment = this.#readClocks();
    const changed = this.#tracker.evaluate(moment, {
      readings: readingsOf(all, {
        services: this.#deps.services(),
        schedules: this.#deps.schedules?.() ?? [],
        certificates: this.#deps.certificates(),
        ...(this.#deps.ca && { ca: this.#deps.ca() }),
        backup: this.#deps.backup(),
        replications: this.#deps.replications?.() ?? [],
        volumeBackups: this.#deps.volumeBackups?.() ?? [],
        dataProblems: this.#deps.dataProblems?.() ?? [],
        resultsRisks: this.#deps.resultsRisks?.() ?? [],
        pools: this.#deps.pools?.() ?? [],
        failures: this.#failures.count(moment.nowMs),
        copy: copy && {
          at: copy.at,
          isRecent: moment.nowMs - copy.lastSeenMs < duplicateControllerAlertMs,
        },
        failover: this.#failover && {
          ...this.#failover,
          isRecent: moment.nowMs - this.#failover.atMs < leaderChangedAlertMs,
        },
        wrongResults: new Map(
          [...this.#wrongResults]
            .filter(([, { atMs }]) => moment.nowMs - atMs < wrongResultAlertMs)
            .map(([nodeId, { text }]) => [nodeId, text]),
        ),
        controllers: this.#deps.controllers(),
        isStarting: moment.nowMs - this.#startedMs < defaultTiming.reconnectMs,
      }),
      rules: this.rules,
      members: new Set(all.filter(({ state }) => state !== 'removed').map(({ id }) => id)),
    });
    happened(changed.map(alertEvent));
    for (const alert of changed) this.#queueDelivery(alert);
    const forgotten = this.#tracker.pruneResolved().map(({ number }) => deleteAlert(number));
    await this.#persist(changed, forgotten);
    this.#senders.wake();
  }

  /**
   * Marks a newly firing alert as undelivered on each channel. A channel that is added later
   * receives only the alerts that are firing at that time.
   */
  #queueDelivery(alert: AlertRecord): void {
    if (alert.state !== 'firing' || this.isSilenced(alert)) return;
    const statuses = Object.fromEntries(
      this.#senders.all.map(({ name }) => [name, 'trying' as const]),
    );
    this.#tracker.replace({ ...alert, deliveries: statuses });
  }

  /** Stores these alerts and retries earlier failed writes. Never rejects. */
  async #persist(changed: readonly AlertRecord[], others: readonly Write[] = []): Promise<void> {
    for (const { number } of changed) this.#unsavedNumbers.add(number);
    if (this.#unsavedNumbers.size + others.length === 0) return;
    const numbers = [...this.#unsavedNumbers];
    const records = numbers.map((number) => this.#tracker.find(number));
    const puts = records.filter((record) => record !== undefined).map(putAlert);
    try {
      await this.#deps.store.commit([...puts, ...others]);
      for (const number of numbers) this.#unsavedNumbers.delete(number);
    } catch (error) {
      // Continue after the failure. Notifications are still sent, but may be repeated after a
      // restart.
      const problem = toMusterError(error).message;
      this.#deps.log.warn('failed to store alerts', { problem });
    }
  }

  #createSender(
    channel: AlertChannel,
    undelivered = () => this.#undelivered(channel.name),
  ): ChannelSender<AlertRecord> {
    const { clock, log } = this.#deps;
    return new ChannelSender({
      channel,
      clock,
      log,
      undelivered,
      recordDelivery: (alerts, isGivenUp) =>
        this.#recordDelivery(channel.name, alerts, ({ state }) => (isGivenUp ? 'given_up' : state)),
      messageOf: (alerts) => this.#message(alerts, false),
    });
  }

  #undelivered(channel: string): readonly AlertRecord[] {
    return [...this.#tracker.resolved, ...this.#tracker.firing].filter((alert) =>
      needsDelivery(alert, channel, this.isSilenced(alert)),
    );
  }

  async #recordDelivery(
    channel: string,
    alerts: readonly AlertRecord[],
    statusOf: (alert: AlertRecord) => DeliveryStatus,
  ): Promise<void> {
    // Read the alerts again, because they may have changed during delivery.
    const current = alerts.flatMap((alert) => {
      const found = this.#tracker.find(alert.number);
      return found === undefined ? [] : [withDeliveryStatus(found, channel, statusOf(alert))];
    });
    for (const record of current) this.#tracker.replace(record);
    await this.#persist(current);
  }

  #message(alerts: readonly AlertRecord[], isTest: boolean): AlertMessage {
    const { cluster, consoleOrigin } = this.#deps;
    const views = alerts.map((alert) => alertView(alert, false));
    return messageOf(views, { cluster, consoleOrigin: consoleOrigin(), isTest });
  }

  #scheduleEvaluation(delayMs: number): void {
    if (this.#isStopped) return;
    this.#cancelEvaluation();
    this.#cancelEvaluation = this.#deps.clock.after(delayMs, () => {
      const failed = (error: unknown) => {
        this.#deps.log.error('alert evaluation failed', { problem: String(error) });
      };
      void this.evaluate()
        .catch(failed)
        .finally(() => this.#scheduleEvaluation(evaluationIntervalMs));
    });
  }

  #readClocks(): Moment {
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
  readonly channels: Channels;
  readonly nodeDirectory: NodeDirectory;
}

/** Only the admin who tests a channel sees the error output of its command. */
function withErrorOutput(error: unknown): string {
  const { cause } = toMusterError(error);
  return typeof cause === 'string' && cause !== ''
    ? `${errorText(error)}: ${cause}`
    : errorText(error);
}

/** The endpoints for alerts, rules, silences and notification channels. */
export function alertOperations({
  alerts,
  channels,
  nodeDirectory,
}: AlertOperationsDeps): Operations<typeof endpoints, Call> {
  const ruleView = (name: AlertRuleName) => viewOfRule(name, alerts);
  const channelView = (channel: StoredChannel) => ({
    ...channelStatus(channel),
    kind: channel.kind,
  });
  async function requireDelivery(channel: AlertChannel): Promise<void> {
    const details = await alerts.test(channel);
    if (details === null) return;
    throw new MusterError(
      'INVALID_ARGUMENT',
      'the test notification failed, so the channel was not added',
      {
        details,
        suggestion: 'correct the settings, or add the channel without a test',
      },
    );
  }
  return {
    list: () => [
      ...alerts.firing.toReversed().map((alert) => ({
        ...alertView(alert, alerts.isSilenced(alert)),
        is_recovering: alerts.isRecovering(alert),
      })),
      ...alerts.pending.map((alert) => pendingView(alert, alerts.isSilenced(alert))).toReversed(),
      ...alerts.resolved.map((alert) => alertView(alert, false)).toReversed(),
    ],
    async acknowledge({ id, note = null }, { caller, commit }) {
      const { actor } = caller.principal;
      const alert = await alerts.acknowledge(Number(id), actor, note, commit);
      return alertView(alert, alerts.isSilenced(alert));
    },
    rules: () => alertRuleNames.map(ruleView),
    /** Changes a rule. Rejects with INVALID_ARGUMENT if the threshold is not valid for the rule. */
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
    async silence({ rule = null, node: query, for_ms: forMs, note = null }, { caller, commit }) {
      const node = query === undefined ? null : nodeDirectory.find(query);
      const about = { rule, nodeId: node?.id ?? null, node: node?.name ?? null };
      const by = caller.principal.actor;
      return silenceView(await alerts.silences.add({ ...about, forMs, note, by }, commit));
    },
    endSilence: async ({ id }, { commit }) => silenceView(await alerts.silences.end(id, commit)),
    channels: () => channels.all.map(channelView),
    async addChannel({ test = true, ...request }, { caller: { principal }, commit }) {
      // The program could read the cluster's keys, which would lift any scope.
      if (request.kind === 'command' && 'scopes' in principal && principal.scopes)
        throw new MusterError('PERMISSION_DENIED', 'a key with scopes cannot add a command', {
          suggestion: 'sign in as an admin, or use a key without scopes',
        });
      const verify = test ? requireDelivery : undefined;
      return channelView(await channels.add(channelSettingsOf(request), commit, verify));
    },
    async removeChannel({ name }, { commit }) {
      const channel = channels.get(name);
      await channels.remove(channel, commit);
      return channelView(channel);
    },
    async test({ channel: name }) {
      const selected = name === undefined ? channels.all : [channels.get(name)];
      return await Promise.all(
        selected.map(async (channel) => {
          const error = await alerts.test(channel);
          return { channel: channel.name, target: channel.target, ok: error === null, error };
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
      details: 'the rule checks a condition that is either true or false',
      suggestion: 'you can only change its hold time, or enable or disable it',
    });
  }
  if (threshold <= thresholdMax) return;
  throw new MusterError('INVALID_ARGUMENT', `the threshold of ${name} is too high`, {
    details: `the maximum is ${thresholdMax} ${unit}`,
  });
}

/** Stores silences, which suppress notifications for matching alerts until they expire. */
class Silences {
  readonly #deps: { readonly store: Store; readonly clock: Clock; readonly random: RandomSource };
  readonly #records = new Collection<Silence>('alert_silences');
  readonly #ended: () => void;

  /** @param ended Called when a silence is ended early. */
  constructor(
    deps: { readonly store: Store; readonly clock: Clock; readonly random: RandomSource },
    ended: () => void,
  ) {
    this.#deps = deps;
    this.#ended = ended;
  }

  /** Loads the silences from the store. */
  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  /** Returns the silences that have not expired. */
  list(): readonly Silence[] {
    const now = this.#deps.clock.wallNow();
    return this.#records.all().flatMap(([, silence]) => (now < silence.until ? [silence] : []));
  }

  matches(alert: Pick<AlertRecord, 'rule' | 'nodeId'>): boolean {
    return isSilenced(alert, this.list(), this.#deps.clock.wallNow());
  }

  /** Creates a silence. Rejects with RESOURCE_EXHAUSTED if there are too many. */
  async add(
    { forMs, ...query }: Omit<Silence, 'id' | 'until' | 'createdAt'> & { readonly forMs: number },
    audit: AuditedCommit,
  ): Promise<Silence> {
    const { store, clock, random } = this.#deps;
    const current = this.list();
    if (current.length >= observabilityLimits.alertSilencesMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many silences', {
        details: `the limit is ${observabilityLimits.alertSilencesMax}`,
        suggestion: 'end unused silences; list them with: muster alerts silences list',
      });
    }
    const id = toHex(random.bytes(4));
    const createdAt = clock.wallNow();
    const silence: Silence = { ...query, id, createdAt, until: createdAt + forMs };
    const expired = this.#records.all().filter(([, old]) => !current.includes(old));
    const deletions = expired.map(([old]) => this.#records.delete(old));
    await audit.commit(store, [], [this.#records.put(id, silence), ...deletions]);
    return silence;
  }

  /** Ends a silence early. Rejects with NOT_FOUND. */
  async end(id: string, audit: AuditedCommit): Promise<Silence> {
    const silence = this.#records.get(id);
    if (silence === undefined) {
      throw new MusterError('NOT_FOUND', 'silence not found', {
        details: id,
        suggestion: 'list silences with: muster alerts silences list',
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
