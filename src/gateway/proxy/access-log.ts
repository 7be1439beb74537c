import { limits } from '../../lib/limits.ts';
import {
  type AccessLine,
  type AnswerClass,
  answerClasses,
  durationBounds,
  type ServiceCounts,
} from '../model/access-log.ts';

/** A request, and what became of it. */
export interface AccessRecord {
  /** Null: of none that there is. */
  readonly service: string | null;
  readonly method: string;
  readonly target: string;
  readonly address: string;
  /** Wall-clock ms. */
  readonly at: number;
  /** Monotonic ms. */
  readonly startedMs: number;
  /** 0: there was no answer. */
  status: number;
  /** Of the answer. */
  bytes: number;
  /** The answer ended before it was complete. */
  isCut: boolean;
  /** What it took, once it is over. */
  ms: number;
  /** The how manieth it was; 0: it is not over. */
  number: number;
}

/** What was asked of services: the last requests, and counts of all. */
export class AccessLog {
  /** A ring: `#next` is the oldest once it is full. */
  readonly #last: AccessRecord[] = [];
  #next = 0;
  /** Of all there were. */
  #count = 0;
  readonly #counts = new Map<string, ServiceCounts>();

  add(visit: AccessRecord, now: number): void {
    const { service, status, bytes, isCut } = visit;
    if (service === null) return;
    visit.ms = now - visit.startedMs;
    let counts = this.#counts.get(service);
    if (counts === undefined) {
      const [answers, durations] = [answerClasses, durationBounds].map((all) => all.map(() => 0));
      counts = { answers: answers ?? [], durations: durations ?? [], bytes: 0, seconds: 0 };
      this.#counts.set(service, counts);
    }
    const seconds = visit.ms / 1000;
    increase(counts.answers, answerClasses.indexOf(isCut ? 'cut' : classOf(status)));
    for (let at = durationBounds.length - 1; at >= 0; at--) {
      if (seconds > (durationBounds[at] ?? 0)) break;
      increase(counts.durations, at);
    }
    counts.bytes += bytes;
    counts.seconds += seconds;
    this.#count += 1;
    visit.number = this.#count;
    this.#last[this.#next] = visit;
    this.#next = (this.#next + 1) % limits.accessLinesMax;
  }

  /** Those of services that are no more are forgotten. */
  keepOnly(isService: (name: string) => boolean): void {
    for (const name of this.#counts.keys()) if (!isService(name)) this.#counts.delete(name);
  }

  get counts(): Readonly<Record<string, ServiceCounts>> {
    return Object.fromEntries(this.#counts);
  }

  /** The oldest first. */
  get lines(): AccessLine[] {
    return [...this.#last.slice(this.#next), ...this.#last.slice(0, this.#next)].map(lineOf);
  }
}

function increase(counts: number[], at: number): void {
  counts[at] = (counts[at] ?? 0) + 1;
}

function classOf(status: number): AnswerClass {
  return answerClasses[Math.floor(status / 100) - 1] ?? 'cut';
}

function lineOf(visit: AccessRecord): AccessLine {
  const { number, at, service, address, status, bytes, ms } = visit;
  const method = visit.method.slice(0, limits.accessMethodLengthMax);
  // What follows the question mark is often secret.
  const [path = ''] = visit.target.slice(0, limits.accessPathLengthMax).split('?', 1);
  return { number, at, service: service ?? '', method, path, address, status, bytes, ms };
}
