/** Keeps the driver's guards in step with the writer leases. They pause the writers if this daemon cannot. */
import type { VolumeJobs } from '../../../drivers/ports.ts';
import { errorText } from '../../../lib/errors.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { Worker } from '../../../worker/node/worker.ts';
import { covers, type WriterLease } from '../model/writer-leases.ts';

/** A running daemon pauses the writers first. A promotion waits longer: for `exclusiveMarginMs`. */
const guardDelayMs = 3000;

export function writerGuards(
  { clock, log }: NodeContext,
  volumeJobs: Pick<VolumeJobs, 'setGuards'>,
  worker: Pick<Worker, 'running' | 'find' | 'directoryOf' | 'replicas'>,
) {
  /** What the guards were last given, or null if that call failed. */
  let applied: string | null = '[]';
  let lastUpdate = Promise.resolve(true);

  const writersOf = (lease: WriterLease) =>
    worker.running().filter((key) => {
      const spec = worker.find(key)?.assignment.spec;
      return spec && covers(lease, spec) && worker.directoryOf(key) !== undefined;
    });

  function guardOf(lease: WriterLease, renewedMs: number | undefined) {
    const [{ id }, writers] = [lease, writersOf(lease)];
    if (renewedMs === undefined || writers.length === 0) return { id };
    const endMs = renewedMs + lease.lease_ms + guardDelayMs;
    // A replica that is being stopped, as for a shutdown, must run to save its data.
    const stopping =
      clock.now() < endMs ? [] : worker.replicas().filter(({ state }) => state === 'stopping');
    const attempts = writers.filter(
      ({ taskId }) => !stopping.some((it) => it.assignment.taskId === taskId),
    );
    return { id, endMs, attempts };
  }

  async function apply(wanted: readonly ReturnType<typeof guardOf>[]): Promise<boolean> {
    const text = JSON.stringify(wanted);
    if (text === applied) return true;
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
     * @param renewedMsOf The last renewal of a lease, or undefined if this daemon has had none as its source.
     */
    update(
      leases: readonly WriterLease[],
      renewedMsOf: (lease: WriterLease) => number | undefined,
    ): Promise<boolean> {
      lastUpdate = lastUpdate.then(() => apply(leases.map((it) => guardOf(it, renewedMsOf(it)))));
      return lastUpdate;
    },
  };
}
