/** Keeps the driver's guards in step with the writer leases. They pause the writers if this daemon cannot. */

import { shutdownReason } from '../../../core/worker/model/executor.ts';
import type { Worker } from '../../../core/worker/node/worker.ts';
import type { VolumeJobs } from '../../../execution/ports.ts';
import { errorText } from '../../../lib/errors.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import { covers, type WriterLease } from '../model/writer-leases.ts';

/** A running daemon pauses the writers first. A promotion waits longer: for `exclusiveMarginMs`. */
const guardDelayMs = 3000;

export function writerGuards(
  { clock, log, identity }: NodeContext,
  volumeJobs: Pick<VolumeJobs, 'setGuards'>,
  worker: () => Pick<Worker, 'running' | 'find' | 'replicas'>,
) {
  /** What the guards were last given, or null if that call failed. */
  let applied: string | null = '[]';
  let lastUpdate = Promise.resolve(true);

  const writersOf = (lease: WriterLease) =>
    worker()
      .running()
      .filter((key) => {
        const spec = worker().find(key)?.assignment.spec;
        return spec && covers(lease, spec);
      });

  function guardOf(lease: WriterLease, renewedMs: number | undefined) {
    const [{ id }, writers] = [lease, writersOf(lease)];
    // The guard of a lease that has moved stays in place until its writers are dead.
    if (lease.source_id !== identity.nodeId || writers.length === 0) return { id };
    const endMs = (renewedMs ?? Number.NEGATIVE_INFINITY) + lease.lease_ms + guardDelayMs;
    // At a shutdown, a replica must run to save its data. A superseded replica must not.
    const stopping =
      clock.now() < endMs
        ? []
        : worker()
            .replicas()
            .filter(({ reason }) => reason === shutdownReason);
    const attempts = writers.filter(
      ({ taskId }) => !stopping.some((it) => it.assignment.taskId === taskId),
    );
    if (renewedMs === undefined && attempts.length === writers.length) return { id };
    return { id, endMs, attempts };
  }

  async function apply(
    wanted: readonly ReturnType<typeof guardOf>[],
    isForced: boolean,
  ): Promise<boolean> {
    const text = JSON.stringify(wanted);
    if (text === applied && !isForced) return true;
    const guards = wanted.map(({ id, endMs, attempts }) =>
      attempts
        ? { id, renewal: { remainingMs: Math.max(0, endMs - clock.now()), attempts } }
        : { id },
    );
    try {
      await volumeJobs.setGuards(guards);
      applied = text;
    } catch (error) {
      if (applied !== null)
        log.error('failed to record a writer lease, so its services may pause', {
          problem: errorText(error),
        });
      applied = null;
    }
    return applied !== null;
  }

  return {
    writersOf,
    /**
     * Resolves with whether the guards are up to date. Never rejects.
     * @param renewedMsOf The last renewal of a lease, or undefined if this daemon has had none.
     * @param isForced Whether processes may have changed, although the leases and attempts have not.
     */
    update(
      leases: readonly WriterLease[],
      renewedMsOf: (lease: WriterLease) => number | undefined,
      isForced: boolean,
    ): Promise<boolean> {
      lastUpdate = lastUpdate.then(() =>
        apply(
          leases.map((it) => guardOf(it, renewedMsOf(it))),
          isForced,
        ),
      );
      return lastUpdate;
    },
  };
}
