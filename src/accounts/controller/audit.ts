import { toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime } from '../../lib/wall-time.ts';
import {
  type Caller,
  type KnownCaller,
  requireRole,
  requireSignedIn,
  requireStill,
} from '../../platform/http/api/caller.ts';
import { type AuditLine, type Operations, sliceOf } from '../../platform/http/api/endpoint.ts';
import {
  type Asked,
  conductAlone,
  type EndpointMiddleware,
  roleFor,
} from '../../platform/http/api/handlers.ts';
import { AuditedCommit, commitWith } from '../../platform/store/controller/collection.ts';
import type { Store, Write } from '../../platform/store/ports.ts';
import type { AuditRecord } from '../../tasks/model/records.ts';
import type { AuditView, audit as endpoints } from '../api/audit.ts';
import type { ApiRole } from '../model/roles.ts';

/** Kinds of lines that are counted; past it the one that was first is forgotten. */
const kindsMax = 10_000;

const actorOf = ({ principal }: Caller): string => principal?.actor ?? 'anonymous';

/** Writes the append-only audit log: every change, who asked for it, and how it ended. */
export class Audit {
  readonly #store: Store;
  readonly #clock: Clock;
  /** By who does what with which result, so that nobody can hide one behind many others. */
  readonly #bounded = new Map<string, AuditLines>();

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /**
   * Checks the role, then does the work, which makes its change by `commit`: that writes a line about it,
   * and asks once more whether the caller may. The line of work that commits nothing follows as soon as it is
   * done, if the disk takes it. A refusal and a failure are logged by themselves.
   * @param needed null: any sign-in will do
   */
  async change<Result>(
    caller: Caller,
    needed: ApiRole | null,
    change: AuditLine,
    work: (commit: AuditedCommit, caller: KnownCaller) => Promise<Result>,
  ): Promise<Result> {
    await this.require(caller, needed, change);
    requireSignedIn(caller);
    try {
      requireStill(caller);
      const commit = this.#commitBy(caller, change);
      const result = await work(commit, caller);
      if (!commit.isDone) await this.#linesOf(caller, change, 'ok').add(caller, change);
      return result;
    } catch (error) {
      const { code, message } = toMusterError(error);
      const failed = { ...change, details: `${code}: ${message}` };
      await this.#linesOf(caller, change, 'failed').add(caller, failed);
      throw error;
    }
  }

  /** Checks the role before anything is tried; a refusal is logged. */
  async require(caller: Caller, needed: ApiRole | null, change: AuditLine): Promise<void> {
    try {
      if (needed === null) requireSignedIn(caller);
      else requireRole(caller, needed);
    } catch (error) {
      if (caller.principal !== null) await this.denied(caller, change);
      throw error;
    }
  }

  /** What has happened already. */
  async note(caller: Caller, change: AuditLine): Promise<void> {
    await this.#append(caller, change, 'ok');
  }

  /**
   * For a change that needs no role.
   * @param actor who made it, where the caller was nobody before
   */
  commitOf(caller: Caller, change: AuditLine, actor?: string): AuditedCommit {
    return commitWith(this.#line(caller, change, 'ok', actor));
  }

  /** Somebody was turned away before anything was tried. */
  async denied(caller: Caller, change: AuditLine): Promise<void> {
    await this.#linesOf(caller, change, 'denied').add(caller, change);
  }

  /** The same, by something that will go on trying. */
  async deniedAgain(caller: Caller, change: AuditLine): Promise<void> {
    await this.#linesOf(caller, change, 'denied').addOnce(caller, change);
  }

  #linesOf(caller: Caller, { action }: AuditLine, result: AuditRecord['result']): AuditLines {
    const kind = `${result} ${action} ${actorOf(caller)}`;
    const known = this.#bounded.get(kind);
    if (known !== undefined) return known;
    const lines = new AuditLines(this.#clock, (who, change) => this.#append(who, change, result));
    this.#bounded.set(kind, lines);
    const [oldest = kind] = this.#bounded.keys();
    if (this.#bounded.size > kindsMax) this.#bounded.delete(oldest);
    return lines;
  }

  #commitBy(caller: Caller, change: AuditLine): AuditedCommit {
    return new AuditedCommit([this.#line(caller, change, 'ok')], () => requireStill(caller));
  }

  /** What went wrong is more telling than that it could not be logged, so the latter is not thrown. */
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
      },
    };
  }
}

const minuteMs = 60_000;

/**
 * What the audit log says of one caller who does, or tries, the same again and again. Bounded, so that
 * nobody can push everything else out of the log: what is past the bound is counted, and told with the first
 * of a later minute.
 */
export class AuditLines {
  readonly #clock: Clock;
  readonly #write: (caller: Caller, change: AuditLine) => Promise<void>;
  #minute = newMinute(-minuteMs);

  constructor(clock: Clock, write: (caller: Caller, change: AuditLine) => Promise<void>) {
    this.#clock = clock;
    this.#write = write;
  }

  async add(caller: Caller, change: AuditLine): Promise<void> {
    await this.#beginMinute(caller, change);
    if (this.#minute.lines >= limits.repeatedAuditLinesMax) {
      this.#minute.unnamed += 1;
      return;
    }
    this.#minute.lines += 1;
    await this.#write(caller, change);
  }

  /** For what programs and open pages try again and again: one line a minute for each address. */
  async addOnce(caller: Caller, change: AuditLine): Promise<void> {
    await this.#beginMinute(caller, change);
    const known = `${change.action} ${caller.source}`;
    if (this.#minute.known.has(known)) {
      this.#minute.unnamed += 1;
      return;
    }
    // Bounded by the lines.
    if (this.#minute.lines < limits.repeatedAuditLinesMax) this.#minute.known.add(known);
    await this.add(caller, change);
  }

  async #beginMinute(caller: Caller, { action }: AuditLine): Promise<void> {
    const nowMs = this.#clock.now();
    if (nowMs - this.#minute.sinceMs < minuteMs) return;
    const { unnamed } = this.#minute;
    this.#minute = newMinute(nowMs);
    if (unnamed > 0) await this.#write(caller, { action, subject: `${unnamed} more before` });
  }
}

function newMinute(sinceMs: number) {
  return { sinceMs, lines: 0, unnamed: 0, known: new Set<string>() };
}

export function auditOperations(store: Store): Operations<typeof endpoints, unknown> {
  return {
    /** Newest first. */
    async list(page) {
      const { items, total } = await store.audit(sliceOf(page));
      return { items: items.map(auditView), total };
    },
  };
}

/** A line of the audit log. */
export function auditView(line: AuditRecord): AuditView {
  return { ...line, at: isoTime(line.at) };
}

/** What the operations of a controller are told besides their input. */
export interface Call extends Asked {
  readonly caller: KnownCaller;
  /** By it the operation makes its change: with its line of the audit log, while the caller still may. */
  readonly commit: AuditedCommit;
}

/** Asks for the role that a verb needs, and writes down what it changes. */
export function conductWith(audit: Audit): EndpointMiddleware<Call> {
  return async (it, input, asked, work) => {
    const { caller, life } = asked;
    // Whoever calls has checked the input.
    const line = it.audit?.(input as never);
    if (line === undefined) {
      return await conductAlone(it, input, asked, (call) =>
        work({ ...call, commit: commitWith() }),
      );
    }
    const role = roleFor(it.role, input, caller);
    return await audit.change(caller, role, line, (commit, known) =>
      work({ caller: known, life, commit }),
    );
  };
}
