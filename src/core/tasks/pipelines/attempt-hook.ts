/** Adds the outputs of other tasks to an assignment. The inputs hook puts them into the working directory. */
import { hash } from 'node:crypto';
import { type ReceivedInput, receivedIdentity } from '../../../domain/tasks/received-inputs.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { AttemptHook } from '../../worker/node/attempt-hook.ts';

export function taskInputsHook({
  link,
}: {
  readonly link: Pick<LinkClient, 'request'>;
}): AttemptHook {
  return {
    name: 'task-inputs',
    async reserve(assignment) {
      const { taskId: task_id, attempt, spec } = assignment;
      if (!spec.task_inputs?.length) return assignment;
      const received: ReceivedInput[] = [];
      for (;;) {
        const page = await link.request('task_inputs_request', {
          task_id,
          attempt,
          offset: received.length,
        });
        received.push(...page.inputs);
        if (page.inputs.length > 0 && received.length < page.total) continue;
        if (hash('sha256', receivedIdentity(received)) === page.sha256)
          return { ...assignment, received };
        throw new MusterError(
          'UNAVAILABLE',
          'the outputs of a dependency changed while they were listed',
        );
      }
    },
  };
}
