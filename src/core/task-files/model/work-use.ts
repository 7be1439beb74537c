/** When a task's working directory needs the account's file process. */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';

/** Whether the node puts files into the working directory before the launch, other than volume seeds. */
export function startsWithFiles(spec: TaskSpec): boolean {
  const { inputs = [], files = [], sync, setup, checkpoint, memory_inputs: regions } = spec;
  const trees = sync ?? spec.input_directories ?? spec.task_inputs;
  return (
    inputs.length + files.length > 0 || (trees ?? setup ?? checkpoint ?? regions) !== undefined
  );
}

/** Whether the node reads files from the working directory after the exit. */
export function endsWithFiles({ outputs = [], memory_outputs = [] }: TaskSpec): boolean {
  return outputs.length > 0 || memory_outputs.length > 0;
}
