/** Names the unfetched results that the removal of a task or a node would lose. */
import { fetchCommand, type TaskResult } from '../../../domain/tasks/results.ts';
import { type Dependants, dependantsOf } from '../../../platform/removals/controller.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { FetchedOutputs } from './fetched-outputs.ts';
import type { OnlyCopies } from './only-copies.ts';

const advice = ({ kind }: TaskResult, taskId: string) =>
  `download it with \`${fetchCommand(kind, taskId)}\``;

export function resultDependants(
  store: Pick<Store, 'task'>,
  fetched: FetchedOutputs,
  onlyCopies: OnlyCopies,
): Dependants {
  return {
    async task({ id }) {
      const task = await store.task(id);
      const descriptions = (task ? await fetched.unfetchedOf(task) : [])
        // An only copy is lost already if its node has been removed.
        .filter(({ home }) => home !== 'node' || onlyCopies.has(id))
        .map((result) => `${result.name}; ${advice(result, id)}`);
      return dependantsOf('loses', 'output', descriptions);
    },
    async node({ id }) {
      const copies = await onlyCopies.refresh(onlyCopies.byNode().get(id) ?? []);
      const descriptions = copies.map(
        ({ task, result }) => `${result.name} of task ${task.id}; ${advice(result, task.id)}`,
      );
      return dependantsOf('loses', 'output', descriptions);
    },
  };
}
