import type { Driver } from '../../drivers/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { OwnPorts } from '../../lib/ports/network.ts';
import type { Assignment } from '../model/executor.ts';
import type { Readiness } from '../model/outcome.ts';
import type { TaskSpec } from '../model/spec.ts';
import type { AttemptDirectories } from '../ports/attempt-directories.ts';

interface HealthWatchDeps {
  readonly clock: Clock;
  readonly ports: OwnPorts;
  readonly driver: Pick<Driver, 'check'>;
  /** Of the attempt. */
  readonly directory: string;
  /** It can be used from now on, or not any more. */
  changed(readiness: Readiness): void;
  /** It is to be ended, and begun anew. */
  failed(reason: string): void;
}

/** Asks an attempt that listens whether it can be used, for as long as it runs. */
export class HealthWatch {
  readonly #deps: HealthWatchDeps;
  readonly #assignment: Assignment;
  /** An attempt that was taken up has the same time to answer as one that begins. */
  readonly #startedMs: number;
  #health: Health = unknownHealth;
  #cancelAsk: () => void = () => {};
  #isStopped = false;

  constructor(deps: HealthWatchDeps, assignment: Assignment) {
    this.#deps = deps;
    this.#assignment = assignment;
    this.#startedMs = deps.clock.now();
    void this.#ask();
  }

  /** Null: it has not answered yet. */
  get readiness(): Readiness | null {
    if (this.#health === unknownHealth) return null;
    const { isReady, problem } = this.#health;
    const { ports = {} } = this.#assignment;
    return {
      is_ready: isReady,
      ports: { ...ports },
      ...(problem !== null && { reason: problem.slice(0, 1000) }),
    };
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelAsk();
  }

  /** Never rejects. */
  async #ask(): Promise<void> {
    const { taskId, attempt, spec, ports = {} } = this.#assignment;
    const settings = healthSettings(spec);
    const [[name, port] = ['', 0]] = Object.entries(ports);
    const { ports: ownPorts, driver, directory } = this.#deps;
    const { command, http, timeout_ms: timeoutMs } = settings;
    const found =
      (await ownPorts.strangerAt(Object.values(ports), directory)) ??
      (command
        ? await driver.check({ taskId, attempt }, command, timeoutMs)
        : await ownPorts.ask(port, timeoutMs, http));
    // As the program calls it.
    const known = spec.ports?.[name]?.number ?? port;
    const problem = found?.replace(`port ${port}`, `port ${known}`) ?? null;
    if (this.#isStopped) return;
    const { clock, changed, failed } = this.#deps;
    const before = this.#health;
    const verdict = judge(before, problem, clock.now() - this.#startedMs, settings);
    this.#health = verdict;
    const isNew = before === unknownHealth || verdict.isReady !== before.isReady;
    const { readiness } = this;
    if (readiness && (isNew || verdict.problem !== before.problem)) changed(readiness);
    if (verdict.endBecause !== null) return failed(verdict.endBecause);
    this.#cancelAsk = clock.after(verdict.askAgainMs, () => void this.#ask());
  }
}

/** How soon a change is told. While there is none, it is looked for half as often each time. */
const firstLookMs = 5000;
const lastLookMs = 60_000;

/** Tells what a task says of its progress: the last line that it wrote into a file for that. */
export class ProgressWatch {
  readonly #clock: Clock;
  readonly #read: () => Promise<string | null>;
  readonly #changed: (line: string) => void;
  #line: string | null = null;
  #lookMs = firstLookMs;
  #cancelLook: () => void = () => {};
  #isStopped = false;

  constructor(
    { clock, directories }: { readonly clock: Clock; readonly directories: AttemptDirectories },
    directory: string,
    changed: (line: string) => void,
  ) {
    this.#clock = clock;
    this.#read = () => directories.progressOf(directory);
    this.#changed = changed;
    this.#lookLater();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelLook();
  }

  #lookLater(): void {
    if (this.#isStopped) return;
    this.#cancelLook = this.#clock.after(this.#lookMs, () => void this.#look());
  }

  /** Never rejects. */
  async #look(): Promise<void> {
    const line = await this.#read().catch(() => null);
    const isNew = line !== null && line !== this.#line && !this.#isStopped;
    this.#lookMs = isNew ? firstLookMs : Math.min(lastLookMs, this.#lookMs * 2);
    if (isNew) {
      this.#line = line;
      this.#changed(line);
    }
    this.#lookLater();
  }
}

/** What was found of an attempt that others use, until now. */
interface Health {
  readonly isReady: boolean;
  /** One after the other, until now. */
  readonly failures: number;
  /** Why the last question had no good answer; null: it had. */
  readonly problem: string | null;
}

/** What follows from an answer. */
export interface Verdict extends Health {
  /** Why it is to be ended; null: it may go on. */
  readonly endBecause: string | null;
  /** When to ask again. */
  readonly askAgainMs: number;
}

const unknownHealth: Health = { isReady: false, failures: 0, problem: null };

const defaults = { interval_ms: 5000, timeout_ms: 5000, start_ms: 120_000 } as const;

/** So many questions without a good answer, and what was ready is not any more, and is begun anew. */
const failuresMax = 3;
/** How soon a program that starts is asked again at first. */
const firstAskMs = 100;

function healthSettings({ health }: TaskSpec) {
  return { ...defaults, ...health };
}

/**
 * @param problem why it gave no good answer; null: it did
 * @param ageMs for how long it has been running
 */
function judge(
  before: Health,
  problem: string | null,
  ageMs: number,
  settings: ReturnType<typeof healthSettings>,
): Verdict {
  const { interval_ms: intervalMs, start_ms: startMs } = settings;
  if (problem === null) {
    return { isReady: true, failures: 0, problem, endBecause: null, askAgainMs: intervalMs };
  }
  const failures = before.failures + 1;
  const isReady = before.isReady && failures < failuresMax;
  const isLate = !before.isReady && ageMs >= startMs;
  const wasGood = before.isReady && !isReady;
  const endBecause = wasGood
    ? `it was not healthy any more: ${problem}`
    : `it was not healthy within ${startMs / 1000} s: ${problem}`;
  return {
    isReady,
    failures,
    problem,
    endBecause: wasGood || isLate ? endBecause : null,
    // Who starts is waited for; the longer it takes, the less it matters when exactly.
    askAgainMs: before.isReady ? intervalMs : Math.min(intervalMs, Math.max(firstAskMs, ageMs / 4)),
  };
}
