/**
 * The audit log: role checks, rate-limited audit entries, and the middleware that applies both to
 * endpoints.
 */

import type { ApiRole } from '../../../domain/roles.ts';
import type { AuditRecord } from '../../../domain/tasks/records.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import {
  type AuthenticatedCaller,
  type Caller,
  requireRole,
  requireSignedIn,
  requireStillAuthorised,
} from '../../../platform/http/api/caller.ts';
import { type AuditLine, type Operations, sliceOf } from '../../../platform/http/api/endpoint.ts';
import {
  type EndpointMiddleware,
  roleCheckMiddleware,
  roleFor,
} from '../../../platform/http/api/handlers.ts';
import { AuditedCommit, commitWith } from '../../../platform/store/controller/collection.ts';
import { PageTotals } from '../../../platform/store/controller/page-totals.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';
import type { AuditView, audit as endpoints } from '../api/audit.ts';
import { accountLimits } from '../limits.ts';

/** Maximum number of rate limiters. Above it, the oldest is evicted. */
const limitersMax = 10_000;

/**
 * How long the response to a completed action waits for its entry, which a store without a majority never
 * commits. It is shorter than the daemon's shutdown, so that `muster system down` gets its response.
 */
const entryWaitMsMax = 3000;

const actorOf = ({ principal }: Caller): string =>
  principal?.kind === 'local' ? 'root' : (principal?.actor ?? 'anonymous');

/** Writes the append-only audit log, which records each change with its actor and result. */
export class Audit {
  readonly #store: Store;
  readonly #clock: Clock;
  /**
   * One limiter per result, action and actor, so that a flood of one kind cannot suppress another
   * kind.
   */
  /** When each cause of `deniedConnection` was last recorded. It is cleared when it is full. */
  readonly #deniedAtMs = new Map<string, number>();
  readonly #limiters = new Map<string, AuditRateLimiter>();

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /**
   * Checks the caller's role, then runs `work`. `work` stores its change through `commit`, which
   * adds the audit entry and checks the caller's authorisation again. If `work` commits nothing,
   * the entry is written afterwards on a best-effort basis. Denials and failures get their own
   * entries.
   * @param needed The required role, or null to allow any authenticated caller.
   */
  async change<Result>(
    caller: Caller,
    needed: ApiRole | null,
    change: AuditLine,
    work: (commit: AuditedCommit, caller: AuthenticatedCaller) => Promise<Result>,
  ): Promise<Result> {
    await this.require(caller, needed, change);
    requireSignedIn(caller);
    try {
      requireStillAuthorised(caller);
      const commit = this.#createCommit(caller, change);
      const result = await work(commit, caller);
      if (!commit.isDone) await this.#recordAfterwards(caller, change);
      return result;
    } catch (error) {
      const { code, message, reason } = toMusterError(error);
      // The request that ends the wait is recorded.
      if (reason?.code === 'preparing') throw error;
      const failed = { ...change, details: `${code}: ${message}` };
      await this.#limiterFor(caller, change, 'failed').add(caller, failed);
      throw error;
    }
  }

  /** Checks the caller's role, and records a denial if an authenticated caller lacks it. */
  async require(caller: Caller, needed: ApiRole | null, change: AuditLine): Promise<void> {
    try {
      if (needed === null) requireSignedIn(caller);
      else requireRole(caller, needed);
    } catch (error) {
      if (caller.principal !== null) await this.denied(caller, change);
      throw error;
    }
  }

  /** Records a change that has already happened. */
  async note(caller: Caller, change: AuditLine): Promise<void> {
    await this.#append(caller, change, 'ok');
  }

  /**
   * Returns an `AuditedCommit`, which stores a change together with its audit entry. Does not check
   * the caller's role.
   * @param actor The actor to record if the caller was not authenticated before the change.
   */
  auditedCommit(caller: Caller, change: AuditLine, actor?: string): AuditedCommit {
    return commitWith(this.#line(caller, change, 'ok', actor));
  }

  /** Records a denied request. */
  async denied(caller: Caller, change: AuditLine): Promise<void> {
    await this.#limiterFor(caller, change, 'denied').add(caller, change);
  }

  /** Records a denied request from a client that is expected to keep retrying. */
  async deniedRepeatedly(caller: Caller, change: AuditLine): Promise<void> {
    await this.#limiterFor(caller, change, 'denied').addThrottled(caller, change);
  }

  /**
   * Like `deniedRepeatedly`, but at most once an hour for each cause, because a removed node retries forever.
   */
  async deniedConnection(caller: Caller, change: AuditLine): Promise<void> {
    const nowMs = this.#clock.now();
    const cause = `${change.action} ${caller.source} ${change.details}`;
    if (nowMs - (this.#deniedAtMs.get(cause) ?? -Infinity) < 60 * minuteMs) return;
    if (this.#deniedAtMs.size >= limitersMax) this.#deniedAtMs.clear();
    this.#deniedAtMs.set(cause, nowMs);
    await this.deniedRepeatedly(caller, change);
  }

  /** Resolves when the entry is stored, or after `entryWaitMsMax`, while the write continues. */
  #recordAfterwards(caller: Caller, change: AuditLine): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#clock.after(entryWaitMsMax, resolve);
      void this.#limiterFor(caller, change, 'ok').add(caller, change).finally(cancel).then(resolve);
    });
  }

  #limiterFor(
    caller: Caller,
    { action }: AuditLine,
    result: AuditRecord['result'],
  ): AuditRateLimiter {
    const kind = `${result} ${action} ${actorOf(caller)}`;
    const known = this.#limiters.get(kind);
    if (known !== undefined) return known;
    const lines = new AuditRateLimiter(this.#clock, (actor, change) =>
      this.#append(actor, change, result),
    );
    this.#limiters.set(kind, lines);
    const [oldest = kind] = this.#limiters.keys();
    if (this.#limiters.size > limitersMax) this.#limiters.delete(oldest);
    return lines;
  }

  #createCommit(caller: Caller, change: AuditLine): AuditedCommit {
    return new AuditedCommit([this.#line(caller, change, 'ok')], () =>
      requireStillAuthorised(caller),
    );
  }

  /** Writes one entry. Ignores write errors, so that they do not mask the error being recorded. */
  async #append(caller: Caller, change: AuditLine, result: AuditRecord['result']): Promise<void> {
    await this.#store.commit([this.#line(caller, change, result)]).catch(() => undefined);
  }

  #line(
    caller: Caller,
    change: AuditLine,
    result: AuditRecord['result'],
    actor = actorOf(caller),
  ): Write {
    return {
      kind: 'audit.append',
      audit: {
        at: this.#clock.wallNow(),
        actor,
        action: change.action,
        subject: change.subject,
        source: caller.source,
        result,
        details: change.details ?? null,
        ...(caller.request && { requestId: caller.request.id }),
      },
    };
  }
}

const minuteMs = 60_000;

/**
 * Rate-limits the audit entries of a caller that repeats an action, so that the caller cannot push
 * other entries out of the log. Entries above the per-minute limit are counted, and the count is
 * written before the first entry of a later minute.
 */
export class AuditRateLimiter {
  readonly #clock: Clock;
  readonly #write: (caller: Caller, change: AuditLine) => Promise<void>;
  #minute = newMinute(-minuteMs);

  constructor(clock: Clock, write: (caller: Caller, change: AuditLine) => Promise<void>) {
    this.#clock = clock;
    this.#write = write;
  }

  async add(caller: Caller, change: AuditLine): Promise<void> {
    await this.#startWindow(caller, change);
    if (this.#minute.lines >= accountLimits.repeatedAuditEntriesMax) {
      this.#minute.suppressed += 1;
      return;
    }
    this.#minute.lines += 1;
    await this.#write(caller, change);
  }

  /**
   * Like `add`, but writes at most one entry per minute for each action and source address. Use it
   * for clients that retry automatically, such as programs and browser tabs.
   */
  async addThrottled(caller: Caller, change: AuditLine): Promise<void> {
    await this.#startWindow(caller, change);
    const known = `${change.action} ${caller.source}`;
    if (this.#minute.known.has(known)) {
      this.#minute.suppressed += 1;
      return;
    }
    // Stop adding to the set once this minute's entry limit is reached, to bound its size.
    if (this.#minute.lines < accountLimits.repeatedAuditEntriesMax) this.#minute.known.add(known);
    await this.add(caller, change);
  }

  async #startWindow(caller: Caller, { action }: AuditLine): Promise<void> {
    const nowMs = this.#clock.now();
    if (nowMs - this.#minute.sinceMs < minuteMs) return;
    const { suppressed } = this.#minute;
    this.#minute = newMinute(nowMs);
    if (suppressed > 0)
      await this.#write(caller, { action, subject: `${suppressed} earlier entries suppressed` });
  }
}

function newMinute(sinceMs: number) {
  return { sinceMs, lines: 0, suppressed: 0, known: new Set<string>() };
}

export function auditOperations(store: Store, clock: Clock): Operations<typeof endpoints, unknown> {
  const totals = new PageTotals(clock);
  return {
    /** Newest first. */
    async list(page) {
      const { items, total } = await totals.read('audit', sliceOf(page), (it) => store.audit(it));
      return { items: items.map(auditView), total };
    },
  };
}

/** Converts an audit record to its API representation. */
export function auditView({ requestId, ...line }: AuditRecord): AuditView {
  return { ...line, at: isoTime(line.at), request_id: requestId ?? null };
}

/** Returns middleware that enforces an endpoint's required role and audits its changes. */
export function auditMiddleware(audit: Audit): EndpointMiddleware<Call> {
  return async (it, input, context, work) => {
    const { caller, abortSignal } = context;
    // The input has already been validated against the endpoint's schema.
    const line = it.audit?.(input as never);
    if (line === undefined) {
      return await roleCheckMiddleware(it, input, context, (call) =>
        work({ ...call, commit: commitWith() }),
      );
    }
    const role = roleFor(it.role, input, caller);
    return await audit.change(caller, role, line, (commit, known) =>
      work({ caller: known, abortSignal, commit }),
    );
  };
}
