/** Resolves the task references that users type, such as ids, id prefixes and names. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { activeStates, type TaskState } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import { elementOf, isTaskId, type NumberedWork } from '../../../lib/ids.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Store, TaskFilter } from '../../../platform/store/ports.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import { newestNamed } from '../arrays/model/array.ts';
import { leadingWorker, programOf, workersReadMax } from '../programs/model.ts';
import type { Schedules } from '../schedules/controller.ts';
import type { Queue } from './queue.ts';

/** Minimum length of a task id prefix. */
const idPrefixLengthMin = 6;
/** Refers to the caller's most recent task. */
const last = '@last';
interface FindTaskDeps {
  readonly access: Authoriser;
  readonly queue: Queue;
  readonly store: Store;
  readonly arrays: Pick<JobArrays, 'all'>;
  readonly schedules: Pick<Schedules, 'find' | 'progressOf'>;
  readonly resolveJobNumber: (text: string) => NumberedWork | undefined;
}

/**
 * Resolves a task reference: a full id, a job array element (`g12.5` or `NAME.5`), `@last`, a name,
 * a schedule's last run (`s2`), a Slurm job number, or a unique id prefix.
 * The trailing `…` of a truncated id is ignored.
 *
 * A name resolves to the newest task that the operation applies to. The caller's tasks take
 * precedence, because other users can give their tasks any name.
 * @param caller If absent, names and `@last` are not resolved.
 * @param states The states that the operation applies to. Omit it for reads, which prefer active
 *   tasks.
 * @throws NOT_FOUND, or CONFLICT if an id prefix is ambiguous.
 */
export async function findTask(
  deps: FindTaskDeps,
  text: string,
  caller?: AuthenticatedCaller,
  states?: readonly TaskState[],
): Promise<TaskRecord> {
  const { queue, store } = deps;
  const preferred = states ?? activeStates;
  const id = text.toLowerCase().replace(/…$/, '');
  const exact = isTaskId(id) ? await queue.task(id) : await element(deps, id);
  if (exact !== undefined) return exact;
  const own = caller === undefined ? undefined : await ownTask(deps, text, caller, preferred);
  // An admin who cancels by name may mean an active task that another user or node submitted, so
  // that task takes precedence over the admin's own finished one. Deletes, reads and downloads
  // always prefer the caller's own task.
  const searchesAllUsers =
    states === activeStates && caller !== undefined && deps.access.may(caller, 'task.findAny');
  if (own && (text === last || preferred.includes(own.state) || !searchesAllUsers)) return own;
  const run = own
    ? undefined
    : ((await lastRun(deps, id)) ??
      (await numbered(deps, id)) ??
      (await namedElement(deps, text, caller)));
  if (run !== undefined) return run;
  if (!own && id.length >= idPrefixLengthMin && !isTaskId(id) && /^[0-9a-z]+$/.test(id)) {
    const [first, second] = await store.tasksByPrefix(id, 2);
    if (second !== undefined) throw ambiguousId(id);
    if (first !== undefined) return (await queue.task(first.id)) ?? first;
  }
  const named =
    caller === undefined ? undefined : await taskNamed(queue, { name: text }, preferred);
  const found = named && preferred.includes(named.state) ? named : (own ?? named);
  if (found !== undefined) return found;
  throw new MusterError('NOT_FOUND', 'there is no such task', {
    details: `no task has the name or id ${JSON.stringify(text.slice(0, 40))}`,
    suggestion: `list tasks with \`muster tasks list\`; an id prefix needs at least ${idPrefixLengthMin} characters, and a Compose service is named PROJECT-SERVICE`,
  });
}

/** The most recent task for a job array element. */
async function element({ queue, store }: FindTaskDeps, text: string) {
  const ref = elementOf(text);
  if (ref === null) return undefined;
  const after = ref.index - 1;
  const [found] = await store.elements(ref.array, { by: 'index', after, limit: 1 });
  if (found?.group?.index !== ref.index) return undefined;
  return (await queue.task(found.id)) ?? found;
}

/** Resolves `NAME.INDEX`, where NAME is one of the caller's job arrays. */
async function namedElement(deps: FindTaskDeps, text: string, caller?: AuthenticatedCaller) {
  const [, name, index] = /^(.+)\.(\d+)$/.exec(text) ?? [];
  if (name === undefined || caller === undefined) return undefined;
  const array = newestNamed(deps.arrays.all, name, caller.principal.actor);
  return array && (await element(deps, `${array.id}.${index}`));
}

async function numbered(deps: FindTaskDeps, text: string) {
  const { task: id } = deps.resolveJobNumber(text) ?? {};
  if (id === undefined) return undefined;
  return isTaskId(id) ? await deps.queue.task(id) : await element(deps, id);
}

async function lastRun({ queue, schedules }: FindTaskDeps, id: string) {
  const schedule = schedules.find(id);
  const { last: run = null } = schedule ? schedules.progressOf(schedule) : {};
  return run === null ? undefined : await queue.task(run.taskId);
}

async function ownTask(
  { queue, arrays }: FindTaskDeps,
  text: string,
  caller: AuthenticatedCaller,
  states: readonly TaskState[],
): Promise<TaskRecord | undefined> {
  const { actor: owner } = caller.principal;
  if (text !== last) return await taskNamed(queue, { name: text, owner }, states);
  // Service replicas do not count as the caller's most recent task.
  const page = { offset: 0, limit: taskLimits.pageSizeMax };
  const { items } = await queue.tasks({ owner, group: null }, page);
  const single = items.find(({ group }) => group === null);
  const jobArray = arrays.all.findLast((array) => array.owner === owner);
  if (jobArray === undefined || jobArray.createdAt < (single?.createdAt ?? 0))
    return single && (await standIn(queue, single, states));
  return (await queue.tasks({ group: jobArray.id }, { offset: 0, limit: 1 })).items[0] ?? single;
}

/** The newest matching task in one of the given states, or else the newest in any state. */
async function taskNamed(
  queue: Queue,
  filter: TaskFilter,
  states: readonly TaskState[],
): Promise<TaskRecord | undefined> {
  if ((filter.name?.length ?? 0) > taskLimits.taskNameLengthMax) return undefined;
  const newest = async (of: TaskFilter) =>
    (await queue.tasks(of, { offset: 0, limit: 1 })).items[0];
  const task = (await newest({ ...filter, states })) ?? (await newest(filter));
  return task && (await standIn(queue, task, states));
}

/** Replaces a function worker with the one that lists show for its program, preferably in these states. */
async function standIn(
  queue: Queue,
  task: TaskRecord,
  states: readonly TaskState[],
): Promise<TaskRecord> {
  const program = programOf(task);
  if (program === undefined) return task;
  const { name } = task.spec;
  const { items } = await queue.tasks(
    {
      owner: task.owner,
      ...(name !== undefined && { name }),
      ...(states.includes(task.state) && { states }),
    },
    { offset: 0, limit: workersReadMax, bytesMax: taskLimits.taskReadBytesMax },
  );
  return leadingWorker([task, ...items.filter((one) => programOf(one) === program)]);
}

function ambiguousId(prefix: string): MusterError {
  return new MusterError('CONFLICT', 'ambiguous task id prefix', {
    details: prefix,
    suggestion: `type more than ${prefix.length} characters of the id`,
  });
}
