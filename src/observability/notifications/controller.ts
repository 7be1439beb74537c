/** Notifications about the start and the end of tasks and job arrays. */

import type { Events } from '../../cluster/events/controller.ts';
import type { Batch } from '../../core/scheduler/outbox.ts';
import type { ReconcileResult, Reconciler } from '../../core/tasks/controller/reconciler.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { causeOf, publicTitle, type TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { isTerminal, type TaskState } from '../../domain/tasks/states.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import { formatDuration } from '../../lib/duration.ts';
import { invalidField, MusterError, succeeds } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { printable } from '../../lib/printable.ts';
import { Collection, commitWith, type Step } from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import { ChannelSender, ChannelSenders } from '../alerts/controller/delivery.ts';
import type { AlertMessage } from '../alerts/model/alert.ts';
import type { AlertChannel } from '../alerts/ports.ts';

/** A pending notification about one task or job array, for one channel. */
interface Notice {
  readonly channel: string;
  /** A single line of text. */
  readonly text: string;
  /** The path of the related console page. */
  readonly path: string;
}

type Subject = Omit<Notice, 'channel'> & { readonly id: string };

const browser = 'browser';

/** A channel that publishes notifications as cluster events, which open consoles display. */
export function browserChannel(clock: Clock, record: Events['record']): AlertChannel {
  const about = {
    kind: 'cluster',
    what: 'notice',
    node: null,
    nodeId: null,
    taskId: null,
  } as const;
  return {
    name: browser,
    target: 'open browsers',
    async send({ title }) {
      record([{ ...about, cause: title, at: clock.wallNow() }]);
    },
  };
}

export interface TaskNotificationsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  channels(): readonly AlertChannel[];
  readonly cluster: AlertMessage['cluster'];
  consoleOrigin(): string;
}

/**
 * Sends notifications through the alert channels. Each one is stored in the same commit as the
 * task's final state, so delivery is at least once.
 */
export class TaskNotifications implements Reconciler {
  readonly #deps: TaskNotificationsDeps;
  readonly #pending = new Collection<Notice>('notices');
  /** The unfinished tasks and job arrays whose start has been reported, by id. */
  readonly #started = new Collection<true>('notified-starts');
  readonly #senders: ChannelSenders<readonly [id: string, notice: Notice]>;

  constructor(deps: TaskNotificationsDeps) {
    this.#deps = deps;
    const { clock, log } = deps;
    this.#senders = new ChannelSenders(
      (channel) =>
        new ChannelSender({
          channel,
          clock,
          log,
          undelivered: () =>
            this.#pending.all().filter(([, notice]) => notice.channel === channel.name),
          recordDelivery: (notifications) => this.#forget(notifications.map(([id]) => id)),
          messageOf: (notifications) => this.#message(notifications.map(([, notice]) => notice)),
        }),
    );
  }

  async start(): Promise<void> {
    await this.#pending.load(this.#deps.store);
    await this.#started.load(this.#deps.store);
    await this.onChannelsChanged();
    this.wake();
  }

  /** Drops the notifications of removed channels. Never rejects, because the next start retries. */
  async onChannelsChanged(): Promise<void> {
    const channels = this.#deps.channels();
    this.#senders.update(channels);
    const dropped = this.#pending
      .all()
      .filter(([, { channel }]) => !channels.some(({ name }) => name === channel));
    if (dropped.length > 0) await succeeds(this.#forget(dropped.map(([id]) => id)));
  }

  async stop(): Promise<void> {
    await this.#senders.stop();
  }

  /** Starts delivering pending notifications. Call it after a commit. */
  wake(): void {
    if (this.#pending.size > 0) this.#senders.wake();
  }

  /** Throws INVALID_ARGUMENT if the spec names a notification channel that is not configured. */
  checkChannels({ notify = [], notify_on: states }: TaskSpec): void {
    if (states && notify.length === 0)
      throw invalidField('notify_on', { details: 'it has no effect without a channel in notify' });
    const names = this.#deps.channels().map(({ name }) => name);
    const unknown = notify.find((name) =>
      // `all` requires at least one configured channel besides the browser channel, because that
      // channel reaches only browsers that have the console open.
      name === 'all' ? names.every((one) => one === browser) : !names.includes(name),
    );
    if (unknown === undefined) return;
    throw new MusterError('INVALID_ARGUMENT', 'the notification channel is not configured', {
      details: `notify ${unknown}: this cluster has ${names.join(', ') || 'no notification channels'}`,
      suggestion:
        'ask an admin to add one on the Alerts page, or with: muster alerts channels create',
    });
  }

  reconcile(): ReconcileResult {
    return { start: [], stop: [], steps: [] };
  }

  wakeAt(): number {
    return Number.POSITIVE_INFINITY;
  }

  stepsForBatch(at: Moment, { inserts, updates }: Batch): readonly Step[] {
    const changed = [...inserts, ...updates].filter(({ spec }) => spec.notify);
    const ended = changed.filter(
      // A job array sends one notification, not one per element.
      ({ state, group }) => isTerminal(state) && group?.index === undefined,
    );
    const endSteps = ended.flatMap((record) => {
      const { id, spec, state } = record;
      const text = `${publicTitle(spec) || id} ${describeOutcome(record, at)}`;
      return this.ended(spec, { id, path: `/tasks/${id}`, text }, state);
    });
    return [...this.#startSteps(changed), ...endSteps];
  }

  #startSteps(changed: readonly TaskRecord[]): readonly Step[] {
    const starts = new Map<string, readonly Step[]>();
    for (const { id: taskId, state, spec, group } of changed) {
      if (state !== 'running' || !spec.notify_on?.includes(state)) continue;
      const id = group?.index === undefined ? taskId : group.id;
      if (this.#started.get(id)) continue;
      const path = id === taskId ? `/tasks/${id}` : `/tasks?q=array:${id}`;
      const text = `${publicTitle(spec) || id} has started`;
      starts.set(id, [
        this.#started.put(id, true),
        ...this.#queue(spec, { id: `${id}/start`, path, text }),
      ]);
    }
    return [...starts.values()].flat();
  }

  /** Sends a notification on every channel. */
  async announce(subject: Subject): Promise<void> {
    await commitWith().commit(this.#deps.store, [], this.#queue({ notify: ['all'] }, subject));
    this.wake();
  }

  /** Returns the store changes for the end of a task or job array. */
  ended(spec: TaskSpec, subject: Subject, state: TaskState): readonly Step[] {
    const isWanted = spec.notify_on?.some((one) => one === state) ?? true;
    return [
      ...(this.#started.get(subject.id) ? [this.#started.delete(subject.id)] : []),
      ...(isWanted ? this.#queue(spec, subject) : []),
    ];
  }

  /**
   * Returns the store changes that queue a notification on each channel that the spec requests.
   * Notifications beyond `taskLimits.pendingNotificationsMax` are dropped.
   */
  #queue({ notify = [] }: Pick<TaskSpec, 'notify'>, { id, path, text }: Subject): readonly Step[] {
    const names = this.#deps.channels().map(({ name }) => name);
    const selected = names.filter((name) => notify.some((one) => one === name || one === 'all'));
    const capacity = taskLimits.pendingNotificationsMax - this.#pending.size;
    return selected.slice(0, Math.max(0, capacity)).map((channel) => {
      return this.#pending.put(`${id}/${channel}`, { channel, path, text: printable(text) });
    });
  }

  async #forget(ids: readonly string[]): Promise<void> {
    const steps = ids.map((id) => this.#pending.delete(id));
    for (const step of steps) step.apply();
    await this.#deps.store.commit(steps.map(({ write }) => write));
  }

  #message(notifications: readonly Notice[]): AlertMessage {
    const { cluster, consoleOrigin } = this.#deps;
    const [first = { text: '' }, ...others] = notifications;
    const link = ({ path }: Notice) => `${consoleOrigin()}${path}`;
    return {
      // When several notifications are combined, put the text of the first in the title. A title
      // with only their number would hide that a task failed.
      title: others.length === 0 ? first.text : `${first.text}, and ${others.length} more`,
      // For a single notification, the title already has the text, so the body has only the link.
      text: notifications
        .map((one) => (others.length === 0 ? link(one) : `${one.text}: ${link(one)}`))
        .join('\n'),
      cluster,
      console: consoleOrigin(),
      is_test: false,
      alerts: [],
    };
  }
}

function describeOutcome(record: TaskRecord, { wallMs }: Moment): string {
  const { state, startedAt, endedAt } = record;
  const tookMs = startedAt === null ? 0 : (endedAt ?? wallMs) - startedAt;
  const cause = causeOf(record);
  const why = state === 'completed' || cause === null ? '' : ` (${cause})`;
  const how = state === 'timeout' ? 'timed out' : `has ${state}`;
  return `${state === 'cancelled' ? 'was cancelled' : how} after ${formatDuration(tookMs)}${why}`;
}
