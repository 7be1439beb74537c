/**
 * Applies the owner's lending rules on a node, and reports when the resulting lending state
 * changes.
 */

import { isDeepStrictEqual } from 'node:util';
import type { ZoneOffset } from '../../../domain/nodes/hours.ts';
import type { SystemMetrics } from '../../../domain/nodes/inventory.ts';
import {
  changedRules,
  type LendingChange,
  lentMachineError,
} from '../../../domain/nodes/lending-change.ts';
import type { LendingRules, LendingState } from '../../../domain/nodes/lending-rules.ts';
import type { Resources } from '../../../domain/nodes/resources.ts';
import type { Shares } from '../../../domain/nodes/shares.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { LendingFile, MachineMode, Presence, SharedDirectories } from '../inventory/ports.ts';
import { LendingGate } from './model/lending-gate.ts';
import { withShareChange } from './model/share-changes.ts';

/** Interval at which the rules are re-evaluated while any of them depends on time or sensors. */
export const lendingIntervalMs = 5000;

export interface LendingDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly zone: ZoneOffset;
  readonly file: LendingFile;
  readonly mode: MachineMode;
  isController(): boolean;
  readonly presence: Presence;
  readonly sharedDirectories: Pick<SharedDirectories, 'shareable' | 'inspect'>;
  /** The machine's total resources. */
  readonly machine: Resources;
  /** Values for the rules that the owner has not set. */
  readonly defaults: LendingRules;
  readonly isPhone: boolean;
  /** Why this node can never suspend its machine. Absent if it can. */
  readonly sleepObstacle?: string | undefined;
  /** Takes a new metrics sample. */
  measure(): Promise<SystemMetrics>;
  /** Called when the lending state changes. */
  changed(state: LendingState): void;
}

/** The caller that requests a rule change: the local owner or a cluster admin. */
interface Requester {
  readonly isOwner: boolean;
  /** Name to record in the log. */
  readonly actor: string;
}

/** Stores the owner's lending rules and maintains the resulting state. */
export class Lending {
  readonly #deps: LendingDeps;
  readonly #gate: LendingGate;
  #rules: LendingRules;
  /** True if the rules file is unreadable and no rules have been set since. */
  #isUnreadable = false;
  #state: LendingState | null = null;
  #heldBytes = 0;
  #cancelTimer: () => void = () => {};
  #isStopped = false;
  /** Serialises changes and evaluations. */
  #queue: Promise<unknown> = Promise.resolve();

  constructor(deps: LendingDeps) {
    this.#deps = deps;
    this.#gate = new LendingGate(deps.machine);
    this.#rules = deps.defaults;
  }

  /**
   * Loads the rules. If they are unreadable, the node accepts no tasks, because the rules may have
   * forbidden lending.
   */
  async start(): Promise<void> {
    const { file, log, defaults } = this.#deps;
    try {
      this.#rules = { ...defaults, ...(await file.read()) };
    } catch (error) {
      const { message, details, suggestion } = toMusterError(error);
      log.error(message, { details, suggestion });
      this.#isUnreadable = true;
    }
    await this.#serialise(() => this.#evaluate());
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }

  get state(): LendingState {
    if (this.#state === null) throw new Error('lending must be started before its state is read');
    return this.#state;
  }

  /**
   * Changes the rules and returns the new state. Rejects with INVALID_ARGUMENT, PERMISSION_DENIED
   * or STORAGE_FULL.
   */
  change(change: LendingChange, { isOwner, actor }: Requester): Promise<LendingState> {
    return this.#serialise(async () => {
      const { clock, machine, defaults, file, log, mode } = this.#deps;
      if (!isOwner && mode.isLent()) throw lentMachineError();
      if (change.lent && this.#deps.isController())
        throw new MusterError('CONFLICT', 'a controller cannot be lent', {
          suggestion: 'to limit its work, use muster lend set without --lent',
        });
      if (change.sleep_after_ms && this.#deps.sleepObstacle !== undefined) {
        throw new MusterError('INVALID_ARGUMENT', 'this node cannot suspend its machine', {
          details: this.#deps.sleepObstacle,
          suggestion: 'omit --sleep-after, which needs a permanent Linux node',
        });
      }
      // Root's command has stored the change already, and the daemon only validates and loads it.
      const stored = mode.hasRoot && mode.isLent() ? { ...defaults, ...(await file.read()) } : null;
      const changed = changedRules(stored ?? this.#rules, change, clock.wallNow(), machine);
      const rules = await withShareChange(changed, change, this.#deps.sharedDirectories);
      if (change.share) assertServable(rules, mode.hasRoot);
      if (stored === null) await file.write(differences(rules, defaults));
      else if (!isDeepStrictEqual({ ...rules, off_until: stored.off_until }, stored))
        throw lentMachineError();
      if (change.lent) await mode.markLent();
      log.info('lending rules changed', { actor, ...change });
      this.#rules = stored ?? rules;
      this.#isUnreadable = false;
      this.#gate.resetViolations();
      return await this.#evaluate();
    });
  }

  /** Makes the machine lent because the controller records that. */
  async markLent(): Promise<void> {
    await this.#serialise(() => this.#deps.mode.markLent().then(() => this.#evaluate()));
  }

  /**
   * Sets the amount of memory that remote memory regions use, which tasks then cannot use. Never
   * rejects.
   */
  async hold(bytes: number): Promise<void> {
    if (bytes === this.#heldBytes) return;
    this.#heldBytes = bytes;
    // If sampling fails now, a later evaluation applies the change.
    await this.#serialise(() => this.#evaluate()).catch(() => {});
  }

  #serialise<Result>(work: () => Promise<Result>): Promise<Result> {
    const done = this.#queue.then(work);
    this.#queue = done.catch(() => undefined);
    return done;
  }

  async #evaluate(): Promise<LendingState> {
    const { clock, zone, changed } = this.#deps;
    const conditions = await this.#readConditions();
    const at = { nowMs: clock.now(), wallMs: clock.wallNow(), zone };
    const evaluated = this.#gate.evaluate(at, this.#rules, conditions, this.#heldBytes);
    const state = {
      ...evaluated,
      ...(this.#isUnreadable && withheld),
      ...(this.#deps.mode.isLent() && { is_lent: true }),
    };
    this.#rules = state.rules;
    const isNew = !isDeepStrictEqual(state, this.#state);
    this.#state = state;
    if (isNew) changed(state);
    this.#scheduleEvaluation(state);
    return state;
  }

  async #readConditions() {
    const { presence, measure, isPhone } = this.#deps;
    const [idleMs, metrics] = await Promise.all([
      this.#rules.idle_ms === null ? undefined : presence.idleMs(),
      isMeasured(this.#rules) ? measure() : undefined,
    ]);
    return { ...metrics, idleMs, isPhone };
  }

  #scheduleEvaluation({ next_change_at: next, rules }: LendingState): void {
    this.#cancelTimer();
    const mayChange = next !== null || rules.idle_ms !== null || isMeasured(rules);
    if (this.#isStopped || !mayChange) return;
    this.#cancelTimer = this.#deps.clock.after(lendingIntervalMs, () => {
      // If sampling fails, retry after the next interval.
      this.#serialise(() => this.#evaluate()).catch(() => this.#scheduleEvaluation(this.state));
    });
  }
}

const withheld = {
  is_open: false,
  reasons: [
    'the lending rules cannot be read: set them again on that machine (muster lend on, muster lend set)',
  ],
  next_change_at: null,
};

function isMeasured({ mains_only, battery_min, temperature_max }: LendingRules): boolean {
  return mains_only || battery_min !== null || temperature_max !== null;
}

function assertServable(shares: Shares, isRoot: boolean): void {
  for (const path of Object.keys(shares.served_directories ?? {})) {
    if (!isRoot) {
      throw new MusterError('INVALID_ARGUMENT', 'only a node that runs as root can serve a share', {
        suggestion: 'run: sudo muster setup',
      });
    }
    if (Object.values(shares.named_directories ?? {}).includes(path)) continue;
    throw new MusterError('INVALID_ARGUMENT', `the served share ${path} needs a name of its own`, {
      suggestion: `choose another name with --as, or run: muster shares remove ${path}`,
    });
  }
}

/**
 * Returns the rules that differ from the defaults. Only these are saved, so that the other rules
 * follow later changes to the defaults.
 */
function differences(rules: LendingRules, defaults: LendingRules): Partial<LendingRules> {
  const defaultValues = new Map<string, unknown>(Object.entries(defaults));
  return Object.fromEntries(
    Object.entries(rules).filter(([name, it]) => defaultValues.get(name) !== it),
  );
}
