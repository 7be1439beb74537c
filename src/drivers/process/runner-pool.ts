import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { nextTurn } from '../../lib/system/clock.ts';
import { isNetworkAtRest } from '../network/isolated-network.ts';
import type { Runner, RunnerNetwork } from './runner.ts';

/** Idle runners that stay for good, so that a single task now and then starts at once. */
const warmRunners = 2;
/** How long the others stay idle. */
const idleMs = 10_000;
/** How long a new runner may take to clear its uid of an attempt whose runner was killed. */
const cleanMsMax = 10_000;

/** How long idle runners may take to go. */
const closeMsMax = 1000;
/** How long the end of an attempt waits for its leftovers to go. Millions of files go on going. */
const leaveMsMax = 1000;

export interface RunnerPoolDeps {
  /** Starts a runner; `onGone` is its constructor's. */
  start(slot: number, network: RunnerNetwork, onGone: (runner: Runner) => void): Promise<Runner>;
  readonly clock: Clock;
  /** Runners are started in the `limits.attemptsPerNodeMax` slots from here on. */
  readonly firstSlot: number;
  /**
   * Those for commands below the sandbox are so much further on. Such a command may take its runner over with
   * a debugger, or leave others a way to its uid. 0: uids are all the same.
   */
  readonly openSlots: number;
  /** May there be something of it? Asked often. */
  mayHaveLeft(slot: number): boolean;
  /**
   * Ends what runs in such a slot, and deletes what is left of it outside the folders of its attempts.
   * Resolves to false when that has to be tried again; never rejects.
   */
  removeLeftovers(slot: number): Promise<boolean>;
}

/**
 * Who has a slot: a runner of ours, dead or alive, one that starts, an earlier daemon's attempt, or what an
 * attempt has left.
 */
type Holder = Runner | 'starting' | 'earlier' | 'leftovers';

/** Who an attempt is of. */
interface RunnerUser {
  /** Its uid is one that no command below the sandbox has ever had. */
  readonly isSandboxed?: boolean;
  readonly account?: string | undefined;
}

interface IdleRunner {
  readonly runner: Runner;
  readonly since: number;
  /** Whose command could have taken it over, below the sandbox: it serves nobody else. */
  readonly account: string | undefined;
}

/** The runners of a daemon: started when needed, reused, and let go when idle. */
export class RunnerPool {
  readonly #deps: RunnerPoolDeps;
  /** Longest idle first. */
  #idle: IdleRunner[] = [];
  readonly #accounts = new WeakMap<Runner, string>();
  /** Two runners in one slot would share a uid, and each new one ends everything on it. */
  readonly #holders = new Map<number, Holder>();
  /** Slots whose leftovers are being deleted. */
  readonly #leaving = new Map<number, Promise<void>>();
  /** Free ones in which some may be left, e.g. by an earlier daemon. */
  readonly #littered = new Set<number>();
  #starting: Promise<void> = Promise.resolve();
  #cancelTimer: (() => void) | null = null;
  #isClosed = false;

  constructor(deps: RunnerPoolDeps) {
    this.#deps = deps;
  }

  /** Keeps a slot free of runners: an earlier daemon's attempt runs on it. */
  reserve(slot: number): void {
    if (!this.#holders.has(slot)) this.#holders.set(slot, 'earlier');
  }

  /** An earlier daemon did not see the end of what ran in these slots. Resolves when they are tidy. */
  async tidy(slots: Iterable<number>): Promise<void> {
    for (const slot of slots) if (!this.#holders.has(slot)) this.#littered.add(slot);
    // One after the other, and never in the way: who takes such a slot meanwhile has it tidied first.
    for (const slot of [...this.#littered]) {
      if (this.#isClosed) return;
      if (this.#holders.has(slot) || !this.#littered.delete(slot)) continue;
      await this.#removeLeftovers(slot);
    }
  }

  /**
   * The attempt in that slot is over. Resolves when nothing is left of it, or that takes long.
   * @param runner its runner; undefined when that was an earlier daemon's
   */
  async giveBack(slot: number, runner: Runner | undefined): Promise<void> {
    if (runner && !runner.isGone) this.release(runner);
    // Whoever cleaned up behind a dead runner has the slot now, and may be busy again.
    else this.#vacate(slot, runner ?? 'earlier');
    const leaving = this.#leaving.get(slot);
    if (!leaving) return;
    const late = Promise.withResolvers<void>();
    const cancel = this.#deps.clock.after(leaveMsMax, late.resolve);
    await Promise.race([late.promise, leaving]);
    cancel();
  }

  #vacate(slot: number, holder: Holder): void {
    if (this.#holders.get(slot) !== holder) return;
    const { openSlots } = this.#deps;
    if (openSlots > 0 && slot >= openSlots) void this.#removeLeftovers(slot);
    else this.#holders.delete(slot);
  }

  /** Until they are gone, nobody gets the slot: they would be the next one's, too. Never rejects. */
  async #removeLeftovers(slot: number): Promise<void> {
    this.#holders.set(slot, 'leftovers');
    const leaving = this.#deps.removeLeftovers(slot).then((isDone) => {
      if (!isDone) this.#littered.add(slot);
    });
    this.#leaving.set(slot, leaving);
    await leaving;
    this.#leaving.delete(slot);
    this.#holders.delete(slot);
  }

  /**
   * A runner without an attempt, in that network.
   *
   * @throws RESOURCE_EXHAUSTED when the node runs all the attempts it may.
   */
  async acquire(network: RunnerNetwork, user: RunnerUser = {}): Promise<Runner> {
    const runner = await this.#take(network, user);
    if (user.account !== undefined) this.#accounts.set(runner, user.account);
    return runner;
  }

  async #take(network: RunnerNetwork, { isSandboxed, account }: RunnerUser): Promise<Runner> {
    const first = this.#deps.firstSlot + (isSandboxed ? 0 : this.#deps.openSlots);
    const isMeant = ({ runner }: IdleRunner) => isAmong(runner.slot, first);
    const at = this.#idle.findLastIndex(
      (idle) =>
        idle.runner.network === network &&
        isMeant(idle) &&
        (idle.account === undefined || idle.account === account),
    );
    const [idle] = at < 0 ? [] : this.#idle.splice(at, 1);
    if (idle) return idle.runner;
    let slot = this.#freeSlot(first);
    if (!isAmong(slot, first)) {
      // Those that are idle in the other network, or of others, keep nobody waiting.
      const other = this.#idle.findIndex(isMeant);
      if (other >= 0) this.#letGo(this.#idle.splice(other, 1)[0]?.runner);
      slot = this.#freeSlot(first);
    }
    if (!isAmong(slot, first)) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'this node runs as many attempts as it may', {
        details: `${limits.attemptsPerNodeMax} at once`,
        suggestion: 'try again when one has ended',
      });
    }
    return this.#start(slot, network);
  }

  #freeSlot(first: number): number {
    let slot = first;
    while (this.#holders.has(slot)) slot += 1;
    return slot;
  }

  /** An idle runner that nobody needs: its slot is free for a new one, which cleans it first. */
  #letGo(runner: Runner | undefined): void {
    if (!runner) return;
    runner.retire();
    this.#vacate(runner.slot, runner);
  }

  /** The runner has no attempt, or none any more. */
  release(runner: Runner): void {
    if (runner.isGone) return this.#vacate(runner.slot, runner);
    if (this.#isClosed) return runner.retire();
    const { network, pid } = runner;
    const { firstSlot, openSlots } = this.#deps;
    const isExposed = openSlots > 0 && isAmong(runner.slot, firstSlot + openSlots);
    const account = isExposed ? this.#accounts.get(runner) : undefined;
    const isAtRest = network === 'host' || (network === 'empty' && isNetworkAtRest(pid));
    // What it has left goes at once, and the runner with it.
    const isSpent = isExposed && (account === undefined || this.#deps.mayHaveLeft(runner.slot));
    if (isSpent || !isAtRest) return this.#letGo(runner);
    this.#idle.push({ runner, since: this.#deps.clock.now(), account });
    this.#arm();
  }

  /**
   * Resolves when no process is left on the slot: a new runner there has killed them. For a slot whose
   * runner was killed in the middle of an attempt. One that is free, or has a runner at work, is clean.
   */
  async clean(slot: number): Promise<void> {
    const holder = this.#holders.get(slot);
    if (holder !== 'earlier' && (typeof holder !== 'object' || !holder.isGone)) return;
    const runner = await this.#start(slot, 'host');
    const { promise: tooLate, reject } = Promise.withResolvers<never>();
    const cancel = this.#deps.clock.after(cleanMsMax, () => {
      reject(new MusterError('TIMEOUT', 'processes of a killed attempt could not be ended'));
    });
    try {
      await Promise.race([runner.ready, tooLate]);
      if (this.#isOurs(slot)) this.release(runner);
      else this.#letGo(runner);
    } catch (error) {
      this.#letGo(runner);
      throw error;
    } finally {
      cancel();
    }
  }

  /**
   * Lets go of the runners: of the busy ones when they are released, of the idle ones now. Resolves
   * when those are gone, or have had the time to go.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
    const idle = this.#idle.splice(0).map(({ runner }) => runner);
    for (const runner of idle) runner.retire();
    const late = Promise.withResolvers<void>();
    const cancel = this.#deps.clock.after(closeMsMax, late.resolve);
    await Promise.race([late.promise, Promise.all(idle.map(({ gone }) => gone))]);
    cancel();
  }

  /** The slots of earlier daemons are used for nothing new. */
  #isOurs(slot: number): boolean {
    const { firstSlot, openSlots } = this.#deps;
    return isAmong(slot, firstSlot) || isAmong(slot, firstSlot + openSlots);
  }

  /** One start per turn of the event loop: each blocks it for about a millisecond. */
  async #start(slot: number, network: RunnerNetwork): Promise<Runner> {
    this.#holders.set(slot, 'starting');
    const before = this.#starting;
    const turn = Promise.withResolvers<void>();
    this.#starting = turn.promise;
    await before;
    try {
      if (this.#littered.delete(slot)) await this.#deps.removeLeftovers(slot);
      const runner = await this.#deps.start(slot, network, (gone) => this.#gone(gone));
      this.#holders.set(slot, runner);
      return runner;
    } catch (error) {
      this.#vacate(slot, 'starting');
      throw error;
    } finally {
      void nextTurn().then(turn.resolve);
    }
  }

  /** An idle runner gives its slot back; that of a busy one may still hold processes. */
  #gone(runner: Runner): void {
    const at = this.#idle.findIndex((entry) => entry.runner === runner);
    if (at < 0) return;
    this.#idle.splice(at, 1);
    this.#vacate(runner.slot, runner);
  }

  #arm(): void {
    if (this.#cancelTimer || this.#idle.length <= warmRunners) return;
    this.#cancelTimer = this.#deps.clock.after(idleMs, () => {
      this.#cancelTimer = null;
      const old = this.#deps.clock.now() - idleMs;
      while (this.#idle.length > warmRunners && (this.#idle[0]?.since ?? Infinity) <= old) {
        this.#letGo(this.#idle.shift()?.runner);
      }
      this.#arm();
    });
  }
}

/** Is it one of the slots that begin there? */
function isAmong(slot: number, first: number): boolean {
  return slot >= first && slot < first + limits.attemptsPerNodeMax;
}
