/** Guards the commands that change or enter a task. Any number of tasks, of any users, can have one name. */
import type { MusterClient } from '../../client/muster-client.ts';
import { ifVisible } from '../../client/workloads.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { ScheduleView } from '../../core/tasks/schedules/api.ts';
import { activeStates } from '../../domain/tasks/states.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { isArrayId, isTaskId } from '../../lib/ids.ts';
import { oneForEachProgram } from './program-rows.ts';

const idOf = ({ array, id }: TaskView) => array ?? id;
const isId = (text: string) => isTaskId(text) || isArrayId(text);

/** Rejects with CONFLICT if the verb could change another task than the caller means. */
export async function assertUnambiguous(
  client: MusterClient,
  verb: 'stop' | 'start' | 'restart' | 'rm',
  name: string,
): Promise<void> {
  if (isId(name)) return;
  const [task] = await ifVisible(client.request('GET /tasks/:id', { id: name }));
  // The controller explains why the caller may not change a task of which it sees only a summary.
  if (task?.name !== name || task.is_summary) return;
  const { actor } = await client.request('GET /session');
  // A repeated `rm` would otherwise continue with the tasks of other users.
  if (task.owner !== actor && verb !== 'stop') {
    throw new MusterError('CONFLICT', `the task ${name} belongs to ${task.owner}`, {
      suggestion: `if you mean that task, run: muster ${verb} ${idOf(task)}`,
    });
  }
  const active = await client.all('GET /tasks', { name, state: activeStates.join(',') });
  const own = active.filter(({ owner }) => owner === actor);
  // If an admin's task has just ended, the controller would cancel that of another user.
  const rivals = verb === 'stop' && own.length === 0 ? active : own;
  const matches = new Map(
    oneForEachProgram([task, ...rivals.filter((it) => !it.is_replica)]).map((it) => [idOf(it), it]),
  );
  if (matches.size === 1) return;
  throw new MusterError('CONFLICT', `the name ${name} is ambiguous`, {
    details: `it matches ${Array.from(matches, ([id, it]) => `${id} (${it.state}, ${it.owner})`).join(' and ')}`,
    suggestion: `use one or more ids; to list them, run: muster ps --name ${shellWords([name])}`,
  });
}

/** The caller's schedules that have one of these names. */
export async function schedulesNamed(
  client: MusterClient,
  names: readonly string[],
): Promise<readonly ScheduleView[]> {
  if (names.every(isId)) return [];
  const all = (await ifVisible(client.all('GET /schedules'))).flat();
  const { actor } = await client.request('GET /session');
  return all.filter(({ name, owner }) => owner === actor && name !== null && names.includes(name));
}

/** The owner of the task to which `name` has led, unless that is the caller, or `name` is the task's id. */
export async function unexpectedOwner(
  client: MusterClient,
  name: string,
  id: string,
): Promise<string | undefined> {
  if (name === id) return undefined;
  const { owner } = await client.request('GET /tasks/:id', { id });
  return owner === (await client.request('GET /session')).actor ? undefined : owner;
}
