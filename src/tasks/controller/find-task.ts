import { hasRole } from '../../accounts/model/roles.ts';
import { MusterError } from '../../lib/errors.ts';
import { elementOf, isTaskId } from '../../lib/ids.ts';
import { limits } from '../../lib/limits.ts';
import { type KnownCaller, userOf } from '../../platform/http/api/caller.ts';
import type { Store, TaskFilter } from '../../platform/store/ports.ts';
import type { Groups } from '../arrays/controller/arrays.ts';
import type { TaskRecord } from '../model/records.ts';
import { activeStates, type TaskState } from '../model/states.ts';
import type { Schedules } from '../schedules/controller.ts';
import type { Queue } from './queue.ts';

/** Shortest text that may stand for a task id. */
const idPrefixLengthMin = 6;
/** The caller's own last task. */
const last = '@last';
interface TaskPlaces {
  readonly queue: Queue;
  readonly store: Store;
  readonly groups: Pick<Groups, 'all'>;
  readonly schedules: Pick<Schedules, 'find' | 'progressOf'>;
}

/**
 * The task that a text means: a whole id, `g12.5` of a group, `@last`, a name, the last run of a schedule
 * such as `s2`, or the beginning of one id. A name means the newest task of that name that the verb can do
 * something with; the caller's own go before those of others, who could give theirs any name. Narrow lists
 * end an id with `…`, which may stay. Rejects with NOT_FOUND, CONFLICT: more than one is meant.
 * @param caller absent: only ids are understood
 * @param wanted states in which the verb does something; absent: it reads, and prefers what has not ended
 */
export async function findTask(
  places: TaskPlaces,
  text: string,
  caller?: KnownCaller,
  wanted?: readonly TaskState[],
): Promise<TaskRecord> {
  const { queue, store } = places;
  const preferred = wanted ?? activeStates;
  const id = text.toLowerCase().replace(/…$/, '');
  const exact = isTaskId(id) ? await queue.task(id) : await element(places, id);
  if (exact !== undefined) return exact;
  const own = caller === undefined ? undefined : await ownTask(places, text, caller, preferred);
  // Who ends tasks of all may mean one that runs for another, or was submitted at another machine. Nothing is
  // deleted, read or fetched by such a guess.
  const isForAll = wanted === activeStates && hasRole(caller?.principal.role ?? null, 'operator');
  if (own && (text === last || preferred.includes(own.state) || !isForAll)) return own;
  const run = own ? undefined : await lastRun(places, id);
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
    details: `nothing has the name or id ${JSON.stringify(text.slice(0, 40))}`,
    suggestion: `list them with: muster tasks list (of an id, at least ${idPrefixLengthMin} characters)`,
  });
}

/** As it was tried last. */
async function element({ queue, store }: TaskPlaces, text: string) {
  const wanted = elementOf(text);
  if (wanted === null) return undefined;
  const after = wanted.index - 1;
  const [found] = await store.elements(wanted.group, { by: 'index', after, limit: 1 });
  if (found?.group?.index !== wanted.index) return undefined;
  return (await queue.task(found.id)) ?? found;
}

async function lastRun({ queue, schedules }: TaskPlaces, id: string) {
  const schedule = schedules.find(id);
  const { last: run = null } = schedule ? schedules.progressOf(schedule) : {};
  return run === null ? undefined : await queue.task(run.taskId);
}

async function ownTask(
  { queue, groups }: TaskPlaces,
  text: string,
  caller: KnownCaller,
  wanted: readonly TaskState[],
): Promise<TaskRecord | undefined> {
  const { actor: owner } = caller.principal;
  const user = userOf(caller);
  if (text !== last) {
    const own = await taskNamed(queue, { name: text, owner }, wanted);
    if (user === null || (own && wanted.includes(own.state))) return own;
    // A key of theirs handles what they submitted at the console, too.
    const account = await taskNamed(queue, { name: text, owner: `user:${user}` }, wanted);
    return own && !(account && wanted.includes(account.state)) ? own : account;
  }
  // Replicas of the caller's services are not what the caller has run last.
  const page = { offset: 0, limit: limits.pageSizeMax };
  const { items } = await queue.tasks({ owner, group: null }, page);
  const single = items.find(({ group }) => group === null);
  const many = groups.all.findLast((group) => group.owner === owner);
  if (many === undefined || many.createdAt < (single?.createdAt ?? 0)) return single;
  return (await queue.tasks({ group: many.id }, { offset: 0, limit: 1 })).items[0] ?? single;
}

/** One in these states, else any; the newest. */
async function taskNamed(
  queue: Queue,
  filter: TaskFilter,
  wanted: readonly TaskState[],
): Promise<TaskRecord | undefined> {
  if ((filter.name?.length ?? 0) > limits.taskNameLengthMax) return undefined;
  const newest = async (of: TaskFilter) =>
    (await queue.tasks(of, { offset: 0, limit: 1 })).items[0];
  return (await newest({ ...filter, states: wanted })) ?? (await newest(filter));
}

function ambiguousId(prefix: string): MusterError {
  return new MusterError('CONFLICT', 'more than one task has an id that begins like this', {
    details: prefix,
    suggestion: `type more than ${prefix.length} characters of it`,
  });
}
