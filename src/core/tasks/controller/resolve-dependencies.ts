/** Resolves the tasks and job arrays that new specs depend on, and checks the access to their outputs. */

import type { Actor, Authoriser } from '../../../cluster/access/controller.ts';
import { isPrivateWork } from '../../../domain/tasks/privacy.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { withDependencyIds, withImpliedDependencies } from '../../scheduler/dependencies.ts';
import { checkProducer } from '../pipelines/model.ts';
import type { TaskReader } from './task-reader.ts';

export interface DependencyDeps {
  readonly access: Authoriser;
  /** Whether a grant gives the caller access to the task. */
  readonly isGranted: (caller: Actor, task: TaskRecord) => boolean;
  readonly tasks: Pick<TaskReader, 'findWork'>;
}

/**
 * Resolves each dependency to a full id, except names of tasks in the same batch. Rejects with NOT_FOUND
 * if a dependency does not exist, or with PERMISSION_DENIED if the caller may not read its outputs.
 */
export async function resolveDependencies(
  deps: DependencyDeps,
  caller: AuthenticatedCaller,
  requested: readonly TaskSpec[],
): Promise<readonly TaskSpec[]> {
  const specs = requested.map(withImpliedDependencies);
  if (specs.every(({ after }) => after === undefined)) return specs;
  const inputs = Map.groupBy(
    specs.flatMap((spec) => spec.task_inputs ?? []),
    ({ task }) => task,
  );
  const batch = new Map(specs.map((spec) => [spec.name, spec]));
  const ids = new Map<string, string>();
  let readsPrivateWork = false;
  for (const text of new Set(specs.flatMap(({ after = {} }) => Object.keys(after)))) {
    // A single task or job array that reads from its own name means its predecessor.
    let spec = specs.length === 1 && inputs.has(text) ? undefined : batch.get(text);
    if (spec === undefined) {
      const found = await (inputs.has(text)
        ? findProducer(deps, caller, text)
        : deps.tasks.findWork(caller, text).catch(noSuchDependency(text)));
      ids.set(text, found.id);
      spec = found.spec;
      // Colleagues cannot read the tasks of a key.
      readsPrivateWork ||=
        inputs.has(text) &&
        !found.owner.startsWith('user:') &&
        caller.principal.actor.startsWith('user:');
    }
    for (const input of inputs.get(text) ?? []) checkProducer(spec, input);
    readsPrivateWork ||= inputs.has(text) && isPrivateWork(spec);
  }
  // One private producer makes every consumer in the batch private, including the indirect ones.
  return specs.map((spec) => ({
    ...withDependencyIds(spec, (text) => ids.get(text)),
    ...(readsPrivateWork && spec.task_inputs && { private: true }),
  }));
}

async function findProducer(
  { access, isGranted, tasks }: DependencyDeps,
  caller: AuthenticatedCaller,
  text: string,
) {
  const found = await tasks.findWork(caller, text).catch((error: unknown) => {
    if (toMusterError(error).code !== 'NOT_FOUND') throw error;
  });
  if (found === undefined || (found.spec.name === text && !access.owns(caller, found))) {
    throw new MusterError(
      'NOT_FOUND',
      `the input ${text} is neither a local file nor one of your tasks`,
      {
        suggestion:
          'use --input LOCAL[:PATH] or --input TASK:PATH; a task of another user needs its id',
      },
    );
  }
  access.requireRead(caller, found, () => 'state' in found && isGranted(caller, found));
  if ('items' in found && found.items !== null && found.indexes !== undefined)
    throw new MusterError('INVALID_ARGUMENT', `${text} has the results of only some items`, {
      details: '--reuse has skipped the items whose results were in the local directory',
      suggestion: 'fetch its results, and send the local files with --input or --sync',
    });
  return found;
}

/**
 * Returns an error handler for a dependency that was not found. `build:web` can be a task name, or
 * the task `build` with a mistyped condition. If no task has the full name, the error therefore
 * lists the valid conditions.
 */
function noSuchDependency(text: string): (error: unknown) => never {
  const [, name, condition] = /^(.+):([^:]*)$/s.exec(text) ?? [];
  return (error) => {
    if (condition === undefined || toMusterError(error).code !== 'NOT_FOUND') throw error;
    throw new MusterError('NOT_FOUND', `the dependency ${text.slice(0, 64)} does not exist`, {
      details: `if you meant ${name?.slice(0, 64)}: the condition must be ok, any or failed, not ${condition.slice(0, 40)}`,
      suggestion: `use --after ${name?.slice(0, 64)}:ok`,
      cause: error,
    });
  };
}
