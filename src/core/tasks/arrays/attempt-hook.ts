/** Holds the command of a rank until all ranks are prepared. See controller/start-barrier.ts. */
import { processCountsVariable } from '../../../domain/tasks/multi-node.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { AttemptHook } from '../../worker/node/attempt-hook.ts';

/** The maximum is also the longest time between the starts of two ranks. */
const polling = { firstMs: 25, maxMs: 1000 };

interface Deps {
  readonly clock: Clock;
  readonly link: Pick<LinkClient, 'request'>;
}

export function startBarrierHook({ clock, link }: Deps): AttemptHook {
  /** Resolves with undefined while the controller is unreachable. The lease limits that time. */
  async function report(taskId: string, attempt: number) {
    try {
      return await link.request('rank_start_request', { task_id: taskId, attempt });
    } catch (error) {
      if (['UNAVAILABLE', 'TIMEOUT'].includes(toMusterError(error).code)) return undefined;
      throw error;
    }
  }

  return {
    name: 'start-barrier',
    async prepare({ assignment: { taskId, attempt, spec, rendezvous }, abort }, { env }) {
      if (!rendezvous?.has_barrier) return undefined;
      for (let count = 0; !abort.aborted; count++) {
        const response = await report(taskId, attempt);
        if (response?.may_start) {
          const { gpu_counts: gpuCounts, step_key: key } = response;
          // The step server is part of Muster's executable, which may not run in an image.
          const hasProgram = key !== undefined && spec.image === undefined && spec.nodes !== 1;
          const variables = { ...env, ...processCountsVariable(spec, gpuCounts) };
          return hasProgram
            ? { env: { ...variables, MUSTER_STEP_KEY: key }, hasProgram }
            : { env: variables };
        }
        await new Promise<void>((resolve) => clock.after(backoffMs(polling, count), resolve));
      }
      throw abort.reason;
    },
  };
}
