/** Gives the coordinator of a batch Muster's program and its token, and adds its summary to the outcome. */
import { BatchSummary } from '../../../domain/tasks/outcome.ts';
import { findViolation } from '../../../lib/validate.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { AttemptDirectories } from '../../task-files/ports/attempt-directories.ts';
import { accessOf } from '../../worker/node/attempt-access.ts';
import type { AttemptHook } from '../../worker/node/attempt-hook.ts';

export function coordinatorHook(
  context: Pick<NodeContext, 'identity' | 'membership'>,
  { directories }: { readonly directories: Pick<AttemptDirectories, 'progressOf'> },
): AttemptHook {
  return {
    name: 'coordinator',
    async prepare({ assignment }) {
      if (assignment.spec.coordinates === undefined) return undefined;
      const access = JSON.stringify(accessOf(context, assignment));
      return { hasProgram: true, env: { MUSTER_BATCH_API: access } };
    },
    async exited({ assignment, directory }, report) {
      if (assignment.spec.coordinates === undefined) return report;
      const line = await directories.progressOf(directory);
      const summary: unknown = line?.startsWith('{') && JSON.parse(line);
      if (findViolation(BatchSummary, summary)) return report;
      // The value matches the schema.
      return { ...report, outcome: { ...report.outcome, batch: summary as BatchSummary } };
    },
  };
}
