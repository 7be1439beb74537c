/** The simulated controller, which wraps the production dispatcher. */
import type { GossipVerdict } from '../../src/cluster/nodes/model/liveness.ts';
import type { LinkMessage } from '../../src/platform/link/model/messages.ts';
import type { TaskRecord } from '../../src/tasks/model/records.ts';
import { Dispatcher, type DispatcherInput } from '../../src/tasks/model/scheduler/dispatcher.ts';
import type { Batch, Send } from '../../src/tasks/model/scheduler/outbox.ts';
import type { Moment, Timing } from '../../src/tasks/model/timing.ts';
import type { Faults } from './faults.ts';
import { Clock, Host } from './host.ts';
import type { Receiver } from './link.ts';
import type { Machine } from './machine.ts';
import { Mirror } from './mirror.ts';
import type { Oracle } from './oracle.ts';
import { Referee } from './referee.ts';
import { Session } from './session.ts';
import type { SimStore, StoredMember } from './store.ts';
import type { Timer, World } from './world.ts';

/** Delay before a failed commit is retried, unless new input triggers a commit sooner. */
const commitRetryMs = 1000;
/** Maximum delay after which a message from an old session is replayed. */
const replayMsMax = 60_000;

interface Waiter {
  stored(): void;
  refused(): void;
}

/** In-memory state of one controller process. A crash discards all of it. */
interface ControllerInstance {
  readonly host: Host;
  readonly startMs: number;
  readonly dispatcher: Dispatcher;
  readonly mirror: Mirror;
  readonly referee: Referee;
  readonly sessions: Map<string, Session>;
  readonly links: Set<Session>;
}

/** Drives the production dispatcher in the same way as src/tasks/controller/queue.ts. */
export class Controller {
  readonly clock: Clock;
  faults: Faults;
  isDiskFull = false;
  /** The node on the controller's machine, if there is one. Set it before `start`. */
  ownNodeId: string | null = null;
  /** With several controllers: whether this one believes that it holds the leader lease. */
  holdsLease = () => true;
  /** With several controllers: whether the store would accept a commit from this one. */
  mayCommit = () => true;
  readonly #world: World;
  readonly #oracle: Oracle;
  readonly #store: SimStore;
  readonly #timing: Timing;
  #instance: ControllerInstance | null = null;
  #sessionCount = 0;
  #waiters: Waiter[] = [];
  #committing: Batch | null = null;
  /** Sends the acknowledgements and messages that were waiting for the last commit. */
  #release = () => {};
  #isDue = false;
  #isRunning = false;
  #hasFailed = false;
  #tick: Timer = { cancelled: false };
  #consecutiveTicks = 0;
  /** Time at which the next tick is due, or null if none is scheduled. */
  #dueMs: number | null = null;
  #activeMs = 0;

  constructor(deps: {
    world: World;
    oracle: Oracle;
    store: SimStore;
    timing: Timing;
    faults: Faults;
  }) {
    this.#world = deps.world;
    this.#oracle = deps.oracle;
    this.#store = deps.store;
    this.#timing = deps.timing;
    this.faults = deps.faults;
    const error = (2 * deps.world.random.float() - 1) * deps.faults.clockError;
    this.clock = new Clock(deps.world, 1 + error);
  }

  get isUp(): boolean {
    return this.#instance !== null;
  }

  get dispatcher(): Dispatcher | undefined {
    return this.#instance?.dispatcher;
  }

  get host(): Host | undefined {
    return this.#instance?.host;
  }

  start(): void {
    if (this.#instance) return;
    const host = new Host(this.#world, this.clock);
    const dispatcher = new Dispatcher(this.#timing, undefined, undefined, this.ownNodeId);
    const mirror = new Mirror(this.#timing, this.ownNodeId);
    const startMs = this.clock.now();
    const referee = new Referee(this.#world, this.#timing, dispatcher, mirror);
    const sessions = new Map<string, Session>();
    this.#instance = { host, startMs, dispatcher, mirror, referee, sessions, links: new Set() };
    this.#world.note('controller', 'starts');
    const members = [...this.#store.members.values()];
    for (const member of members) mirror.add(member.id, member.draining, 0);
    const tasks = this.#store.activeTasks();
    for (const { nodeId } of tasks) {
      if (nodeId === null || mirror.observations.has(nodeId)) continue;
      mirror.add(nodeId, true, 0);
      mirror.after(0, { type: 'remove', nodeId });
    }
    dispatcher.restore(this.#moment(), members, tasks);
    this.#schedule();
  }

  /**
   * Kills the controller. Uncommitted state is lost, and a commit in progress may or may not
   * persist.
   */
  crash(): void {
    const instance = this.#instance;
    if (!instance) return;
    this.#world.note('controller', 'crashes');
    instance.host.kill();
    for (const link of instance.links) {
      if (this.#world.random.chance(0.3)) link.cut();
      else link.closeByController();
    }
    const batch = this.#committing;
    if (batch && !this.isDiskFull && this.mayCommit() && this.#world.random.chance(0.5))
      this.#apply(batch);
    this.#committing = null;
    this.#release = () => {};
    this.#instance = null;
    this.#waiters = [];
    this.#isDue = false;
    this.#isRunning = false;
    this.#hasFailed = false;
    this.#tick.cancelled = true;
    this.#dueMs = null;
  }

  /**
   * Accepts a connection from a daemon. Returns null if the controller is down or the node is not a
   * member.
   */
  accept(machine: Machine, worker: Receiver): Session | null {
    const instance = this.#instance;
    if (!instance || !this.#store.members.has(machine.id)) return null;
    this.#sessionCount += 1;
    const { host } = instance;
    const message = (received: LinkMessage) => this.#receive(session, received);
    const closed = () => this.#closed(session);
    const controller = { host, message, closed };
    const session: Session = new Session(this.#sessionCount, machine, { controller, worker });
    instance.links.add(session);
    return session;
  }

  submit(records: readonly TaskRecord[]): void {
    const ids = records.map(({ id }) => id);
    this.#inputAndAwaitCommit(
      { type: 'submit', tasks: records },
      {
        stored: () => this.#oracle.submissionAcknowledged(ids),
        refused: () => this.#oracle.submissionRejected(ids),
      },
    );
  }

  cancel(taskId: string): void {
    this.#oracle.cancelRequested(taskId);
    const stored = () => this.#oracle.cancelAcknowledged(taskId);
    this.#inputAndAwaitCommit(
      { type: 'cancel', taskId, reason: 'by a client' },
      { stored, refused: () => {} },
    );
  }

  drain(nodeId: string, enabled: boolean): void {
    const member = this.#store.members.get(nodeId);
    if (!member) return;
    this.#world.note('controller', `${enabled ? 'drains' : 'undrains'} ${nodeId}`);
    const drained = { ...member, draining: enabled };
    this.#store.members.set(nodeId, drained);
    this.#input({ type: 'member', member: drained });
  }

  admit(member: StoredMember): void {
    this.#world.note('controller', `admits ${member.id}`);
    this.#store.members.set(member.id, member);
    this.#input({ type: 'member', member });
  }

  remove(nodeId: string): void {
    this.#world.note('controller', `removes ${nodeId}`);
    this.#store.members.delete(nodeId);
    this.#instance?.sessions.get(nodeId)?.closeByController();
    this.#instance?.sessions.delete(nodeId);
    this.#input({ type: 'remove', nodeId });
  }

  #moment(): Moment {
    const startMs = this.#instance?.startMs ?? 0;
    return { nowMs: this.clock.now() - startMs, wallMs: this.clock.wallNow() };
  }

  #receive(session: Session, message: LinkMessage): void {
    const instance = this.#instance;
    if (!instance) return;
    const nodeId = session.machine.id;
    if (message.message_type === 'register') {
      const isLate = session.id < (instance.dispatcher.view.node(nodeId)?.lastSession ?? 0);
      if (isLate || !this.holdsLease() || !this.#store.members.has(nodeId))
        return session.closeByController();
      const older = instance.sessions.get(nodeId);
      instance.sessions.set(nodeId, session);
      if (older && older !== session) older.closeByController();
      this.#input({ type: 'register', nodeId, session: session.id, data: message.data });
      instance.host.after(this.#world.random.integer(0, 5), () => this.#checkOrphans(nodeId));
      const data = { original_message_id: message.message_id, result: { registered: true } };
      return session.toWorker({ message_type: 'ack', reply_to: message.message_id, data });
    }
    const input = { type: 'message', nodeId, session: session.id, message } as const;
    this.#input(input);
    if (!this.#world.random.chance(this.faults.replay)) return;
    instance.host.after(this.#world.random.integer(0, replayMsMax), () => {
      if (instance.sessions.get(nodeId) !== session) this.#input(input);
    });
  }

  #checkOrphans(nodeId: string): void {
    for (const { ref } of [...(this.dispatcher?.view.node(nodeId)?.orphans.values() ?? [])]) {
      const hasTaskEnded =
        this.#store.tasks.has(ref.task_id) && !this.dispatcher?.view.task(ref.task_id);
      if (!hasTaskEnded)
        this.#world.fail(`${ref.task_id} is an orphan, but no backup was restored`);
      this.#input({ type: 'orphan_checked', nodeId, ref, hasTaskEnded });
    }
  }

  #closed(session: Session): void {
    const nodeId = session.machine.id;
    session.closeByController();
    this.#instance?.links.delete(session);
    if (this.#instance?.sessions.get(nodeId) === session) this.#instance.sessions.delete(nodeId);
    this.#input({ type: 'disconnect', nodeId, session: session.id });
  }

  #inputAndAwaitCommit(input: DispatcherInput, waiter: Waiter): void {
    if (!this.#instance) return;
    this.#waiters.push(waiter);
    this.#input(input);
  }

  #input(input: DispatcherInput): void {
    const instance = this.#instance;
    if (!instance) return;
    const moment = this.#moment();
    const lateMs = this.#dueMs === null ? 0 : moment.nowMs - this.#dueMs;
    this.#dueMs = null;
    if (lateMs > this.#timing.stallMs) {
      this.#handle(instance, moment, { type: 'stalled', ms: moment.nowMs - this.#activeMs });
    }
    this.#activeMs = moment.nowMs;
    this.#handle(instance, moment, input);
    this.#schedule();
  }

  #handle(
    { mirror, dispatcher }: ControllerInstance,
    moment: Moment,
    input: DispatcherInput,
  ): void {
    // Time spent in a controller stall does not count against the nodes.
    if (input.type !== 'stalled') mirror.before(moment.nowMs);
    dispatcher.handle(moment, input);
    mirror.after(moment.nowMs, input);
  }

  /** Passes gossip verdicts to the dispatcher. They may be wrong. */
  gossip(verdicts: ReadonlyMap<string, GossipVerdict>): void {
    this.#input({ type: 'gossip', verdicts });
  }

  #schedule(): void {
    this.#isDue = true;
    this.#dueMs = null;
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#instance?.host.after(0, () => this.#run());
  }

  #run(): void {
    const instance = this.#instance;
    if (!instance) return;
    this.#isDue = false;
    this.#tick.cancelled = true;
    const moment = this.#moment();
    const wakeAt = instance.dispatcher.wakeAt();
    const batch = instance.dispatcher.drain(moment);
    instance.referee.drained(moment.nowMs, batch, wakeAt !== null && wakeAt <= moment.nowMs);
    const waiters = this.#waiters;
    this.#waiters = [];
    this.#sendAll(instance, batch.immediateSends);
    // As in production, the previous batch is released only when the next commit starts.
    this.#release();
    this.#release = () => {};
    const { inserts, updates, attempts } = batch;
    if (inserts.length + updates.length + attempts.length === 0) {
      return this.#onCommitted(instance, batch, waiters);
    }
    this.#committing = batch;
    const { random } = this.#world;
    const commitMs = random.chance(0.9)
      ? random.integer(0, 5)
      : random.logarithmic(1, Math.max(2, this.faults.commitMs));
    instance.host.after(commitMs, () => {
      this.#committing = null;
      if (this.isDiskFull || !this.mayCommit() || random.chance(this.faults.commitFails)) {
        return this.#onCommitFailed(instance, batch, waiters);
      }
      this.#apply(batch);
      this.#onCommitted(instance, batch, waiters);
    });
  }

  #apply(batch: Batch): void {
    this.#oracle.commits(batch);
    this.#store.apply(batch);
  }

  #onCommitted(instance: ControllerInstance, batch: Batch, waiters: readonly Waiter[]): void {
    for (const { id, state, attempt, nodeId } of [...batch.inserts, ...batch.updates]) {
      this.#world.note('controller', `stored: ${id}/${attempt} ${state} ${nodeId ?? ''}`);
    }
    this.#hasFailed = false;
    this.#release = () => {
      for (const waiter of waiters) waiter.stored();
      this.#sendAll(instance, batch.sends);
    };
    if (this.#isDue) return this.#run();
    this.#release();
    this.#release = () => {};
    this.#scheduleTick(instance);
  }

  #onCommitFailed(instance: ControllerInstance, batch: Batch, waiters: readonly Waiter[]): void {
    this.#world.note('controller', 'a commit fails');
    instance.dispatcher.requeueBatch(batch);
    for (const waiter of waiters) waiter.refused();
    this.#isDue = false;
    this.#hasFailed = true;
    this.#scheduleTick(instance);
  }

  #scheduleTick(instance: ControllerInstance): void {
    this.#isRunning = false;
    const nowMs = this.#moment().nowMs;
    const wakeAt = this.#hasFailed ? nowMs + commitRetryMs : instance.dispatcher.wakeAt();
    if (wakeAt === null) return;
    this.#dueMs = Math.max(wakeAt, nowMs);
    this.#consecutiveTicks = wakeAt <= nowMs ? this.#consecutiveTicks + 1 : 0;
    if (this.#consecutiveTicks > 100) this.#world.fail('the dispatcher never becomes idle');
    this.#tick = instance.host.after(Math.max(0, wakeAt - nowMs), () =>
      this.#input({ type: 'tick' }),
    );
  }

  #sendAll(instance: ControllerInstance, sends: readonly Send[]): void {
    for (const send of sends) {
      const session = instance.sessions.get(send.nodeId);
      if (session?.id !== send.session || !instance.dispatcher.isCurrent(send)) continue;
      if (this.holdsLease()) session.toWorker(send.draft);
      else session.closeByController();
    }
  }
}
