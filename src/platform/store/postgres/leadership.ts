/**
 * The leader lease, and the writes that it fences.
 *
 * An instance is either a standby or the leader for one term. A term starts when `acquire` succeeds. It
 * ends when the lease is released or found to be lost, when the outcome of a commit cannot be determined,
 * or when the database has lost commits. Invariants:
 * - A write is sent only under the term in which it was requested.
 * - A term has at most one commit in flight, and its number is one more than the last.
 */
import { randomUUID } from 'node:crypto';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { platformLimits } from '../../limits.ts';
import { type Call, type FailedCall, GroupCommit } from '../group-commit.ts';
import type { LeaderLease, LeaseHolder } from '../ports.ts';
import { type Cell, taskExists, taskMissing } from '../rows.ts';
import { batchesOf } from './batches.ts';
import { Connections, type Server } from './connections.ts';
import { schemaVersion } from './migrate.ts';

/** How long to wait for the database, in milliseconds. */
export interface Deadlines {
  /** A call on the lease. A renewal waits for at most half of the lease's duration. */
  readonly leaseMs: number;
  /** A commit. Each megabyte adds `commitMsPerMegabyte`. */
  readonly commitMs: number;
  /** All attempts to determine the outcome of one commit. */
  readonly settleMs: number;
  readonly readMs: number;
}

const commitMsPerMegabyte = 1000;
const settleRetryMs = 100;

type Failure = readonly [index: number, sqlState: string, message: string];

/** A point in the database's history. */
interface Position {
  readonly epoch: number;
  readonly counter: number;
}

/** The result of the SQL function `muster.state`. The migration describes the fields. */
interface State extends Position {
  /** Null if the lease is free or expired. */
  readonly nodeId: string | null;
  readonly epochId: string | null;
  readonly epochStart: number;
  readonly lastResult: readonly Failure[] | null;
  readonly loss: string | null;
  readonly schema: number;
}

interface Term {
  readonly epoch: number;
  readonly epochId: string;
  readonly durationMs: number;
  readonly commits: GroupCommit;
  counter: number;
  isRenewing?: boolean;
}

export class Leadership implements LeaderLease {
  /** The lease has its own connection, so that a renewal never waits for a commit or a read. */
  readonly #leaseConnection: Connections;
  readonly #writeConnection: Connections;
  readonly #deadlines: Deadlines;
  readonly #clock: Clock;
  #term: Term | null = null;
  /** The latest position that the database has reported. */
  #seen: Position = { epoch: 0, counter: 0 };

  constructor(server: Server, deadlines: Deadlines) {
    this.#leaseConnection = new Connections(server, 1);
    this.#writeConnection = new Connections(server, 1);
    this.#deadlines = deadlines;
    this.#clock = server.clock;
  }

  /** Rejects with INVALID_CONFIG if the database has lost commits, unless `acceptsLoss` is set. */
  async open(acceptsLoss: boolean): Promise<void> {
    const { readMs } = this.#deadlines;
    const state = await this.#call(this.#leaseConnection, 'muster.state()', [], readMs);
    if (state.loss === null) return;
    if (!acceptsLoss) throw commitsLost(state.loss);
    await this.#writeConnection.script('update muster.fence set loss = null', readMs);
  }

  /** Waits for the commits in progress, releases the lease and closes the connections. */
  async close(): Promise<void> {
    await this.#term?.commits.drained();
    // If the release fails, the lease expires.
    await this.release().catch(() => {});
    this.#leaseConnection.close();
    this.#writeConnection.close();
  }

  /** Also rejects with INVALID_CONFIG if the database has lost commits or has a newer schema. */
  async acquire(nodeId: string, durationMs: number): Promise<number | null> {
    // Check first, so that a standby neither writes nor takes over a database that it cannot use.
    const before = await this.#callLease('muster.state()', []);
    assertUsable(before);
    if (before.nodeId !== null) return null;
    const epochId = randomUUID();
    const state = await this.#callLease('muster.acquire_lease($1, $2, $3)', [
      nodeId,
      epochId,
      durationMs,
    ]);
    assertUsable(state);
    if (state.epochId !== epochId) return null;
    const commits = new GroupCommit((calls) => this.#commitGroup(term, calls));
    const term: Term = { epoch: state.epoch, epochId, durationMs, commits, counter: state.counter };
    this.#term = term;
    return term.epoch;
  }

  async renew(): Promise<boolean> {
    const term = this.#term;
    if (term === null) return false;
    // Reject a concurrent renewal. After waiting for the connection, it would have too little time left
    // to open a new one.
    if (term.isRenewing) throw new MusterError('UNAVAILABLE', 'the lease is already being renewed');
    term.isRenewing = true;
    const { epochId, durationMs } = term;
    // Leave time for another attempt on a new connection.
    const deadlineMs = Math.min(this.#deadlines.leaseMs, durationMs / 2);
    const state = await this.#callLease(
      'muster.extend_lease($1, $2)',
      [epochId, durationMs],
      deadlineMs,
    ).finally(() => (term.isRenewing = false));
    if (!isHeldBy(term, state)) this.#end(term);
    return this.#term === term;
  }

  async release(): Promise<void> {
    if (this.#term !== null) await this.#release(this.#term);
  }

  async holder(): Promise<LeaseHolder | null> {
    const { nodeId, epoch } = await this.#callLease('muster.state()', []);
    return nodeId === null ? null : { nodeId, epoch };
  }

  async commit(call: Call): Promise<void> {
    await this.#ownTerm().commits.add(call);
  }

  /**
   * Deletes the tasks and audit entries that `select` returns by their `seq`, and resolves with their
   * number. An unknown outcome needs no resolution, because the next call selects the rows again.
   */
  async prune(
    select: () => Promise<{ tasks: readonly number[]; audit: readonly number[] }>,
  ): Promise<number> {
    const term = this.#ownTerm();
    const { tasks, audit } = await select();
    if (this.#term !== term) throw notLeader();
    const deleted = await this.#writeConnection.value<number | null>(
      'muster.prune($1, $2::text::bigint[], $3::text::bigint[])',
      [term.epochId, `{${tasks.join(',')}}`, `{${audit.join(',')}}`],
      this.#deadlines.commitMs,
    );
    if (deleted === null) throw notLeader();
    return deleted;
  }

  async #commitGroup(term: Term, calls: readonly Call[]): Promise<readonly FailedCall[]> {
    if (this.#term !== term) throw notLeader();
    const payload = JSON.stringify(calls.map(batchesOf));
    const number = term.counter + 1;
    let failures: readonly Failure[] | null = null;
    let problem: MusterError | undefined;
    try {
      failures = await this.#writeConnection.value<readonly Failure[] | null>(
        'muster.commit_group($1, $2, $3::text::jsonb, $4)',
        [term.epochId, number, payload, platformLimits.retainedAttemptsMax],
        this.#deadlines.commitMs + (payload.length / 1e6) * commitMsPerMegabyte,
      );
    } catch (error) {
      // The outcome is unknown even if the server returned an error, because the error may have
      // followed the commit.
      problem = toMusterError(error);
    }
    failures ??= await this.#settle(term, number, problem);
    term.counter = number;
    this.#advance(term);
    if (failures === null) throw problem ?? notLeader();
    return failures.map(([index, sqlState, message]) => ({
      index,
      error: callError(sqlState, message),
    }));
  }

  /**
   * Determines the outcome of a commit. Resolves with its failed calls if it was stored, and with null if
   * it never will be. If the outcome cannot be determined, ends the term and rejects with UNAVAILABLE.
   */
  async #settle(
    term: Term,
    number: number,
    problem: MusterError | undefined,
  ): Promise<readonly Failure[] | null> {
    const { settleMs, leaseMs } = this.#deadlines;
    const endMs = this.#clock.now() + settleMs;
    do {
      const values = [term.epochId, number];
      const state = await this.#call(
        this.#writeConnection,
        'muster.settle_commit($1, $2)',
        values,
        leaseMs,
      ).catch(() => null);
      if (state !== null) {
        if (state.epochId !== term.epochId || state.counter !== number) break;
        if (!isHeldBy(term, state)) this.#end(term);
        return state.lastResult;
      }
      await new Promise<void>((resolve) => {
        this.#clock.after(settleRetryMs, resolve);
      });
    } while (this.#clock.now() < endMs && this.#term === term);
    // The release lets another controller take over sooner. If it fails, the lease expires.
    this.#release(term).catch(() => {});
    throw notLeader(
      problem === undefined ? undefined : `a commit has an unknown outcome: ${errorText(problem)}`,
    );
  }

  async #release(term: Term): Promise<void> {
    this.#end(term);
    await this.#callLease('muster.extend_lease($1, 0)', [term.epochId]);
  }

  #end(term: Term): void {
    if (this.#term === term) this.#term = null;
  }

  #ownTerm(): Term {
    if (this.#term === null) throw notLeader();
    return this.#term;
  }

  #callLease(expression: string, values: readonly Cell[], deadlineMs = this.#deadlines.leaseMs) {
    return this.#call(this.#leaseConnection, expression, values, deadlineMs).catch(
      (error: unknown) => {
        if (error instanceof MusterError && error.code === 'UNAVAILABLE') throw error;
        // Report any other error as UNAVAILABLE, so that the caller retries. For example, the server is
        // read-only during its own failover.
        throw new MusterError('UNAVAILABLE', 'the leader lease cannot be accessed', {
          details: errorText(error),
        });
      },
    );
  }

  /**
   * Calls an SQL function that returns the state, and checks that the database has not lost commits. A
   * loss is recorded in the database, so that it also stops the other controllers and survives a restart.
   */
  async #call(
    connection: Connections,
    expression: string,
    values: readonly Cell[],
    deadlineMs: number,
  ): Promise<State> {
    // Read this first, because a concurrent commit may advance it while the response is in transit.
    const seen = this.#seen;
    let state = await connection.value<State>(expression, values, deadlineMs);
    const counter = state.epoch > seen.epoch ? state.epochStart : state.counter;
    if (state.loss === null && (state.epoch < seen.epoch || counter < seen.counter)) {
      this.#term = null;
      const loss = `the commit counter decreased from ${seen.counter} (epoch ${seen.epoch}) to ${counter} (epoch ${state.epoch})`;
      state = await connection.value<State>(
        'muster.record_loss($1, $2)',
        [loss, seen.epoch],
        deadlineMs,
      );
    }
    if (state.loss === null) this.#advance(state);
    else this.#seen = { epoch: state.epoch, counter: state.counter };
    return state;
  }

  #advance({ epoch, counter }: Position): void {
    const seen = this.#seen;
    if (epoch > seen.epoch || (epoch === seen.epoch && counter > seen.counter))
      this.#seen = { epoch, counter };
  }
}

function isHeldBy(term: Term, state: State): boolean {
  return state.nodeId !== null && state.epochId === term.epochId;
}

function assertUsable({ loss, schema }: State): void {
  if (loss !== null) throw commitsLost(loss);
  if (schema <= schemaVersion) return;
  throw new MusterError('INVALID_CONFIG', 'the database is from a newer Muster', {
    details: `its schema has version ${schema}, but this Muster supports version ${schemaVersion}`,
    suggestion: 'upgrade this controller: muster upgrade',
  });
}

function callError(sqlState: string, message: string): MusterError {
  if (sqlState === 'MU001') return taskExists(message);
  if (sqlState === 'MU002') return taskMissing(message);
  return new MusterError('INVALID_ARGUMENT', 'PostgreSQL cannot store this value', {
    details: message,
  });
}

function notLeader(details?: string): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller does not hold the leader lease', {
    details,
    suggestion: 'try again in a few seconds',
  });
}

function commitsLost(details: string): MusterError {
  return new MusterError(
    'INVALID_CONFIG',
    'the PostgreSQL database has lost acknowledged commits',
    {
      details: `${details}; an asynchronous replica may have been promoted, or a backup restored`,
      suggestion:
        'reconnect to the original server, or continue without those commits: muster up --accept-loss',
    },
  );
}
