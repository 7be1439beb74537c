/** The gateway's in-memory access log and per-service request counters. */

import { platformLimits } from '../../../platform/limits.ts';
import { gatewayLimits } from '../limits.ts';
import {
  type AccessLine,
  durationBounds,
  type ResponseClass,
  responseClasses,
  type ServiceCounts,
} from '../model/access-log.ts';

/** A request and its outcome. The record is updated while the request is in flight. */
export interface AccessRecord {
  /** Null if the request's host matches no service. The model endpoint sets it after reading the body. */
  service: string | null;
  readonly method: string;
  readonly target: string;
  readonly address: string;
  /** Arrival time, in milliseconds since the Unix epoch. */
  readonly at: number;
  /** Arrival time, in monotonic ms. */
  readonly startedMs: number;
  /** 0 if no response was sent. */
  status: number;
  /** Size of the response. */
  bytes: number;
  /** Whether the response was aborted before it was complete. */
  isAborted: boolean;
  /** Duration, set when the request finishes. */
  ms: number;
  /** Sequence number, or 0 while the request is in flight. */
  number: number;
}

/** Keeps the most recent requests, and counters for all requests. */
export class AccessLog {
  /** A ring buffer. Once it is full, `#next` is the index of the oldest record. */
  readonly #recent: AccessRecord[] = [];
  #next = 0;
  /** The number of requests logged so far. */
  #count = 0;
  readonly #counts = new Map<string, ServiceCounts>();

  add(record: AccessRecord, now: number): void {
    const { service, status, bytes, isAborted } = record;
    if (service === null) return;
    record.ms = now - record.startedMs;
    let counts = this.#counts.get(service);
    if (counts === undefined) {
      const [answers, durations] = [responseClasses, durationBounds].map((all) => all.map(() => 0));
      counts = { answers: answers ?? [], durations: durations ?? [], bytes: 0, seconds: 0 };
      this.#counts.set(service, counts);
    }
    const seconds = record.ms / 1000;
    increase(counts.answers, responseClasses.indexOf(isAborted ? 'cut' : classOf(status)));
    for (let at = durationBounds.length - 1; at >= 0; at--) {
      if (seconds > (durationBounds[at] ?? 0)) break;
      increase(counts.durations, at);
    }
    counts.bytes += bytes;
    counts.seconds += seconds;
    this.#count += 1;
    record.number = this.#count;
    this.#recent[this.#next] = record;
    this.#next = (this.#next + 1) % platformLimits.accessLogEntriesMax;
  }

  /** Drops the counters of services that no longer exist. */
  pruneServices(isService: (name: string) => boolean): void {
    for (const name of this.#counts.keys()) if (!isService(name)) this.#counts.delete(name);
  }

  get counts(): Readonly<Record<string, ServiceCounts>> {
    return Object.fromEntries(this.#counts);
  }

  /** The retained entries, oldest first. */
  get lines(): AccessLine[] {
    return [...this.#recent.slice(this.#next), ...this.#recent.slice(0, this.#next)].map(lineOf);
  }
}

function increase(counts: number[], at: number): void {
  counts[at] = (counts[at] ?? 0) + 1;
}

function classOf(status: number): ResponseClass {
  return responseClasses[Math.floor(status / 100) - 1] ?? 'cut';
}

function lineOf(record: AccessRecord): AccessLine {
  const { number, at, service, address, status, bytes, ms } = record;
  const method = record.method.slice(0, gatewayLimits.accessMethodLengthMax);
  // Omit the query string, which often contains secrets.
  const [path = ''] = record.target.slice(0, gatewayLimits.accessPathLengthMax).split('?', 1);
  return { number, at, service: service ?? '', method, path, address, status, bytes, ms };
}
