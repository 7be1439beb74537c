/** Derives the spec of a retry from the earlier task. */
import { isRegularFile } from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { assignedSpec, type TaskRecord } from '../../../domain/tasks/records.ts';
import { TaskSpec, TreeEntry } from '../../../domain/tasks/spec.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import { optional, type Static, Type } from '../../../lib/schema.ts';
import { elsewhere } from '../../scheduler/placement/selector.ts';

const { resources, timeout_ms } = TaskSpec.properties;
const inputs = Type.Optional(
  Type.Array(TreeEntry, {
    maxItems: taskLimits.arrayFilesMax,
    description:
      'uploaded files that replace the input files with the same paths; only the owner may set this',
  }),
);
export const retryFields = { resources, timeout_ms, inputs };
export type RetryChanges = Pick<TaskSpec, keyof typeof retryFields>;

export const TaskRetry = Type.Object(
  {
    ...retryFields,
    ...optional({
      command: {
        ...TaskSpec.properties.command,
        description:
          'run this command instead, on the same inputs, packages and resources; it starts without a checkpoint, and returns the files that it changes; only the owner may set this',
      },
      elsewhere: Type.Boolean({
        description:
          'repeat a finished task from its start on another node, with a receipt, for `GET /tasks/{id}/compare`; its pipeline does not continue',
      }),
    }),
  },
  { additionalProperties: false },
);
export type TaskRetry = Static<typeof TaskRetry>;

/** Resources that `changes` does not name keep their values, unless a change excludes them. */
export function withRetryChanges(spec: TaskSpec, changes: Omit<RetryChanges, 'inputs'>): TaskSpec {
  const kept = { ...spec.resources };
  if (changes.resources?.gpus !== undefined) delete kept.all_gpus;
  if (changes.resources?.gpu_memory_bytes !== undefined) delete kept.gpu_memory_auto;
  if (changes.resources?.gpu_memory_auto) delete kept.gpu_memory_bytes;
  return {
    ...spec,
    ...(changes.resources && { resources: { ...kept, ...changes.resources } }),
    ...(changes.timeout_ms !== undefined && { timeout_ms: changes.timeout_ms }),
  };
}

/** Another command writes other files, and could misread the checkpoint of the earlier one. */
export function withCommand(spec: TaskSpec, command: readonly string[]): TaskSpec {
  if (spec.share_batch)
    throw new MusterError('CONFLICT', 'a batch in a share cannot be retried with another command', {
      suggestion: 'submit it again with muster map --share',
    });
  const { outputs, checkpoint, ...kept } = spec;
  const { resume_from: _earlier, ...fresh } = checkpoint ?? { path: '' };
  return {
    ...kept,
    command: [...command],
    ...(outputs && { output_changes: true }),
    ...(checkpoint && { checkpoint: fresh }),
  };
}

/**
 * Returns a function that puts the new files into a spec or an item.
 * @param current The input files of the work that runs again.
 * @throws INVALID_ARGUMENT unless each new file has the path of exactly one of them.
 */
export function inputReplacer(current: readonly TreeEntry[], files: readonly TreeEntry[]) {
  const paths = new Set(replaceableInputs(current).map(({ path }) => path));
  const unknown = files.find((file) => !paths.has(file.path) || !isRegularFile(file));
  if (unknown !== undefined)
    throw new MusterError('INVALID_ARGUMENT', 'a retry can only replace an input file', {
      details: `${unknown.path} is not an input file of the tasks that run again, or differs between them`,
    });
  const byPath = new Map(files.map((file) => [file.path, file]));
  const replaced = (file: TreeEntry) => (isRegularFile(file) && byPath.get(file.path)) || file;
  return <Work extends { readonly inputs?: TreeEntry[] }>(work: Work): Work =>
    work.inputs ? { ...work, inputs: work.inputs.map(replaced) } : work;
}

/** Returns each regular file once, unless its path has different contents in different tasks. */
export function replaceableInputs(entries: readonly TreeEntry[]): readonly TreeEntry[] {
  return [...Map.groupBy(entries.filter(isRegularFile), ({ path }) => path).values()].flatMap(
    ([first, ...others]) =>
      first && others.every(({ sha256 }) => sha256 === first.sha256) ? first : [],
  );
}

/** The files would become readable by the owner, and would run with the owner's rights. */
export function inputsOfAnotherUser(owner: string): MusterError {
  return new MusterError(
    'PERMISSION_DENIED',
    'only the owner can replace input files or the command',
    {
      details: `the work belongs to ${owner}`,
    },
  );
}

/** Returns the spec that repeats a finished task on a node other than `node`, where it ran. */
export function specForAnotherNode(
  task: TaskRecord,
  node: { readonly id: string; readonly name: string } | undefined,
): TaskSpec {
  if (!isTerminal(task.state) || task.outcome === null || node === undefined) throw noResult(task);
  if (task.spec.lifetime === 'service') {
    throw new MusterError('CONFLICT', 'a replica of a service cannot be run again as a task', {
      suggestion: 'use muster services restart',
    });
  }
  const {
    reuse: _reuse,
    verify: _verify,
    queue_if_unsatisfiable: _queue,
    ...spec
  } = assignedSpec(task);
  const { role_max: roleMax } = task.spec;
  return {
    ...spec,
    ...(roleMax && { role_max: roleMax }),
    receipt: true,
    requirements: elsewhere(spec, node),
  };
}

export function noResult({ id, state }: TaskRecord): MusterError {
  return new MusterError('CONFLICT', 'the task has no result', {
    details: `${id} is ${state}`,
    suggestion: isTerminal(state)
      ? `see: muster tasks show ${id}`
      : `wait for it: muster tasks wait ${id}`,
  });
}
