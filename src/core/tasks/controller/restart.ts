/** Restarts unfinished tasks as new attempts, in one step that does not depend on the client. */

import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { MusterError } from '../../../lib/errors.ts';
import { displayName } from '../../../lib/principals.ts';
import type { Queue } from './queue.ts';

/** Leaves the tasks alone that have not started. Rejects with CONFLICT before it stops any. */
export async function restartTasks(
  queue: Pick<Queue, 'requeue'>,
  tasks: readonly TaskRecord[],
  actor: string,
): Promise<void> {
  for (const { id, spec, group } of tasks) {
    if (group?.kind === 'service')
      throw new MusterError('CONFLICT', `${id} is a replica of ${spec.name}`, {
        suggestion: `run: muster restart service/${spec.name}`,
      });
    if (spec.restart === 'no' && spec.lifetime !== 'service')
      throw new MusterError('CONFLICT', `${id} was submitted as a task that must not run twice`, {
        suggestion: 'cancel it, and then submit it again with: muster retry',
      });
  }
  const running = tasks.filter(({ state }) => state === 'running');
  await Promise.all(
    running.map(({ id }) => queue.requeue(id, `restarted by ${displayName(actor)}`)),
  );
}
