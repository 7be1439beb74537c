/**
 * Drives the planners of replication with deaths, shutdowns, blackouts, repairs, restores and returns.
 * The disks are modelled: a tree of files is the set of its writes.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  afterPromotion,
  afterRound,
  isLate,
  planReplication,
  type ReplicationFacts,
  type ReplicationRecord,
} from '../../src/apps/volumes/model/replication.ts';
import { type DataVersion, planRound } from '../../src/execution/volumes/model/data-versions.ts';
import { SeededRandom } from './membership-network.ts';
import { seeds } from './seeds.ts';

interface Tree {
  readonly identity: string;
  readonly generation: number;
  readonly writes: readonly number[];
}

interface Machine {
  state: 'up' | 'isolated' | 'dead' | 'shut down';
  lastSeenAt: number;
  isDrained: boolean;
  /** The owner's directory at home, and its moved path on the other machine. */
  files: Tree | undefined;
  copy: Tree | undefined;
}

const tickMs = 10_000;
const leaseMs = 30_000;
const newMachine = (): Machine => ({
  state: 'up',
  lastSeenAt: 0,
  isDrained: false,
  files: undefined,
  copy: undefined,
});
const versionOf = ({ identity, generation, writes }: Tree): DataVersion => ({
  source: 'data',
  part: 'data',
  identity,
  generation,
  epoch: 0,
  is_empty: writes.length === 0,
  is_read_only: false,
});

class Pair {
  readonly seen = new Set<string>();
  readonly #random: SeededRandom;
  readonly #planner: typeof planReplication;
  readonly #setAside: Tree[] = [];
  #source = newMachine();
  #standby = newMachine();
  #backup: Tree | undefined;
  #now = 0;
  #startedAt = 0;
  #record: ReplicationRecord = {
    id: 'r',
    owner: 'ann',
    ownerId: 'ann/0',
    owners: [],
    createdAt: 0,
    startedAt: 0,
    fromId: 'home',
    toId: 'nas',
    everyMs: 60_000,
    pauseMsMax: 1,
    isFenced: true,
    copy: null,
    error: null,
    promotion: null,
    ref: { kind: 'project', name: 'shop' },
    failover: 'auto',
  };

  constructor(seed: number, planner: typeof planReplication) {
    this.#random = new SeededRandom(seed);
    this.#planner = planner;
    this.#source.files = this.#newTree();
  }

  tick(): void {
    this.#now += tickMs;
    for (const machine of [this.#source, this.#standby]) {
      if (machine.state !== 'up' && this.#chance(0.03)) {
        machine.state = 'up';
        if (machine === this.#source) this.#change({ hasDeparted: false });
      }
      if (machine.state === 'up') machine.lastSeenAt = this.#now;
    }
    const { files } = this.#source;
    if (files && this.#isWriting())
      this.#source.files = { ...files, writes: [...files.writes, this.#now] };
    if (this.#chance(0.1)) this.#disturb(this.#chance(0.7) ? this.#source : this.#standby);
    this.#automate();
    if (this.#record.hold && this.#chance(0.2)) this.#resolveHold();
  }

  #chance = (probability: number) => this.#random.fraction() < probability;
  #newTree = (): Tree => ({ identity: `tree ${this.#now}`, generation: 0, writes: [] });

  #change(change: Partial<ReplicationRecord>): void {
    this.#record = { ...this.#record, ...change };
  }

  #isWriting(): boolean {
    const { state, lastSeenAt } = this.#source;
    return state === 'up' || (state === 'isolated' && this.#now <= lastSeenAt + leaseMs);
  }

  #disturb(machine: Machine): void {
    if (machine.state !== 'up') return;
    const isSource = machine === this.#source;
    const events = {
      death: () => (machine.state = 'dead'),
      partition: () => (machine.state = 'isolated'),
      drain: () => (machine.isDrained = !machine.isDrained && isSource),
      shutdown: () => {
        if (isSource) this.#change({ hasDeparted: true });
        // An upgrade hands nothing over.
        if (isSource && this.#chance(0.5)) this.#automate(true);
        machine.state = 'shut down';
      },
      blackout: () => {
        for (const one of [this.#source, this.#standby])
          if (one.state !== 'shut down') one.state = 'dead';
        this.#now += tickMs;
        this.#startedAt = this.#now;
      },
      newDisk: () =>
        Object.assign(machine, { files: isSource ? this.#newTree() : undefined, copy: undefined }),
      backup: () => (this.#backup = machine.files),
      rollback: () => {
        // A file system returns to a snapshot of its own disk.
        if (isSource && this.#backup?.identity === machine.files?.identity)
          machine.files = this.#backup;
      },
      restore: () => {
        if (!isSource || !this.#backup || !machine.files) return;
        this.#setAside.push(machine.files);
        machine.files = this.#backup;
        this.#change({ restored: ['data'] });
      },
    };
    const all = Object.values(events);
    all[this.#random.uint32() % all.length]?.();
  }

  #resolveHold(): void {
    if (this.#source.state !== 'up' || this.#standby.state !== 'up') return;
    this.#losingNothing(() => (this.#chance(0.5) ? this.#round(true) : this.#promote(false)));
  }

  #losingNothing(action: () => unknown): void {
    const inUse = () => [this.#source, this.#standby].flatMap(({ files, copy }) => [files, copy]);
    const before = inUse();
    const count = this.#setAside.length;
    action();
    const after = new Set(
      [...inUse(), ...this.#setAside.slice(count)].flatMap((it) => it?.writes ?? []),
    );
    assert.ok(
      before.every((it) => it?.writes.every((write) => after.has(write)) ?? true),
      'a write was destroyed',
    );
  }

  #automate(handsOver = false): void {
    const source = this.#source;
    const standby = this.#standby;
    const wallMs = this.#now;
    const hasRegistered = source.lastSeenAt >= this.#startedAt;
    if (source.state === 'up') this.#change({ wasLate: isLate(this.#record, wallMs) });
    const { type } = this.#planner(this.#record, {
      wallMs,
      startedAt: this.#startedAt,
      isCovered: true,
      mayCopy: true,
      mayPromote: true,
      source: {
        isOnline: source.state === 'up',
        isLeaving: handsOver || source.isDrained,
        hasRegistered,
        hasLeaseExpired: wallMs > source.lastSeenAt + leaseMs,
      },
      standby: { isOnline: standby.state === 'up', acceptsWork: !standby.isDrained },
    });
    this.seen.add(type);
    if (type === 'copy') this.#losingNothing(() => this.#round());
    if (type === 'hand-over') this.#losingNothing(() => this.#round() && this.#promote(true));
    if (type !== 'fail-over') return;
    assert.ok(!this.#isWriting(), 'there are two writers');
    assert.notEqual(source.state, 'shut down', 'a shutdown caused a failover');
    assert.ok(
      hasRegistered || wallMs - this.#startedAt >= 600_000,
      'a cold start caused a failover',
    );
    this.#losingNothing(() => this.#promote(false));
  }

  /** Returns whether the copy is now complete. */
  #round(acceptsSource = false): boolean {
    const { files } = this.#source;
    const { copy } = this.#standby;
    if (!files) return false;
    const plan = planRound({
      copied: copy ? [versionOf(copy)] : [],
      current: [versionOf(files)],
      restored: this.#record.restored ?? [],
      acceptsSource,
    });
    this.seen.add(plan.type);
    if (plan.type === 'hold') {
      this.#change({ hold: { reason: plan.reason, isMissing: false } });
      return false;
    }
    const isRenewed = copy && plan.setAside.length > 0;
    if (isRenewed) {
      this.#setAside.push(copy);
      this.#standby.copy = undefined;
    }
    this.#source.files = {
      ...files,
      generation: files.generation + 1,
      ...(isRenewed && { identity: `renewed ${this.#now}` }),
    };
    // The transfer is interrupted.
    if (this.#chance(0.1)) return false;
    this.#standby.copy = this.#source.files;
    this.#record = afterRound(this.#record, {
      at: this.#now,
      sourceTime: 0,
      baseTime: 0,
      pauseMs: 0,
      omissions: [],
      volumes: ['data'],
      paths: [],
    });
    return true;
  }

  #promote(isComplete: boolean): void {
    const from = this.#source;
    const to = this.#standby;
    if (!to.copy) return;
    if (to.files) this.#setAside.push(to.files);
    if (isComplete) from.files = undefined;
    [to.files, to.copy, this.#source, this.#standby] = [to.copy, undefined, to, from];
    this.#record = afterPromotion(
      this.#record,
      this.#now,
      'moved',
      isComplete ? null : `loss ${this.#now}`,
    );
    assert.ok(
      isComplete || Object.values(this.#record.losses ?? {}).includes(`loss ${this.#now}`),
      'a loss raised no alert',
    );
    if (this.#record.fromId === 'home') this.seen.add('return');
  }
}

/** Returns what has happened in any run. */
function simulate(planner: typeof planReplication): readonly string[] {
  const seen = seeds.flatMap((seed) => {
    const pair = new Pair(seed, planner);
    for (let tick = 0; tick < 1500; tick++) pair.tick();
    return [...pair.seen];
  });
  return [...new Set(seen)].toSorted();
}

test('no automatic action destroys the newest data', () => {
  assert.deepEqual(simulate(planReplication), [
    'copy',
    'fail-over',
    'hand-over',
    'hold',
    'refuse',
    'return',
    'wait',
  ]);
});

test('the simulation detects a planner that ignores a shutdown, a cold start or a lease', () => {
  const assuming = (source: Partial<ReplicationFacts['source']>) => () =>
    simulate((record, facts) =>
      planReplication(record, { ...facts, source: { ...facts.source, ...source } }),
    );
  assert.throws(
    () => simulate((record, facts) => planReplication({ ...record, hasDeparted: false }, facts)),
    /a shutdown/,
  );
  assert.throws(assuming({ hasRegistered: true }), /a cold start/);
  assert.throws(assuming({ hasLeaseExpired: true }), /two writers/);
});
