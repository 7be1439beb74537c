import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { printable } from '../../lib/printable.ts';
import { ChannelFeeder } from '../../observability/alerts/controller/delivery.ts';
import type { AlertMessage } from '../../observability/alerts/model/alert.ts';
import type { AlertChannel } from '../../observability/alerts/ports.ts';
import type { Events } from '../../observability/events/controller.ts';
import { Collection, type Step } from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import { causeOf, type TaskRecord, taskTitle } from '../model/records.ts';
import type { Batch } from '../model/scheduler/outbox.ts';
import type { TaskSpec } from '../model/spec.ts';
import { isTerminal } from '../model/states.ts';
import type { Moment } from '../model/timing.ts';
import type { ReconcileResult, Reconciler } from './queue.ts';

/** What one channel has to tell of one task or group. */
interface Notice {
  readonly channel: string;
  /** One line. */
  readonly text: string;
  /** Where the console shows it. */
  readonly path: string;
}

const browser = 'browser';

/** Browsers in which somebody wants to be told follow the events. */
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
    target: 'browsers that are open',
    async send({ title }) {
      record([{ ...about, cause: title, at: clock.wallNow() }]);
    },
  };
}

export interface NoticesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  readonly channels: readonly AlertChannel[];
  readonly cluster: AlertMessage['cluster'];
  consoleOrigin(): string;
}

/**
 * Tells people that their tasks are done, through the channels that alerts have. What is to be told is stored
 * with the end of the task: never lost, perhaps told twice.
 */
export class Notices implements Reconciler {
  readonly #deps: NoticesDeps;
  readonly #owed = new Collection<Notice>('notices');
  readonly #feeders: readonly ChannelFeeder<readonly [id: string, notice: Notice]>[];

  constructor(deps: NoticesDeps) {
    this.#deps = deps;
    const { clock, log } = deps;
    this.#feeders = deps.channels.map(
      (channel) =>
        new ChannelFeeder({
          channel,
          clock,
          log,
          owed: () => this.#owed.all().filter(([, notice]) => notice.channel === channel.name),
          told: (notices) => this.#forget(notices.map(([id]) => id)),
          messageOf: (notices) => this.#message(notices.map(([, notice]) => notice)),
        }),
    );
  }

  async start(): Promise<void> {
    await this.#owed.load(this.#deps.store);
    this.wake();
  }

  async stop(): Promise<void> {
    await Promise.all(this.#feeders.map((feeder) => feeder.stop()));
  }

  /** Something has been stored: there may be news. */
  wake(): void {
    if (this.#owed.size > 0) for (const feeder of this.#feeders) feeder.wake();
  }

  /** Throws INVALID_ARGUMENT when nobody has set up such a channel. */
  refuseUnknown({ notify = [] }: TaskSpec): void {
    const names = this.#deps.channels.map(({ name }) => name);
    const unknown = notify.find((name) =>
      // Browsers hear only what happens while they are open.
      name === 'all' ? names.every((one) => one === browser) : !names.includes(name),
    );
    if (unknown === undefined) return;
    throw new MusterError('INVALID_ARGUMENT', 'nobody would be told of its end', {
      details: `notify ${unknown}: this cluster has ${names.join(', ') || 'no way to tell anybody'}`,
      suggestion: 'an admin sets it up, as for alerts: docs/guides/alerts.md',
    });
  }

  reconcile(): ReconcileResult {
    return { start: [], stop: [], steps: [] };
  }

  wakeAt(): number {
    return Number.POSITIVE_INFINITY;
  }

  counted(at: Moment, { inserts, updates }: Batch): readonly Step[] {
    const ended = [...inserts, ...updates].filter(
      // An element of a group says nothing by itself.
      ({ state, spec, group }) => spec.notify && isTerminal(state) && group?.index === undefined,
    );
    return ended.flatMap((record) => {
      const { id, spec } = record;
      const text = `${taskTitle(spec) || id} ${endOf(record, at)}`;
      return this.ended(spec, { id, path: `/tasks/${id}`, text });
    });
  }

  /** What is to be stored for people to be told. */
  ended(
    { notify = [] }: TaskSpec,
    { id, path, text }: { readonly id: string; readonly path: string; readonly text: string },
  ): readonly Step[] {
    const names = this.#deps.channels.map(({ name }) => name);
    const wanted = names.filter((name) => notify.some((one) => one === name || one === 'all'));
    const room = limits.noticesMax - this.#owed.size;
    return wanted.slice(0, Math.max(0, room)).map((channel) => {
      return this.#owed.put(`${id}/${channel}`, { channel, path, text: printable(text) });
    });
  }

  async #forget(ids: readonly string[]): Promise<void> {
    const steps = ids.map((id) => this.#owed.delete(id));
    for (const step of steps) step.apply();
    await this.#deps.store.commit(steps.map(({ write }) => write));
  }

  #message(notices: readonly Notice[]): AlertMessage {
    const { cluster, consoleOrigin } = this.#deps;
    const [first = { text: '' }, ...others] = notices;
    const link = ({ path }: Notice) => `${consoleOrigin()}${path}`;
    return {
      // What failed must not hide behind a number.
      title: others.length === 0 ? first.text : `${first.text}, and ${others.length} more`,
      // The title has said it already where there is one.
      text: notices
        .map((one) => (others.length === 0 ? link(one) : `${one.text}: ${link(one)}`))
        .join('\n'),
      cluster,
      console: consoleOrigin(),
      is_test: false,
      alerts: [],
    };
  }
}

function endOf(record: TaskRecord, { wallMs }: Moment): string {
  const { state, startedAt, endedAt } = record;
  const tookMs = startedAt === null ? 0 : (endedAt ?? wallMs) - startedAt;
  const because = causeOf(record);
  const why = state === 'completed' || because === null ? '' : ` (${because})`;
  const how = state === 'timeout' ? 'ran out of time' : `has ${state}`;
  return `${state === 'cancelled' ? 'was cancelled' : how} after ${formatDuration(tookMs)}${why}`;
}
