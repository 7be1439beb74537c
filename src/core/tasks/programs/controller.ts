/** Keeps the progress that programs report, and cancels the workers of a program that has ended. */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Queue } from '../controller/queue.ts';
import { type ProgramReport, programEndedReason, programOf, reportIntervalMs } from './model.ts';

/** Time for a living program to replace a connection that a proxy has closed. */
const reconnectMs = 2 * reportIntervalMs;
/** No timeout closes a connection this soon after its last report. TCP keep-alive takes 30 seconds. */
const silenceMs = 10 * reportIntervalMs;
/** Beyond this number, the progress of the programs that reported least recently is forgotten. */
const reportsMax = 1000;
/** Further programs of an owner still run, but their workers outlive them by minutes. */
const connectionsPerOwnerMax = 256;

/** One connection of a program. */
export interface ProgramConnection {
  report(report: ProgramReport): void;
  /**
   * Call this exactly once.
   * @param how `finished`: the program has ended the request, or the server is stopping. `closed`: the
   *   program's machine has closed the connection. `lost`: the cause is not known.
   */
  end(how: 'finished' | 'closed' | 'lost'): void;
}

export class Programs {
  /** Incremented when any report changes. */
  version = 0;
  readonly #queue: Pick<Queue, 'cancel' | 'dispatcher'>;
  readonly #clock: Clock;
  /** By owner and id, because any user can choose the id. */
  readonly #reports = new Map<string, ProgramReport>();
  readonly #connections = new Set<{
    readonly owner: string;
    readonly id: string;
    reportedMs: number;
  }>();

  constructor(queue: Pick<Queue, 'cancel' | 'dispatcher'>, clock: Clock) {
    this.#queue = queue;
    this.#clock = clock;
  }

  /** The latest report of the task's program, if it is a worker. */
  reportFor(task: TaskRecord): ProgramReport | undefined {
    const id = programOf(task);
    return id === undefined ? undefined : this.#reports.get(`${task.owner} ${id}`);
  }

  /** The unfinished workers with this program id, of any owner. */
  workersOf(id: string): readonly TaskRecord[] {
    return [...this.#queue.dispatcher.activeTasks()].filter((task) => programOf(task) === id);
  }

  /** Throws RESOURCE_EXHAUSTED at the owner's limit. */
  connect(owner: string, id: string): ProgramConnection {
    const own = () => [...this.#connections].filter((one) => one.owner === owner);
    if (own().length >= connectionsPerOwnerMax)
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many of your programs are connected', {
        details: `the limit is ${connectionsPerOwnerMax}`,
      });
    const clock = this.#clock;
    const connection = { owner, id, reportedMs: clock.now() };
    this.#connections.add(connection);
    return {
      report: (report) => {
        connection.reportedMs = clock.now();
        this.#remember(`${owner} ${id}`, report);
      },
      end: (how) => {
        this.#connections.delete(connection);
        const endMs = clock.now();
        const wasSilent = endMs - connection.reportedMs > silenceMs;
        if (how === 'finished' || (how === 'lost' && wasSilent)) return;
        // An older connection that is still open is no sign of life: the program may have changed its
        // address.
        clock.after(reconnectMs, () => {
          if (!own().some((one) => one.id === id && one.reportedMs >= endMs))
            this.#cancel(owner, id);
        });
      },
    };
  }

  #remember(key: string, report: ProgramReport): void {
    if (JSON.stringify(this.#reports.get(key)) !== JSON.stringify(report)) this.version += 1;
    this.#reports.delete(key);
    this.#reports.set(key, report);
    const [oldest = key] = this.#reports.keys();
    if (this.#reports.size > reportsMax) this.#reports.delete(oldest);
  }

  #cancel(owner: string, id: string): void {
    // A worker may have ended meanwhile. Otherwise it exits at its own time limit.
    for (const task of this.workersOf(id).filter((one) => one.owner === owner))
      this.#queue.cancel(task.id, programEndedReason, 'SIGKILL').catch(() => {});
  }
}
