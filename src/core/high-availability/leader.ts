/** The leader's part of replication: it serves the followers' polls and manages etcd's members. */

import { type ControllerSet, majorityOf } from '../../domain/cluster/controller-set.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Mutex } from '../../lib/mutex.ts';
import { Notifier } from '../../lib/notifier.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import { pause } from '../../lib/system/clock.ts';
import { notLeaderError } from '../../platform/store/journal/etcd-journal.ts';
import type { EtcdReplication } from './etcd-replication.ts';
import type { Followers } from './followers.ts';
import { digestOf, readKeys } from './key-files.ts';
import type { ControllerStatus } from './model/overview.ts';
import type { LeaderUpdate, Report } from './peer-operations.ts';

const maintenanceMs = 500;
const checkMs = 100;
const memberChangeMsMax = 15_000;
/** Maintenance that has failed for this long is logged as a warning. */
const maintenanceWarningMs = 30_000;
const transferMsMax = 30_000;
const keysMsMax = 10_000;
/** The most entries that a successor may lack. It can apply that many immediately when it takes over. */
const transferLagMax = 100;

export interface LeaderDeps {
  readonly home: string;
  readonly nodeId: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly settings: Report['settings'];
  /** Null if the store is in PostgreSQL. */
  readonly etcd: EtcdReplication | null;
  readonly followers: Followers;
  knownSet(): ControllerSet;
  /** The number of task files that a follower lacks, or null if that is unknown. */
  missingFiles(nodeId: string): number | null;
  /** Called when this is the only controller again, and the only member of etcd. */
  endJournal(): Promise<void>;
}

/** Serves the followers. An instance exists while this node holds the leader lease of a shared store. */
export class Leader {
  readonly #deps: LeaderDeps;
  /** Serialises changes to etcd's members with changes to the controller set. */
  readonly #exclusive = new Mutex(Number.POSITIVE_INFINITY, notLeaderError);
  readonly #keysChanged = new Notifier();
  #maintenance: Repeater | null = null;
  #keysDigest = '';
  #successorId: string | null = null;
  #isStopped = false;

  constructor(deps: LeaderDeps) {
    this.#deps = deps;
  }

  /** Must be called once the controller is open, because the store may have a newer set. */
  start(): void {
    const { clock, log, etcd } = this.#deps;
    if (etcd === null) return;
    let warnAtMs = clock.now() + maintenanceWarningMs;
    this.#maintenance = repeat(
      clock,
      async () => {
        const delayMs = await this.#exclusive.run(() => this.#maintain(etcd));
        warnAtMs = clock.now() + maintenanceWarningMs;
        return delayMs;
      },
      (error) => {
        const level = clock.now() < warnAtMs ? 'debug' : 'warn';
        if (level === 'warn') warnAtMs = Number.POSITIVE_INFINITY;
        log[level]('etcd maintenance failed', { problem: toMusterError(error).details });
        return maintenanceMs;
      },
    );
  }

  /** Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#maintenance?.stop();
  }

  /**
   * Calls the listener when there is something new for a follower that sent this report. Returns a
   * function that unsubscribes.
   */
  onNews(report: Report, listener: () => void): () => void {
    const { etcd } = this.#deps;
    if (report.keysDigest !== this.#keysDigest || (etcd && etcd.lagOf(report) !== 0)) listener();
    const subscriptions = [
      this.#keysChanged.subscribe(listener),
      etcd?.replica.onAdvanced(listener),
    ];
    return () => subscriptions.forEach((unsubscribe) => unsubscribe?.());
  }

  async updateFor(nodeId: string, report: Report): Promise<LeaderUpdate> {
    const { etcd, home, knownSet } = this.#deps;
    const journal = etcd && (await etcd.updateFor(nodeId, report));
    // Read the keys after the entries, so that a follower has every key that the entries refer to.
    const keys = await readKeys(home);
    this.#keysDigest = digestOf(keys);
    const hasKeys = report.keysDigest === this.#keysDigest;
    const missingFiles = this.#deps.missingFiles(nodeId);
    return {
      generation: knownSet().generation,
      keys: hasKeys ? null : keys,
      journal,
      missingFiles,
    };
  }

  statusOf(nodeId: string): ControllerStatus {
    const { followers, settings } = this.#deps;
    return followers.statusOf(nodeId, { keysDigest: this.#keysDigest, settings });
  }

  /** Resolves when a majority of the voters has this node's keys. Rejects with UNAVAILABLE. */
  async distributeKeys(): Promise<void> {
    this.#keysDigest = digestOf(await readKeys(this.#deps.home));
    this.#keysChanged.notify();
    const isDistributed = () => {
      const voters = this.#followerIds()
        .map((id) => this.statusOf(id))
        .filter(({ isVoter }) => isVoter);
      return voters.filter(({ hasKeys }) => hasKeys).length + 1 >= majorityOf(voters.length + 1);
    };
    if (await this.#until(isDistributed, keysMsMax)) return;
    throw new MusterError(
      'UNAVAILABLE',
      'the new key did not reach a majority of the controllers',
      {
        suggestion: 'start or remove the missing controllers: muster controllers list',
      },
    );
  }

  /** Runs `work` while no member of etcd changes. */
  exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#exclusive.run(work);
  }

  /**
   * Removes the controller's etcd member before `commit` makes the controller stop it. Rejects with
   * UNAVAILABLE if etcd would lose its majority.
   */
  async shrink(nodeId: string, commit: () => Promise<void>): Promise<void> {
    const { etcd, followers, clock } = this.#deps;
    const startMs = clock.now();
    // A voter may have failed a moment ago, so only reports since this request count.
    const reported = () =>
      this.#followerIds().map((id) => followers.follower(id, clock.now() - startMs));
    let details: string | undefined;
    const remove = () =>
      (etcd?.removeMember(nodeId, reported()) ?? Promise.resolve()).then(
        () => true,
        (error: unknown) => {
          details = toMusterError(error).details;
          return false;
        },
      );
    await this.#exclusive.run(async () => {
      if (await this.#until(remove, memberChangeMsMax)) return await commit();
      throw new MusterError('UNAVAILABLE', 'the remaining controllers would have no majority', {
        details,
        suggestion: 'first start or remove the controllers that are down: muster controllers list',
      });
    });
  }

  canTakeOver(nodeId: string): boolean {
    const { isVoter, isOnline, hasKeys, lagEntries, problem } = this.statusOf(nodeId);
    const isCurrent = this.#deps.etcd === null || (lagEntries ?? Infinity) <= transferLagMax;
    return isVoter && isOnline && hasKeys && problem === null && isCurrent;
  }

  /** Resolves when the controller votes and has caught up. Rejects with UNAVAILABLE. */
  async prepareSuccessor(nodeId: string): Promise<void> {
    const isReady = () => this.canTakeOver(nodeId);
    this.#successorId = nodeId;
    if (this.statusOf(nodeId).isOnline && (await this.#until(isReady, transferMsMax))) return;
    this.#successorId = null;
    throw new MusterError('UNAVAILABLE', 'that controller is not ready to take over', {
      details: this.statusOf(nodeId).problem ?? 'it is not responding, or has not caught up',
      suggestion: 'see: muster controllers list',
    });
  }

  #followerIds(): readonly string[] {
    const ids = this.#deps.knownSet().controllers.map(({ node_id: id }) => id);
    return ids.filter((id) => id !== this.#deps.nodeId);
  }

  async #maintain(etcd: EtcdReplication): Promise<number> {
    if (this.#isStopped) return maintenanceMs;
    const followers = this.#followerIds().map((id) => this.#deps.followers.follower(id));
    if (followers.length === 0 && etcd.memberCount === 1) {
      // Do not wait for `stop`, which waits for this step.
      void this.stop();
      await this.#deps.endJournal();
      return maintenanceMs;
    }
    await etcd.trim(followers);
    await etcd.adjustVoters(followers, this.#successorId);
    return maintenanceMs;
  }

  /** Resolves with false if the condition is not met in time. */
  async #until(isMet: () => boolean | Promise<boolean>, timeoutMs: number): Promise<boolean> {
    const { clock } = this.#deps;
    const endMs = clock.now() + timeoutMs;
    while (!(await isMet())) {
      if (this.#isStopped || clock.now() > endMs) return false;
      await pause(clock, checkMs);
    }
    return true;
  }
}
