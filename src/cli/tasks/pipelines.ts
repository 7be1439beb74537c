/** Parses `--input TASK:PATH`, and passes outputs along the `after` of a task file. */
import { existsSync } from 'node:fs';
import { posix } from 'node:path';
import { hasPlaceholder } from '../../core/tasks/arrays/model/placeholders.ts';
import { mayProduce } from '../../core/tasks/pipelines/model.ts';
import type { TaskInput, TaskSpec } from '../../domain/tasks/spec.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { isArrayId } from '../../lib/ids.ts';
import { isWindows } from '../../lib/operating-system.ts';
import type { Cli } from '../cli.ts';
import { insidePath, splitInput } from './inputs.ts';

/** The output patterns of the tasks in a task file, by name. */
export type Siblings = ReadonlyMap<string | undefined, readonly string[]>;

/**
 * Parses `TASK:PATH[:DESTINATION]`, or resolves with undefined if the flag names a local file. Rejects with
 * INVALID_ARGUMENT if it could mean either.
 */
export async function taskInputOf(
  cli: Cli,
  flag: string,
  siblings?: Siblings,
): Promise<TaskInput | undefined> {
  const [, task, written = '', destination] = /^([^:]+):([^:]*)(?::(.*))?$/s.exec(flag) ?? [];
  if (task === undefined || hasPlaceholder(task) || (isWindows && /^[a-z]:[\\/]/i.test(flag)))
    return undefined;
  if (/^\.|[/\\]/.test(task) && !siblings?.has(task)) return undefined;
  if (written.startsWith('//')) {
    throw new MusterError('INVALID_ARGUMENT', '--input does not download URLs', {
      suggestion:
        'download the data in the task with --network and --cache, or share it with muster shares create',
    });
  }
  if (cli.remoteCaller === null && existsSync(flag)) return undefined;
  const source = insidePath(written || '.');
  if (cli.remoteCaller === null && existsSync(splitInput(flag, existsSync).local)) {
    const sibling = siblings?.get(task);
    const stored = sibling ? undefined : await findOwn(cli, task);
    if (!mayProduce(sibling ?? stored?.outputs, source)) return undefined;
    if (stored && stored.id !== task) {
      throw new MusterError(
        'INVALID_ARGUMENT',
        `--input ${flag}: ${task} is both a local path and a task`,
        {
          suggestion: `use ./${flag} for the local path, or ${stored.id}:${source} for the task`,
        },
      );
    }
  }
  const path = destination?.endsWith('/') ? destination + posix.basename(source) : destination;
  return { task, ...(source !== '.' && { source }), ...(path && { path: insidePath(path) }) };
}

/** Adds all outputs of each dependency from which the task does not select files itself. */
export async function withPassedOutputs(
  cli: Cli,
  spec: TaskSpec,
  siblings: Siblings,
): Promise<TaskSpec> {
  const inputs = [...(spec.task_inputs ?? [])];
  for (const task of Object.keys(spec.after ?? {})) {
    if (inputs.some((input) => input.task === task)) continue;
    if (mayProduce(siblings.get(task) ?? (await findOwn(cli, task))?.outputs))
      inputs.push({ task });
  }
  return inputs.length === 0 ? spec : { ...spec, task_inputs: inputs };
}

async function findOwn(cli: Cli, id: string) {
  try {
    if (isArrayId(id)) {
      const [element] = (await cli.request('GET /tasks', { array: id, page_size: 1 })).items;
      const found = element && (await cli.request('GET /tasks/:id', { id: element.id }));
      return found?.is_owner ? { id, outputs: found.spec?.outputs } : undefined;
    }
    const found = await cli.request('GET /tasks/:id', { id });
    return found.is_owner
      ? { id: found.array ?? found.id, outputs: found.spec?.outputs }
      : undefined;
  } catch (error) {
    if (
      ['NOT_FOUND', 'INVALID_ARGUMENT', 'PERMISSION_DENIED', 'CONFLICT'].includes(
        toMusterError(error).code,
      )
    )
      return undefined;
    throw error;
  }
}
