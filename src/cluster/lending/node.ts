import { isDeepStrictEqual } from 'node:util';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Resources } from '../../tasks/model/placement/demand.ts';
import type { SystemMetrics } from '../inventory/model/schemas.ts';
import type { LendingFile, Presence, SharedDirectories } from '../inventory/ports.ts';
import type { ZoneOffset } from './model/hours.ts';
import { LendingGate } from './model/lending-gate.ts';
import type { LendingChange, LendingRules, LendingState } from './model/rules.ts';
import { changedRules } from './model/rules.ts';

/** How often the rules are looked at while there are any. */
export const lookMs = 5000;

export interface LendingDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly zone: ZoneOffset;
  readonly file: LendingFile;
  readonly presence: Presence;
  readonly folders: Pick<SharedDirectories, 'shareable'>;
  /** What there is to lend. */
  readonly machine: Resources;
  /** What holds where the owner has said nothing. */
  readonly defaults: LendingRules;
  readonly isPhone: boolean;
  /** A fresh look at this machine. */
  measure(): Promise<SystemMetrics>;
  /** It is lent in another way from now on. */
  changed(state: LendingState): void;
}

/** Who wants another rule: the owner, at the machine, or an admin of the cluster. */
interface Asker {
  readonly isOwner: boolean;
  /** For the log. */
  readonly actor: string;
}

/** Keeps the rules of this machine's owner, and says at any time what follows from them. */
export class Lending {
  readonly #deps: LendingDeps;
  readonly #gate: LendingGate;
  #rules: LendingRules;
  /** What the owner has said cannot be read, and nothing was said since. */
  #isUnreadable = false;
  #state: LendingState | null = null;
  #heldBytes = 0;
  #cancelTimer: () => void = () => {};
  #isStopped = false;
  /** One change or look after the other. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(deps: LendingDeps) {
    this.#deps = deps;
    this.#gate = new LendingGate(deps.machine);
    this.#rules = deps.defaults;
  }

  /** Reads the rules. What cannot be read may have forbidden everything, so nothing is lent then. */
  async start(): Promise<void> {
    const { file, log, defaults } = this.#deps;
    try {
      this.#rules = { ...defaults, ...(await file.read()) };
    } catch (error) {
      const { message, details, suggestion } = toMusterError(error);
      log.error(message, { details, suggestion });
      this.#isUnreadable = true;
    }
    await this.#inTurn(() => this.#look());
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }

  get state(): LendingState {
    if (this.#state === null) throw new Error('lending is started before it is asked');
    return this.#state;
  }

  /** Resolves with how it is lent then. Rejects with INVALID_ARGUMENT, PERMISSION_DENIED, STORAGE_FULL. */
  change(change: LendingChange, { isOwner, actor }: Asker): Promise<LendingState> {
    return this.#inTurn(async () => {
      const { clock, machine, defaults, file, log } = this.#deps;
      if (!isOwner) refuseAdmin(this.#rules, change);
      const changed = changedRules(this.#rules, change, clock.wallNow(), machine);
      const rules = change.directories
        ? { ...changed, directories: await this.#shareable(change.directories) }
        : changed;
      await file.write(differences(rules, defaults));
      log.info('this machine is lent in another way', { actor, ...change });
      this.#rules = rules;
      this.#isUnreadable = false;
      this.#gate.forget();
      return await this.#look();
    });
  }

  /** Those that are new are looked at; what is shared already may be away now. */
  async #shareable(wanted: readonly string[]): Promise<string[]> {
    const { directories = [] } = this.#rules;
    const found = wanted.map(async (path) =>
      directories.includes(path) ? path : await this.#deps.folders.shareable(path),
    );
    return [...new Set(await Promise.all(found))].toSorted();
  }

  /** So much memory is not there for tasks now. Never rejects. */
  async hold(bytes: number): Promise<void> {
    if (bytes === this.#heldBytes) return;
    this.#heldBytes = bytes;
    // What cannot be measured now is looked at again later.
    await this.#inTurn(() => this.#look()).catch(() => {});
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => undefined);
    return done;
  }

  async #look(): Promise<LendingState> {
    const { clock, zone, changed } = this.#deps;
    const surroundings = await this.#surroundings();
    const at = { nowMs: clock.now(), wallMs: clock.wallNow(), zone };
    const looked = this.#gate.look(at, this.#rules, surroundings, this.#heldBytes);
    const state = this.#isUnreadable ? { ...looked, ...withheld } : looked;
    this.#rules = state.rules;
    const isNew = !isDeepStrictEqual(state, this.#state);
    this.#state = state;
    if (isNew) changed(state);
    this.#lookLater(state);
    return state;
  }

  async #surroundings() {
    const { presence, measure, isPhone } = this.#deps;
    const [idleMs, metrics] = await Promise.all([
      this.#rules.idle_ms === null ? undefined : presence.idleMs(),
      isMeasured(this.#rules) ? measure() : undefined,
    ]);
    return { ...metrics, idleMs, isPhone };
  }

  #lookLater({ next_change_at: next, rules }: LendingState): void {
    this.#cancelTimer();
    const mayChange = next !== null || rules.idle_ms !== null || isMeasured(rules);
    if (this.#isStopped || !mayChange) return;
    this.#cancelTimer = this.#deps.clock.after(lookMs, () => {
      // What cannot be measured now may be later.
      this.#inTurn(() => this.#look()).catch(() => this.#lookLater(this.state));
    });
  }
}

const withheld = {
  is_open: false,
  reasons: [
    'what its owner has said cannot be read: say it anew there (muster lend on, muster lend set)',
  ],
  next_change_at: null,
};

function isMeasured({ mains_only, battery_min, temperature_max }: LendingRules): boolean {
  return mains_only || battery_min !== null || temperature_max !== null;
}

function refuseAdmin({ admins }: LendingRules, change: LendingChange): void {
  if (admins && change.admins === undefined && change.directories === undefined) return;
  throw new MusterError('PERMISSION_DENIED', 'only the owner of that machine may change this', {
    details: admins
      ? 'what admins of the cluster may do, and what tasks may read, is for its owner to say'
      : 'its owner has not allowed admins of the cluster to say how it is lent',
    suggestion: 'on that machine: muster lend set --admins on, or muster shares create FOLDER',
  });
}

/** What the owner has said: the rest follows the defaults, also when those change. */
function differences(rules: LendingRules, defaults: LendingRules): Partial<LendingRules> {
  const usual = new Map<string, unknown>(Object.entries(defaults));
  return Object.fromEntries(Object.entries(rules).filter(([name, it]) => usual.get(name) !== it));
}
