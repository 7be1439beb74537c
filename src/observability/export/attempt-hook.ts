/** Forwards the output of replicas to the node's log collector, if one is configured. */

import type { ReadLog } from '../../core/task-files/ports/attempt-directories.ts';
import type { Attempt, AttemptHook } from '../../core/worker/node/attempt-hook.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';

interface Deps {
  readonly forwardOutput: Telemetry['forwardOutput'];
  readonly readLog: ReadLog;
  readonly log: Log;
}

export function logForwardingHook({ forwardOutput, readLog, log }: Deps): AttemptHook {
  /** Forwards what the replica writes from now on. Never rejects. */
  async function forward({ assignment, directory, ended }: Attempt): Promise<undefined> {
    const { taskId, attempt, spec } = assignment;
    if (!forwardOutput || spec.lifetime !== 'service') return;
    try {
      for (const stream of ['stdout', 'stderr'] as const) {
        const range = { offsetBytes: 0, tailBytes: 0, ended };
        const { body } = await readLog(directory, stream, range);
        forwardOutput({ service: spec.name ?? taskId, taskId, attempt, stream }, body);
      }
    } catch (error) {
      const problem = toMusterError(error).message;
      log.warn('failed to forward the output of a replica', { taskId, attempt, problem });
    }
  }

  return { name: 'log forwarding', prepare: forward, adopt: forward };
}
