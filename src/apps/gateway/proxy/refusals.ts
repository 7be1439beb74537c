/**
 * Tracks the ports of local replicas that refuse connections.
 *
 * Only a client's connection starts the tracking, so a declared port that has no clients is never reported.
 * The port is then probed until it accepts a connection or leaves the routing table.
 */

import { isDeepStrictEqual } from 'node:util';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Loopback } from '../../../lib/ports/network.ts';
import { gatewayLimits } from '../limits.ts';
import { attemptOfReplica, type ServiceReplica } from '../model/routes.ts';
import type { Refusal } from '../model/status.ts';

const probeIntervalMs = 2000;
/**
 * If a replica has another port that does not refuse, a port is forgotten this long after its last client.
 * One connection from a port scanner then raises no alert.
 */
const unusedAfterMs = 2 * 60_000;

interface RefusalsDeps {
  readonly clock: Clock;
  readonly loopback: Pick<Loopback, 'listeners'>;
  /** Resolves with whether the replica accepts a connection. Never rejects. */
  accepts(replica: ServiceReplica): Promise<boolean>;
  routedIds(): Iterable<string>;
  changed(): void;
}

interface Entry {
  readonly replica: ServiceReplica;
  /** When the last client was refused, in monotonic ms. */
  refusedAtMs: number;
  /** Null until the listening sockets have been read. */
  report: Refusal | null;
  cancelProbe(): void;
}

export class Refusals {
  readonly #deps: RefusalsDeps;
  /** By replica id. */
  readonly #entries = new Map<string, Entry>();

  constructor(deps: RefusalsDeps) {
    this.#deps = deps;
  }

  get status(): Refusal[] {
    return [...this.#entries.values()].flatMap(({ report }) => report ?? []);
  }

  /** Records that the replica has refused a client. That is normal for one that is still starting. */
  add(replica: ServiceReplica): void {
    const refusedAtMs = this.#deps.clock.now();
    const known = this.#entries.get(replica.id);
    if (known) known.refusedAtMs = refusedAtMs;
    if (known || replica.is_starting || this.#entries.size >= gatewayLimits.reportedRefusalsMax)
      return;
    const entry = { replica, refusedAtMs, report: null, cancelProbe() {} };
    this.#entries.set(replica.id, entry);
    void this.#probe(entry);
  }

  close(): void {
    for (const entry of this.#entries.values()) entry.cancelProbe();
    this.#entries.clear();
  }

  /** Never rejects. */
  async #probe(entry: Entry): Promise<void> {
    const { clock, loopback, accepts, changed } = this.#deps;
    const { id, port } = entry.replica;
    const isOver = !this.#isRelevant(entry) || (await accepts(entry.replica));
    const listening = isOver ? undefined : await loopback.listeners(port);
    if (this.#entries.get(id) !== entry) return;
    if (isOver) this.#entries.delete(id);
    else entry.cancelProbe = clock.after(probeIntervalMs, () => void this.#probe(entry));
    const shown = listening && { listening: listening.slice(0, taskLimits.reportedListenersMax) };
    const report = isOver ? null : { replica_id: id, ...shown };
    if (isDeepStrictEqual(report, entry.report)) return;
    entry.report = report;
    changed();
  }

  #isRelevant({ replica, refusedAtMs }: Entry): boolean {
    const attempt = attemptOfReplica(replica.id);
    const ports = [...this.#deps.routedIds()].filter((id) => attemptOfReplica(id) === attempt);
    const isUsed = this.#deps.clock.now() - refusedAtMs < unusedAfterMs;
    return ports.includes(replica.id) && (isUsed || ports.every((id) => this.#entries.has(id)));
  }
}
