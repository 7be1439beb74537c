/**
 * Applies the owner's lending rules on a node, and reports when the resulting lending state
 * changes.
 */

import { isDeepStrictEqual } from 'node:util';
import type { ZoneOffset } from '../../../domain/nodes/hours.ts';
import type { SystemMetrics } from '../../../domain/nodes/inventory.ts';
import { changedRules, type LendingChange } from '../../../domain/nodes/lending-change.ts';
import type { LendingRules, LendingState } from '../../../domain/nodes/lending-rules.ts';
import type { Resources } from '../../../domain/nodes/resources.ts';
import { type Shares, unconfirmedPaths } from '../../../domain/nodes/shares.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type {
  ApprovedLendingRules,
  LendingFile,
  Presence,
  SharedDirectories,
} from '../inventory/ports.ts';
import { assertApproved, type CommonShares, corrections } from './model/approval.ts';
import { LendingGate } from './model/lending-gate.ts';

/** Interval at which the rules are re-evaluated while any of them depends on time or sensors. */
export const lendingIntervalMs = 5000;

export interface LendingDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly zone: ZoneOffset;
  readonly file: LendingFile;
  readonly approvedRules: ApprovedLendingRules;
  readonly presence: Presence;
  readonly sharedDirectories: Pick<SharedDirectories, 'shareable'>;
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
    const { file, log, defaults, approvedRules } = this.#deps;
    try {
      this.#rules = this.#within({ ...defaults, ...(await file.read()) }, await approvedRules());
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
      const { clock, machine, defaults, file, log, approvedRules } = this.#deps;
      if (!isOwner) checkAdminMayChange(this.#rules, change);
      if (change.sleep_after_ms && this.#deps.sleepObstacle !== undefined) {
        throw new MusterError('INVALID_ARGUMENT', 'this node cannot suspend its machine', {
          details: this.#deps.sleepObstacle,
          suggestion: 'omit --sleep-after, which needs a permanent Linux node',
        });
      }
      const approved = await approvedRules();
      const changed = changedRules(
        this.#within(this.#rules, approved),
        change,
        clock.wallNow(),
        machine,
      );
      const rules = changesShares(change)
        ? { ...changed, ...(await this.#shareable(changed)) }
        : changed;
      if (changesShares(change)) assertServable(rules, approved !== null);
      if (approved) assertApproved(rules, approved, clock.wallNow());
      for (const [project, { paths }] of Object.entries(change.project_paths ?? {})) {
        for (const [path, access] of unconfirmedPaths(this.#rules, project, paths))
          await this.#deps.sharedDirectories.shareable(path, access === 'write', true);
      }
      await file.write(differences(rules, defaults));
      log.info('lending rules changed', { actor, ...change });
      this.#rules = rules;
      this.#isUnreadable = false;
      this.#gate.resetViolations();
      return await this.#evaluate();
    });
  }

  /** Tightens the rules that are looser than the approved ones, which the privileged process enforces. */
  #within(rules: LendingRules, approved: LendingRules | null): LendingRules {
    return { ...rules, ...(approved && corrections(rules, approved, this.#deps.clock.wallNow())) };
  }

  /**
   * Resolves the list of directories to share. Validates only the newly added ones, because a
   * directory that is already shared may be temporarily unavailable.
   */
  async #shareable(wanted: Shares): Promise<CommonShares> {
    const { directories: paths = [], writable_directories: writable = [] } = wanted;
    const realPaths = new Map<string, string>();
    for (const path of paths) {
      const isWritable = writable.includes(path);
      const isKnown =
        this.#rules.directories?.includes(path) &&
        isWritable === (this.#rules.writable_directories ?? []).includes(path);
      realPaths.set(
        path,
        isKnown ? path : await this.#deps.sharedDirectories.shareable(path, isWritable),
      );
    }
    // A directory that is no longer shared also loses its name and its write permission.
    const real = (list: readonly string[]) =>
      [...new Set(list.flatMap((path) => realPaths.get(path) ?? []))].toSorted();
    const named = Object.entries(wanted.named_directories ?? {}).flatMap(([name, path]) =>
      real([path]).map((found) => [name, found] as const),
    );
    const served = Object.entries(wanted.served_directories ?? {}).flatMap(([path, serving]) =>
      real([path]).map((found) => [found, serving] as const),
    );
    const { single_writer_directories: single, no_locks_directories: unlocked } = wanted;
    return {
      ...(wanted.served_directories && { served_directories: Object.fromEntries(served) }),
      directories: real(paths),
      writable_directories: real(writable),
      ...(single && { single_writer_directories: real(single) }),
      ...(unlocked && { no_locks_directories: real(unlocked) }),
      named_directories: Object.fromEntries(named),
    };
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
    const state = this.#isUnreadable ? { ...evaluated, ...withheld } : evaluated;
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

function changesShares(change: LendingChange): boolean {
  return (
    (change.directories ??
      change.writable_directories ??
      change.single_writer_directories ??
      change.no_locks_directories ??
      change.named_directories ??
      change.served_directories) !== undefined
  );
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

function checkAdminMayChange({ admins }: LendingRules, change: LendingChange): void {
  if ((change.confirmed_projects ?? change.project_paths) !== undefined) {
    throw new MusterError('PERMISSION_DENIED', 'only the owner of that machine may change this', {
      details: 'only the owner can confirm a project',
      suggestion: 'on that machine: sudo muster lend confirm PROJECT DIGEST',
    });
  }
  if (change.privileged !== undefined) {
    throw new MusterError('PERMISSION_DENIED', 'only the owner of that machine may change this', {
      details: 'only the owner can allow or forbid privileged workloads',
      suggestion: `on that machine: sudo muster lend set --privileged ${change.privileged ? 'on' : 'off'}`,
    });
  }
  if (admins && change.admins === undefined && !changesShares(change)) return;
  throw new MusterError('PERMISSION_DENIED', 'only the owner of that machine may change this', {
    details: admins
      ? 'only the owner can change admin access and shared directories'
      : 'the owner has not allowed cluster admins to change the lending rules',
    suggestion: 'on that machine: muster lend set --admins on, or muster shares create DIR',
  });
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
