/**
 * Keeps each pool at the size that the scaling rule decides. Each pool has one loop, which makes one
 * provider call at a time.
 *
 * Invariants: a worker is stored before its provider is called, and is deleted only after the provider no
 * longer lists it. Its join code exists only in memory, so no later controller can start it again.
 */

import type { Enrolment } from '../../../cluster/membership/enrolment/controller/enrolment.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { toHex } from '../../../lib/bytes.ts';
import { errorText } from '../../../lib/errors.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import type { ControllerContext } from '../../../platform/controller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { DataOf, LinkResponse } from '../../../platform/link/model/messages.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { NodeDirectory } from '../../nodes/controller/directory.ts';
import type { Candidate } from '../../scheduler/placement/candidate.ts';
import type { Demand } from '../../scheduler/placement/demand.ts';
import type { ElasticCapacity } from '../../scheduler/placement/elastic-capacity.ts';
import { blockerOf, explain, firstFailedRule } from '../../scheduler/placement/place.ts';
import type { SchedulerNode } from '../../scheduler/scheduler-node.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import { poolLimits } from '../limits.ts';
import { isWorkerOf } from '../model/definition.ts';
import {
  isUnused,
  scale,
  type WaitingTasks,
  type WorkerFacts,
  workersWanted,
} from '../model/scale.ts';
import { shapeOf } from '../model/shape.ts';
import type { PoolRecord, WorkerRecord } from './records.ts';

type CallRequest = DataOf<'pool_call_request'>;
type CallResult = LinkResponse<'pool_call_request'>;

export interface PoolsDeps extends Pick<ControllerContext, 'store' | 'clock' | 'random' | 'log'> {
  readonly enrolment: Enrolment;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly queue: Pick<Queue, 'dispatcher' | 'version' | 'setElasticCapacity'>;
  /** Removes the node of a worker that has ended. */
  removeNode(this: void, node: { readonly id: string; readonly name: string }): Promise<void>;
  /** The addresses to put in a join code. */
  joinAddresses(): readonly string[];
  /** Rejects if the node is not connected, or has no definition of the pool. */
  request(nodeId: string, request: CallRequest): Promise<CallResult>;
}

const stepMs = 500;
/**
 * How long demand must last before a worker starts. Every task is queued for a moment before it is
 * placed.
 */
const confirmMs = 100;
/** How long to ignore demand after the controller starts, while tasks wait for nodes to reconnect. */
const reconnectMs = 10_000;
const retryMs = 5000;
const stopAgainMs = 30_000;
/** Bounds of the interval of `list`. While all workers are connected, it only finds unknown workers. */
const listMsMin = 1000;
const listMsMax = 60_000;
const idleListMs = 300_000;

/** What a pool's loop remembers between its steps. */
interface Loop {
  readonly repeater: Repeater;
  /**
   * The provider's latest list of workers, and the workers that were in the store when that list was
   * requested.
   */
  listing: { atMs: number; listed: ReadonlySet<string>; known: ReadonlySet<string> } | null;
  wanted: number;
  /** When each worker was last stopped, and since when each has been without a connection. */
  readonly stoppedAtMs: Map<string, number>;
  readonly absentSinceMs: Map<string, number>;
  /** The error of the last step, or null. */
  problem: string | null;
  /** The output of the last `stop` if it failed. It outlasts `problem`, because `stop` is repeated slowly. */
  stopProblem: string | null;
}

export class Pools implements ElasticCapacity {
  readonly #deps: PoolsDeps;
  readonly #pools = new Collection<PoolRecord>('pools');
  readonly #workers = new Collection<WorkerRecord>('pool_workers');
  readonly #loops = new Map<string, Loop>();
  /** The node of each worker that has joined. The scheduler's state stays readable after a removal. */
  readonly #nodes = new Map<string, { id: string; live: Readonly<SchedulerNode> | undefined }>();
  /** When this controller first saw each joined worker, and last saw it with a task. */
  readonly #activity = new Map<string, { readonly joinedMs: number; busyMs: number }>();
  #waiting: { version: number; tasks: readonly WaitingTasks[] } | null = null;
  #startedMs = 0;
  readonly #stopped = Promise.withResolvers<null>();
  #isStopped = false;

  constructor(deps: PoolsDeps) {
    this.#deps = deps;
  }

  /** Must be called after the queue has started. */
  async start(): Promise<void> {
    const { store, clock, enrolment } = this.#deps;
    await this.#pools.load(store);
    await this.#workers.load(store);
    this.#startedMs = clock.now();
    for (const node of enrolment.listNodes()) this.onNodeChanged(node);
    for (const { name } of this.all) this.#ensureLoop(name);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopped.resolve(null);
    await Promise.all([...this.#loops.values()].map(({ repeater }) => repeater.stop()));
  }

  /** Oldest first, which is the order in which pools are used. */
  get all(): readonly PoolRecord[] {
    const pools = this.#pools.all().map(([, pool]) => pool);
    return pools.toSorted((a, b) => a.createdAt - b.createdAt);
  }

  get(name: string | null | undefined): PoolRecord | undefined {
    return this.#pools.get(name);
  }

  /** Oldest first. */
  workersOf(pool: string): readonly WorkerRecord[] {
    const workers = this.#workers.all().flatMap(([, one]) => (one.pool === pool ? one : []));
    return workers.toSorted((a, b) => a.createdAt - b.createdAt);
  }

  /** Reports for each pool whether its workers fail repeatedly. */
  failureStates(): readonly { readonly name: string; readonly hasFailed: boolean }[] {
    return this.all.map((pool) => ({ name: pool.name, hasFailed: isFailing(pool) }));
  }

  tasksOn(worker: string): number {
    return this.#nodes.get(worker)?.live?.attemptCount ?? 0;
  }

  async save(pool: PoolRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#deps.store, [], [this.#pools.put(pool.name, pool)]);
    this.#ensureLoop(pool.name).repeater.wake();
  }

  /**
   * Deletes a pool without calling its provider. Its workers lose their membership, and then stop by
   * themselves.
   */
  async delete(name: string, commit: AuditedCommit): Promise<void> {
    const workers = this.workersOf(name);
    const steps = [this.#pools.delete(name), ...workers.map(({ id }) => this.#workers.delete(id))];
    await commit.commit(this.#deps.store, [], steps);
    for (const { id } of workers)
      this.#deps.log.warn('a pool was removed before its worker stopped', { worker: id });
    void this.#loops.get(name)?.repeater.stop();
    this.#loops.delete(name);
    for (const worker of workers) await this.#expel(worker);
  }

  onNodeChanged({ id, poolWorker }: NodeRecord): void {
    const worker = this.#workers.get(poolWorker);
    if (worker === undefined) return;
    const live = this.#deps.queue.dispatcher.node(id) ?? this.#nodes.get(worker.id)?.live;
    this.#nodes.set(worker.id, { id, live });
    this.#loops.get(worker.pool)?.repeater.wake();
  }

  shapes(): readonly Candidate[] {
    return this.all.filter(({ state }) => state !== 'removing').map(shapeOfPool);
  }

  describe(demand: Demand): readonly string[] {
    return this.all.flatMap((pool) => {
      if (pool.state === 'removing') return [];
      const shape = shapeOfPool(pool);
      if (demand.where?.missing(shape, false) !== undefined) return [];
      const blocker = blockerOn(shape, demand);
      if (blocker !== undefined) return `pool ${pool.name} starts no worker for it (${blocker})`;
      const starting = this.workersOf(pool.name).filter(
        ({ id, state }) =>
          state !== 'stopping' && this.#nodes.get(id)?.live?.hasRegistered !== true,
      ).length;
      const status =
        starting > 0
          ? `is starting ${starting === 1 ? 'a worker' : `${starting} workers`}`
          : (this.obstacleOf(pool) ?? 'can start a worker for it');
      return `pool ${pool.name} ${status}`;
    });
  }

  /** Returns why the pool can start no worker now, as the predicate of a sentence, or null. */
  obstacleOf(pool: PoolRecord): string | null {
    const { name, state, failures, offer } = pool;
    if (state === 'paused') return 'is paused';
    if (!this.#isConnected(pool)) return 'is unavailable, because its provider’s node is offline';
    if (state === 'removing') return 'is stopping its workers';
    if (this.#loops.get(name)?.problem) return 'is unavailable, because its provider fails';
    if (isFailing(pool)) return `retries with a growing delay after ${failures} failed workers`;
    return this.workersOf(name).length >= offer.max ? `is at its maximum of ${offer.max}` : null;
  }

  /** The error of the last provider call that concerned no single worker, or null. */
  problemOf(name: string): string | null {
    return this.#loops.get(name)?.problem ?? null;
  }

  /** The provider's output if its last attempt to stop a worker failed, or null. */
  stopProblemOf(name: string): string | null {
    return this.#loops.get(name)?.stopProblem ?? null;
  }

  /** Calls a provider and waits for its result. Rejects if the result is unknown. */
  async call(
    { name: pool, nodeId }: Pick<PoolRecord, 'name' | 'nodeId'>,
    fields: Omit<CallRequest, 'pool' | 'call_id'>,
  ): Promise<CallResult> {
    const about = { pool, call_id: toHex(this.#deps.random.bytes(8)) };
    for (let request = fields; !this.#isStopped; request = { operation: 'poll' }) {
      const response = this.#deps.request(nodeId, { ...about, ...request });
      response.catch(() => {});
      const result = await Promise.race([response, this.#stopped.promise]);
      if (result !== null && result.state !== 'running') return result;
    }
    throw new Error('the controller is stopping');
  }

  #isConnected({ nodeId }: PoolRecord): boolean {
    return this.#deps.links.get(nodeId) !== undefined;
  }

  #ensureLoop(name: string): Loop {
    const existing = this.#loops.get(name);
    if (existing) return existing;
    const step = async () => {
      const delayMs = await this.#step(name, loop);
      loop.problem = null;
      return delayMs;
    };
    const failed = (error: unknown) => {
      const problem = error instanceof ProviderError ? error.message : errorText(error);
      if (loop.problem === null && !this.#isStopped)
        this.#deps.log.warn('cannot manage the workers of a pool', { pool: name });
      loop.problem = problem;
      return retryMs;
    };
    const loop: Loop = {
      repeater: repeat(this.#deps.clock, step, failed),
      listing: null,
      wanted: 0,
      stoppedAtMs: new Map(),
      absentSinceMs: new Map(),
      problem: null,
      stopProblem: null,
    };
    this.#loops.set(name, loop);
    return loop;
  }

  /** Resolves with the delay before the next step. */
  async #step(name: string, loop: Loop): Promise<number> {
    const { clock } = this.#deps;
    await this.#recordProgress(name);
    await this.#expelIfProviderIsDistrusted(name);
    let pool = this.get(name);
    if (pool?.state === 'removing' && this.workersOf(name).length === 0)
      await this.delete(name, commitWith());
    pool = this.get(name);
    if (pool === undefined || !this.#isConnected(pool)) return stepMs;
    if (this.#isListDue(pool, loop)) await this.#list(pool, loop);
    pool = this.get(name);
    if (pool === undefined) return stepMs;

    const previous = loop.wanted;
    loop.wanted = this.#wantedOf(pool);
    const { start, stop } = scale({
      ...pool,
      sinceFailureMs: Math.abs(clock.wallNow() - (pool.lastFailure?.at ?? 0)),
      wanted: loop.wanted,
      workers: this.workersOf(name).map((worker) => this.#factsOf(worker, loop)),
    });
    for (const { id, failure } of stop) await this.#beginStop(id, failure);
    const isConfirmed = loop.wanted <= previous && !this.#areNodesReconnecting();
    if (start > 0 && isConfirmed) await this.#startWorker(pool);
    const hasStopped = await this.#stopOne(pool, loop);
    if (hasStopped || (start > 0 && isConfirmed)) return 0;
    return start > 0 ? confirmMs : stepMs;
  }

  #areNodesReconnecting(): boolean {
    const { clock, queue } = this.#deps;
    if (clock.now() - this.#startedMs >= reconnectMs) return false;
    return [...queue.dispatcher.nodes()].some(
      (node) => node.contact.expectsLink && !node.hasRegistered && !node.isEphemeral,
    );
  }

  #factsOf(worker: WorkerRecord, loop: Loop | undefined): WorkerFacts {
    const { id, state, createdAt, caFingerprint } = worker;
    const currentCa = this.#deps.enrolment.caFingerprint;
    const { id: nodeId, live } = this.#nodes.get(id) ?? {};
    const isEnrolled = this.#deps.enrolment.node(nodeId)?.state === 'active';
    const link = (live?.contact.session ?? null) === null ? 'disconnected' : 'connected';
    const nowMs = this.#deps.clock.now();
    const { joinedMs = nowMs, busyMs = nowMs } = this.#activity.get(id) ?? {};
    return {
      id,
      state,
      joinedForMs: nowMs - joinedMs,
      idleForMs: nowMs - busyMs,
      ageMs: this.#deps.clock.wallNow() - createdAt,
      node: nodeId === undefined ? 'none' : isEnrolled ? link : 'removed',
      isCodeOutdated: (caFingerprint ?? currentCa) !== currentCa,
      hasHadTask: worker.hasHadTask || live?.allocation.hasHadTask === true,
      isListed: loop?.listing?.known.has(id) ? loop.listing.listed.has(id) : null,
    };
  }

  #waitingTasks(): readonly WaitingTasks[] {
    const { version, dispatcher } = this.#deps.queue;
    if (this.#waiting?.version !== version)
      this.#waiting = { version, tasks: dispatcher.waitingDemands(this.#deps.clock.wallNow()) };
    return this.#waiting.tasks;
  }

  #wantedOf({ name }: PoolRecord): number {
    const usable = this.all.filter(
      (pool) =>
        pool.state === 'active' &&
        (pool.name === name ||
          (this.#isConnected(pool) && !isFailing(pool) && this.problemOf(pool.name) === null)),
    );
    const rooms = usable.map((pool) => {
      const workers = this.workersOf(pool.name).map((one) => this.#factsOf(one, undefined));
      const room = pool.offer.max - workers.filter((one) => !isUnused(one)).length;
      return { shape: shapeOfPool(pool), room };
    });
    const at = usable.findIndex((pool) => pool.name === name);
    return at < 0 ? 0 : (workersWanted(rooms, this.#waitingTasks())[at] ?? 0);
  }

  #recordActivity(id: string): void {
    const nowMs = this.#deps.clock.now();
    const activity = this.#activity.get(id) ?? { joinedMs: nowMs, busyMs: nowMs };
    if (this.tasksOn(id) > 0) activity.busyMs = nowMs;
    this.#activity.set(id, activity);
  }

  /**
   * Stores which workers have joined or received a task. Receiving a task resets the pool's failure
   * count.
   */
  async #recordProgress(name: string): Promise<void> {
    const steps: Step[] = [];
    let hasSucceeded = false;
    for (const worker of this.workersOf(name)) {
      const { node, hasHadTask } = this.#factsOf(worker, undefined);
      if (node !== 'none') this.#recordActivity(worker.id);
      const state = worker.state === 'starting' && node !== 'none' ? 'running' : worker.state;
      hasSucceeded ||= hasHadTask && !worker.hasHadTask;
      if (state !== worker.state || hasHadTask !== worker.hasHadTask)
        steps.push(this.#workers.put(worker.id, { ...worker, state, hasHadTask }));
    }
    const pool = this.get(name);
    if (hasSucceeded && pool?.state === 'active' && pool.failures > 0)
      steps.push(this.#pools.put(name, { ...pool, failures: 0 }));
    await this.#commit(steps);
  }

  /**
   * The provider's node has seen every join code, so the workers lose their membership when that node is
   * removed or becomes untrusted. They then end themselves.
   */
  async #expelIfProviderIsDistrusted(name: string): Promise<void> {
    const node = this.#deps.enrolment.node(this.get(name)?.nodeId);
    if (node?.state === 'active' && !node.isUntrusted) return;
    for (const worker of this.workersOf(name).filter(({ joinCodeId }) => joinCodeId !== null)) {
      await this.#expel(worker);
      if (this.#workers.get(worker.id) === undefined) continue;
      await this.#commit([
        this.#workers.put(worker.id, { ...worker, state: 'stopping', joinCodeId: null }),
      ]);
    }
  }

  /**
   * Whether to list the provider's workers again. The interval grows with the wait, because a job can
   * stay in Slurm's queue for hours.
   */
  #isListDue({ name }: PoolRecord, loop: Loop): boolean {
    const nowMs = this.#deps.clock.now();
    let intervalMs = idleListMs;
    for (const worker of this.workersOf(name)) {
      const { id, state, node } = this.#factsOf(worker, loop);
      if (state === 'running' && node === 'connected') loop.absentSinceMs.delete(id);
      else {
        const sinceMs = loop.absentSinceMs.get(id) ?? nowMs;
        loop.absentSinceMs.set(id, sinceMs);
        intervalMs = Math.min(intervalMs, listMsMax, Math.max(listMsMin, (nowMs - sinceMs) / 5));
      }
    }
    return loop.listing === null || nowMs - loop.listing.atMs >= intervalMs;
  }

  /**
   * Lists the provider's workers. An unknown one, as after a restore, gets a record so that it can be
   * stopped.
   */
  async #list(pool: PoolRecord, loop: Loop): Promise<void> {
    const { clock } = this.#deps;
    const known = new Set(this.workersOf(pool.name).map(({ id }) => id));
    const { state, output, workers } = await this.call(pool, { operation: 'list' });
    if (state === 'failed') throw new ProviderError(output);
    if (this.get(pool.name) === undefined) return;
    const unknown = workers.filter((id) => isWorkerOf(pool.name, id) && !known.has(id));
    const room = Math.max(0, 2 * poolLimits.poolWorkersMax - known.size);
    const fields = { pool: pool.name, createdAt: clock.wallNow(), joinCodeId: null };
    await this.#commit(
      unknown
        .slice(0, room)
        .map((id) =>
          this.#workers.put(id, { ...fields, id, state: 'stopping', hasHadTask: false }),
        ),
    );
    loop.listing = { atMs: clock.now(), listed: new Set(workers), known };
  }

  async #startWorker(pool: PoolRecord): Promise<void> {
    const { enrolment, clock, random, log } = this.#deps;
    const id = `${pool.name}-${toHex(random.bytes(4))}`;
    const { caFingerprint } = enrolment;
    const created = await enrolment.createJoinCode(
      {
        addresses: this.#deps.joinAddresses(),
        ttlMs: pool.offer.join_timeout_ms,
        roles: ['worker'],
        isUntrusted: pool.isUntrusted,
        poolWorker: { pool: pool.name, id },
      },
      commitWith(),
    );
    if (this.get(pool.name)?.state !== 'active') return await enrolment.discardJoinCode(created.id);
    const fields = { pool: pool.name, createdAt: clock.wallNow(), joinCodeId: created.id };
    await this.#commit([
      this.#workers.put(id, { ...fields, id, caFingerprint, state: 'starting', hasHadTask: false }),
    ]);
    log.info('starting a pool worker', { worker: id });
    const result = await this.call(pool, {
      operation: 'start',
      worker: id,
      join_code: created.code,
    });
    if (result.state === 'failed')
      await this.#beginStop(id, 'the provider could not start the worker', result.output);
  }

  async #beginStop(id: string, failure: string | null, output = ''): Promise<void> {
    const { clock, log, enrolment } = this.#deps;
    const worker = this.#workers.get(id);
    const pool = this.get(worker?.pool);
    if (worker === undefined || pool === undefined) return;
    this.#loops.get(pool.name)?.absentSinceMs.delete(id);
    const steps = [this.#workers.put(id, { ...worker, state: 'stopping' })];
    if (failure !== null) {
      const reason = [failure, ...this.#mismatchOf(id, pool)].join(': ');
      const failures = pool.failures + 1;
      const lastFailure = { worker: id, reason, output, at: clock.wallNow() };
      steps.push(this.#pools.put(pool.name, { ...pool, failures, lastFailure }));
      log.warn('a pool worker failed', { worker: id, reason, failures });
    }
    await this.#commit(steps);
    if (worker.joinCodeId !== null) await enrolment.discardJoinCode(worker.joinCodeId);
  }

  /** Describes how a worker that has joined falls short of the shape that its pool declares. */
  #mismatchOf(id: string, pool: PoolRecord): readonly string[] {
    const { live } = this.#nodes.get(id) ?? {};
    const shape = shapeOfPool(pool);
    const tasks = this.#waitingTasks().find(({ demand }) => !firstFailedRule(shape, demand));
    const blocker = live?.hasRegistered && tasks && blockerOn(live, tasks.demand);
    return blocker ? [blocker] : [];
  }

  /**
   * Calls `stop` for one worker that needs it, and returns whether there was one. A worker gets a last
   * call after it has left the provider's list, which deletes whatever remains of it.
   */
  async #stopOne(pool: PoolRecord, loop: Loop): Promise<boolean> {
    const { clock } = this.#deps;
    const isGone = (one: WorkerRecord) => this.#factsOf(one, loop).isListed === false;
    const stoppedAtMs = ({ id }: WorkerRecord) => loop.stoppedAtMs.get(id) ?? -stopAgainMs;
    const [worker] = this.workersOf(pool.name)
      .filter(({ state }) => state === 'stopping')
      .filter((one) => isGone(one) || clock.now() - stoppedAtMs(one) >= stopAgainMs)
      .toSorted((a, b) => stoppedAtMs(a) - stoppedAtMs(b));
    if (worker === undefined) return false;
    const { id } = worker;
    const wasGone = isGone(worker);
    if (wasGone) await this.#expel(worker);
    loop.stoppedAtMs.set(id, clock.now());
    const { state, output } = await this.call(pool, { operation: 'stop', worker: id });
    loop.stopProblem = state === 'failed' && !wasGone ? output : null;
    if (loop.stopProblem !== null) throw new ProviderError(output);
    const steps = wasGone ? [this.#workers.delete(id)] : [];
    const current = this.get(pool.name);
    if (current?.lastFailure?.worker === id && current.lastFailure.output === '') {
      const lastFailure = { ...current.lastFailure, output };
      steps.push(this.#pools.put(pool.name, { ...current, lastFailure }));
    }
    await this.#commit(steps);
    if (wasGone) for (const map of [loop.stoppedAtMs, loop.absentSinceMs]) map.delete(id);
    return true;
  }

  /** Removes a worker's join code and its node, whose tasks are then rescheduled at once. */
  async #expel({ id, joinCodeId }: WorkerRecord): Promise<void> {
    const { enrolment } = this.#deps;
    if (joinCodeId !== null) await enrolment.discardJoinCode(joinCodeId);
    const node = enrolment.listNodes().find((one) => one.poolWorker === id);
    if (node?.state === 'active') await this.#deps.removeNode(node);
    this.#nodes.delete(id);
    this.#activity.delete(id);
  }

  async #commit(steps: readonly Step[]): Promise<void> {
    if (steps.length > 0) await commitWith().commit(this.#deps.store, [], steps);
  }
}

/** A failed provider call. The message is the provider's output. */
class ProviderError extends Error {}

function isFailing({ failures }: PoolRecord): boolean {
  return failures >= poolLimits.poolFailuresMax;
}

function shapeOfPool({ name, offer, isUntrusted }: PoolRecord): Candidate {
  return shapeOf(name, offer, isUntrusted);
}

function blockerOn(node: Candidate, demand: Demand): string | undefined {
  const [verdict] = explain([node], demand).nodes;
  return verdict && blockerOf(verdict)?.detail;
}
