/**
 * A pool of runners, each in a numbered slot. If attempts have their own uids, the slot is the uid.
 *
 * A slot is free or has exactly one holder: a runner, `starting`, `earlier` (an earlier daemon's
 * attempt) or `leftovers` (cleanup in progress). A runner serves only one account.
 */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { nextTurn } from '../../../lib/system/clock.ts';
import { isEgressOpen, isNetworkIdle } from '../../network/isolated-network.ts';
import { entryBytesMax } from './journal.ts';
import { journalBytesMax, type Runner, type RunnerNetwork } from './runner.ts';

/** Number of idle runners to keep indefinitely, so that an occasional task starts immediately. */
const warmRunners = 2;
/** Idle timeout for the other runners, and for shared sandboxes. */
const idleMs = 10_000;
/** How long a new runner may take to kill the processes of an attempt whose runner was killed. */
const cleanMsMax = 10_000;

/** How long to wait for idle runners to exit. */
const closeMsMax = 1000;
/**
 * How long an ending attempt waits for its leftovers to be deleted. Longer deletions continue in
 * the background.
 */
const leftoverCleanupWaitMs = 1000;

export interface RunnerPoolDeps {
  /** Starts a runner, passing `onGone` to its constructor. */
  start(slot: number, network: RunnerNetwork, onGone: (runner: Runner) => void): Promise<Runner>;
  readonly clock: Clock;
  /**
   * Whether the slot is for unsandboxed commands with their own uid. They can take over their runner with a
   * debugger, and leave files outside their directories.
   */
  isExposed(slot: number): boolean;
  /**
   * Whether the slot's uid may have left files or IPC objects. Called often, so it must be cheap.
   */
  mayHaveLeftovers(slot: number): boolean;
  /**
   * Kills the slot's processes and deletes what they left outside their attempt directories.
   * Resolves with false if it must be retried. Never rejects.
   */
  removeLeftovers(slot: number): Promise<boolean>;
}

/**
 * What occupies a slot: one of this daemon's runners (dead or alive), a runner that is starting, an
 * earlier daemon's attempt, or leftovers that are being deleted.
 */
type Holder = Runner | 'starting' | 'earlier' | 'leftovers';

/** The properties of an attempt that determine which runners it may use. */
interface RunnerUser {
  /** The first of the `taskLimits.attemptsPerNodeMax` slots that the attempt may use. */
  readonly firstSlot: number;
  readonly account?: string | undefined;
  /** A runner that is idle in a sandbox with this key is preferred. */
  readonly sandboxKey?: string | undefined;
  /** The attempt's limit, which also applies when it appends to the runner's journal. */
  readonly fileSizeBytes?: number | undefined;
}

/** A network, or a function that creates one for the slot of a new runner. */
export type NetworkSource = RunnerNetwork | ((slot: number) => Promise<RunnerNetwork>);

interface IdleRunner {
  readonly runner: Runner;
  readonly since: number;
}

/** Starts runners on demand, reuses them, and retires them when they are idle. */
export class RunnerPool {
  readonly #deps: RunnerPoolDeps;
  /** The idle runners, with the one that has been idle longest first. */
  #idle: IdleRunner[] = [];
  readonly #accounts = new WeakMap<Runner, string>();
  /**
   * The holder of each occupied slot. A slot is never shared, because a new runner kills all other
   * processes of its uid.
   */
  readonly #holders = new Map<number, Holder>();
  /** Slots whose leftovers are being deleted. */
  readonly #cleanups = new Map<number, Promise<void>>();
  /** Free slots that may have leftovers, for example from an earlier daemon. */
  readonly #dirty = new Set<number>();
  #starting: Promise<void> = Promise.resolve();
  #cancelTimer: (() => void) | null = null;
  #isClosed = false;

  constructor(deps: RunnerPoolDeps) {
    this.#deps = deps;
  }

  /** Reserves a slot in which an earlier daemon's attempt is running. */
  reserve(slot: number): void {
    if (!this.#holders.has(slot)) this.#holders.set(slot, 'earlier');
  }

  /**
   * Deletes the leftovers in slots whose attempts ended without a daemon. Resolves when they are
   * clean.
   */
  async cleanSlots(slots: Iterable<number>): Promise<void> {
    for (const slot of slots) if (!this.#holders.has(slot)) this.#dirty.add(slot);
    // Clean one slot at a time without blocking launches. `#start` cleans a slot that is taken in
    // the meantime.
    for (const slot of [...this.#dirty]) {
      if (this.#isClosed) return;
      if (this.#holders.has(slot) || !this.#dirty.delete(slot)) continue;
      await this.#removeLeftovers(slot);
    }
  }

  /**
   * Releases the slot of an ended attempt. Resolves when any cleanup of the slot has finished, but
   * waits at most `leftoverCleanupWaitMs` milliseconds.
   * @param runner The attempt's runner, or undefined if an earlier daemon started it.
   */
  async releaseSlot(slot: number, runner: Runner | undefined): Promise<void> {
    if (runner && !runner.isGone) this.release(runner);
    // `#vacate` frees the slot only if this holder still has it. A new runner that cleaned up after
    // the dead one may hold the slot now, and may already be busy.
    else this.#vacate(slot, runner ?? 'earlier');
    const cleanup = this.#cleanups.get(slot);
    if (!cleanup) return;
    const timeout = Promise.withResolvers<void>();
    const cancel = this.#deps.clock.after(leftoverCleanupWaitMs, timeout.resolve);
    await Promise.race([timeout.promise, cleanup]);
    cancel();
  }

  #vacate(slot: number, holder: Holder): void {
    if (this.#holders.get(slot) !== holder) return;
    if (this.#deps.isExposed(slot)) void this.#removeLeftovers(slot);
    else this.#holders.delete(slot);
  }

  /**
   * Deletes a slot's leftovers. The slot stays occupied meanwhile, so that no new attempt can
   * access them. Never rejects.
   */
  async #removeLeftovers(slot: number): Promise<void> {
    this.#holders.set(slot, 'leftovers');
    const cleanup = this.#deps.removeLeftovers(slot).then((isDone) => {
      if (!isDone) this.#dirty.add(slot);
    });
    this.#cleanups.set(slot, cleanup);
    await cleanup;
    this.#cleanups.delete(slot);
    this.#holders.delete(slot);
  }

  /**
   * Returns an idle or new runner in the given network.
   *
   * @throws RESOURCE_EXHAUSTED if the node is at its attempt limit
   */
  async acquire(network: NetworkSource, user: RunnerUser): Promise<Runner> {
    const runner = await this.#take(network, user);
    if (user.account !== undefined) this.#accounts.set(runner, user.account);
    return runner;
  }

  async #take(network: NetworkSource, user: RunnerUser): Promise<Runner> {
    const { firstSlot: first, account, sandboxKey, fileSizeBytes = Infinity } = user;
    const isInRange = ({ runner }: IdleRunner) => isAmong(runner.slot, first);
    const isUsable = ({ runner }: IdleRunner) =>
      runner.network === network &&
      (network !== 'shared online' || (runner.canShare(sandboxKey) && isEgressOpen(runner.pid))) &&
      isAmong(runner.slot, first) &&
      this.#accounts.get(runner) === account &&
      runner.journalBytes + 2 * entryBytesMax <= fileSizeBytes;
    const preferences = [
      (runner: Runner) => runner.canShare(sandboxKey),
      (runner: Runner) => runner.sandbox === undefined,
      () => true,
    ];
    const at =
      preferences
        .map((prefers) =>
          this.#idle.findLastIndex((idle) => isUsable(idle) && prefers(idle.runner)),
        )
        .find((index) => index >= 0) ?? -1;
    const [idle] = at < 0 ? [] : this.#idle.splice(at, 1);
    if (idle) return idle.runner;
    let slot = this.#freeSlot(first);
    if (!isAmong(slot, first)) {
      // Retire an idle runner of another network or account to free its slot.
      const other = this.#idle.findIndex(isInRange);
      if (other >= 0) this.#retire(this.#idle.splice(other, 1)[0]?.runner);
      slot = this.#freeSlot(first);
    }
    if (!isAmong(slot, first)) {
      throw new MusterError(
        'RESOURCE_EXHAUSTED',
        'this node has reached its limit of concurrent attempts',
        {
          details: `the limit is ${taskLimits.attemptsPerNodeMax}`,
          suggestion: 'retry after an attempt has ended',
        },
      );
    }
    if (typeof network !== 'function') return this.#start(slot, network);
    this.#holders.set(slot, 'starting');
    const created = await network(slot).catch((error: unknown) => {
      this.#vacate(slot, 'starting');
      throw error;
    });
    return this.#start(slot, created);
  }

  #freeSlot(first: number): number {
    let slot = first;
    while (this.#holders.has(slot)) slot += 1;
    return slot;
  }

  /** Retires an idle runner and frees its slot. The next runner in the slot cleans it first. */
  #retire(runner: Runner | undefined): void {
    if (!runner) return;
    runner.retire();
    this.#vacate(runner.slot, runner);
  }

  /** Returns a runner that has no attempt to the pool. */
  release(runner: Runner): void {
    if (runner.isGone) return this.#vacate(runner.slot, runner);
    if (this.#isClosed) return runner.retire();
    const { network, pid, slot } = runner;
    // An item runner has checked the network itself.
    const isNetworkClean =
      network === 'host' ||
      runner.sandbox !== undefined ||
      (network === 'empty' && isNetworkIdle(pid));
    // If the attempt may have left something behind, retire the runner so that the slot is cleaned
    // now.
    const isSpent =
      this.#deps.isExposed(slot) &&
      (!this.#accounts.has(runner) || this.#deps.mayHaveLeftovers(slot));
    if (isSpent || !isNetworkClean || runner.journalBytes > journalBytesMax)
      return this.#retire(runner);
    this.#idle.push({ runner, since: this.#deps.clock.now() });
    this.#arm();
  }

  /**
   * Kills the processes in a slot whose runner died during an attempt, by starting a new runner
   * there. Does nothing if the slot is free or has a live runner.
   */
  async clean(slot: number): Promise<void> {
    const holder = this.#holders.get(slot);
    if (holder !== 'earlier' && (typeof holder !== 'object' || !holder.isGone)) return;
    const runner = await this.#start(slot, 'host');
    const { promise: timedOut, reject } = Promise.withResolvers<never>();
    const cancel = this.#deps.clock.after(cleanMsMax, () => {
      reject(new MusterError('TIMEOUT', 'timed out killing the remaining processes of an attempt'));
    });
    try {
      await Promise.race([runner.ready, timedOut]);
    } finally {
      this.#retire(runner);
      cancel();
    }
  }

  /**
   * Retires idle runners now, and busy ones when they are released. Resolves when the idle ones
   * have exited, or after a timeout.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
    const idle = this.#idle.splice(0).map(({ runner }) => runner);
    for (const runner of idle) runner.retire();
    const timeout = Promise.withResolvers<void>();
    const cancel = this.#deps.clock.after(closeMsMax, timeout.resolve);
    await Promise.race([timeout.promise, Promise.all(idle.map(({ gone }) => gone))]);
    cancel();
  }

  /**
   * Starts at most one runner per event loop iteration, because each spawn blocks for about a
   * millisecond.
   */
  async #start(slot: number, network: RunnerNetwork): Promise<Runner> {
    this.#holders.set(slot, 'starting');
    const before = this.#starting;
    const started = Promise.withResolvers<void>();
    this.#starting = started.promise;
    await before;
    try {
      if (this.#dirty.delete(slot)) await this.#deps.removeLeftovers(slot);
      const runner = await this.#deps.start(slot, network, (gone) => this.#onRunnerGone(gone));
      this.#holders.set(slot, runner);
      return runner;
    } catch (error) {
      this.#vacate(slot, 'starting');
      throw error;
    } finally {
      void nextTurn().then(started.resolve);
    }
  }

  /**
   * Frees the slot of a dead runner only if it was idle. A busy runner's slot may still have
   * processes.
   */
  #onRunnerGone(runner: Runner): void {
    const at = this.#idle.findIndex((entry) => entry.runner === runner);
    if (at < 0) return;
    this.#idle.splice(at, 1);
    this.#vacate(runner.slot, runner);
  }

  #arm(): void {
    const hasSandboxes = this.#idle.some(({ runner }) => runner.sandbox);
    if (this.#cancelTimer || (this.#idle.length <= warmRunners && !hasSandboxes)) return;
    this.#cancelTimer = this.#deps.clock.after(idleMs, () => {
      this.#cancelTimer = null;
      const old = this.#deps.clock.now() - idleMs;
      while (this.#idle.length > warmRunners && (this.#idle[0]?.since ?? Infinity) <= old) {
        this.#retire(this.#idle.shift()?.runner);
      }
      const isExpired = ({ runner, since }: IdleRunner) => since <= old && runner.sandbox;
      for (const { runner } of this.#idle.filter(isExpired)) {
        this.#idle = this.#idle.filter((idle) => idle.runner !== runner);
        this.#retire(runner);
      }
      this.#arm();
    });
  }
}

/** Whether the slot is in the range that starts at `first`. */
function isAmong(slot: number, first: number): boolean {
  return slot >= first && slot < first + taskLimits.attemptsPerNodeMax;
}
