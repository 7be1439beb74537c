/** Resolves a name to the task, job array, service or project that has it. */
import { setTimeout as delay } from 'node:timers/promises';
import type { ProjectView } from '../apps/compose/api.ts';
import type { ServiceView } from '../apps/services/api.ts';
import { isPendingState } from '../apps/services/model/pending-state.ts';
import { leadingWorker } from '../core/tasks/programs/model.ts';
import { isTerminal } from '../domain/tasks/states.ts';
import { MusterError } from '../lib/errors.ts';
import { isArrayId, isTaskId } from '../lib/ids.ts';
import type { MusterClient } from './muster-client.ts';

/** The `name` of a task is any reference that the task commands accept, including that of a job array. */
export type Workload =
  | { readonly kind: 'task'; readonly name: string }
  | { readonly kind: 'service'; readonly name: string; readonly service: ServiceView }
  | { readonly kind: 'project'; readonly name: string; readonly project: ProjectView };

/** Whether tasks that have ended compete for a name. */
type Scope = 'all' | 'active';

const pollMs = 300;
/** The most that a crash loop's replicas can push a task of the same name down the list. */
const namesakesMax = 100;

/**
 * Resolves `NAME`, or `task/NAME`, `array/NAME`, `service/NAME` or `project/NAME`. A name that matches no
 * service, project or `container_name` is taken as a task without checking that it exists.
 *
 * @throws CONFLICT if the name is ambiguous
 */
export async function findWorkload(
  client: MusterClient,
  text: string,
  scope: Scope = 'all',
): Promise<Workload> {
  const [, kind, name = text] = /^(task|array|service|project)\/(.+)$/s.exec(text) ?? [];
  const asTask = { kind: 'task', name } as const;
  const asService = async (): Promise<Workload> => ({
    kind: 'service',
    name,
    service: await client.request('GET /services/:id', { id: name }),
  });
  const asProject = async (): Promise<Workload> => ({
    kind: 'project',
    name,
    project: await client.request('GET /projects/:id', { id: name }),
  });
  if (kind === 'service') return await asService();
  if (kind === 'project') return await asProject();
  if (kind !== undefined) return { ...asTask, name: (await ownTask(client, name, 'all')) ?? name };
  if (isTaskId(name) || !/^[\w.-]{1,63}$/.test(name)) return asTask;
  const named = name.includes('.')
    ? []
    : (await Promise.all([asService(), asProject()].map(ifVisible))).flat();
  const container = named.find(isSingleContainer);
  // A `container_name` always competes, or any user could capture it by naming a service.
  const known = named.flatMap(servicesOf).map((one) => one.name);
  const others = (await containersNamed(client, name)).filter((one) => !known.includes(one));
  const found = [
    ...(container ? [container] : named),
    ...(await Promise.all(others.map((one) => asContainer(client, one)))),
  ];
  const [first] = found;
  if (first === undefined) return { ...asTask, name: (await numberedArray(client, name)) ?? name };
  const task = await ownTask(client, name, scope);
  // Work that the caller cannot read does not compete, or anyone could make a name unusable.
  const matches = [
    ...found.filter((one) => !servicesOf(one).some((service) => service.is_summary)),
    ...(task === undefined ? [] : [{ ...asTask, name: task }]),
  ];
  if (matches.length <= 1) return matches[0] ?? first;
  const names = matches.map(
    (one) =>
      `${isArrayId(one.name) && one.kind === 'task' ? 'array' : one.kind}/${one.kind === 'task' ? name : one.name}`,
  );
  throw new MusterError('CONFLICT', `the name ${name} is ambiguous`, {
    details: `it matches ${names.join(' and ')}`,
    suggestion: `write the kind in front of the name, as in ${names[0]}`,
  });
}

/** Whether a project has only a service of the same name, as after `muster docker run`. */
export function isSingleContainer(workload: Workload): boolean {
  const [service, other] = servicesOf(workload);
  return workload.kind === 'project' && service?.name === workload.name && other === undefined;
}

/** The names of the services that have this name or `container_name`. */
export async function containersNamed(client: MusterClient, name: string): Promise<string[]> {
  if (isArrayId(name.split('.')[0] ?? '')) return [];
  const services = (await ifVisible(client.all('GET /services'))).flat();
  return services.flatMap((one) =>
    [one.name, one.container_name].includes(name) && !one.is_summary ? one.name : [],
  );
}

/** The service, or its project if that has nothing else. */
export async function asContainer(client: MusterClient, service: string): Promise<Workload> {
  const projects = await ifVisible(findWorkload(client, `project/${service}`));
  return projects.find(isSingleContainer) ?? (await findWorkload(client, `service/${service}`));
}

/** The id of the job array with a Slurm job number, unless a task of the caller has that name. */
export async function numberedArray(
  client: MusterClient,
  name: string,
): Promise<string | undefined> {
  if (!/^\d+$/.test(name) || (await ownTask(client, name, 'all'))) return undefined;
  return (await ifVisible(client.request('GET /arrays/:id', { id: name })))[0]?.id;
}

/** A key's scopes may exclude a whole kind of resource. */
export async function ifVisible<Found>(request: Promise<Found>): Promise<Found[]> {
  try {
    return [await request];
  } catch (error) {
    const code = error instanceof MusterError ? error.code : undefined;
    if (code === 'NOT_FOUND' || code === 'PERMISSION_DENIED') return [];
    throw error;
  }
}

/** The id of the caller's newest task or job array with this name. Replicas do not count. */
async function ownTask(client: MusterClient, name: string, scope: Scope) {
  const list = async () => {
    const { actor: owner } = await client.request('GET /session');
    return (await client.first('GET /tasks', { name, owner }, namesakesMax)).items;
  };
  if (
    isArrayId(name) &&
    (await ifVisible(client.request('GET /arrays/:id', { id: name }))).length > 0
  )
    return name;
  const tasks = (await ifVisible(list())).flat().filter((task) => !task.is_replica);
  const found =
    tasks.find(({ state }) => !isTerminal(state)) ?? (scope === 'all' ? tasks[0] : undefined);
  if (found?.program === undefined) return found?.array ?? found?.id;
  return leadingWorker(tasks.filter(({ program }) => program?.id === found.program?.id)).id;
}

export function servicesOf(workload: Workload): readonly ServiceView[] {
  if (workload.kind === 'task') return [];
  if (workload.kind === 'service') return [workload.service];
  return workload.project.services.map(({ service }) => service);
}

/** The service of a workload that is not a task. Throws CONFLICT if a project has several. */
export function onlyServiceOf(workload: Workload): ServiceView {
  const services = servicesOf(workload);
  const [only] = services;
  if (only !== undefined && services.length === 1) return only;
  throw new MusterError(
    'CONFLICT',
    `the project ${workload.name} has ${services.length} services`,
    {
      suggestion: `name one of them: ${services.map(({ name }) => name).join(', ')}`,
    },
  );
}

/**
 * Returns the ids of the tasks to which a connection to the workload can go. For a service, those are its
 * ready replicas, or else the running ones. A sleeping service is woken first.
 *
 * @throws NOT_FOUND, or CONFLICT if the workload stands for several tasks that differ, or for none
 */
export async function connectableTasks(
  client: MusterClient,
  workload: Workload,
): Promise<readonly [string, ...string[]]> {
  if (workload.kind === 'task') return [await singleTask(client, workload.name)];
  const { name: id } = onlyServiceOf(workload);
  let service = await client.request('GET /services/:id', { id });
  const wasAsleep = service.state === 'sleeping';
  if (wasAsleep) service = await client.request('POST /services/:id/start', { id });
  for (;;) {
    const { tasks, state, reason } = service;
    // A summary has no replicas. The controller explains why the caller may not connect.
    if (service.is_summary) return [id];
    const running = tasks?.filter((task) => task.state === 'running') ?? [];
    const ready = running.filter((task) => task.is_ready);
    const isStarting = isPendingState(state);
    const [first, ...others] = ready.length > 0 || (wasAsleep && isStarting) ? ready : running;
    if (first !== undefined) return [first.id, ...others.map((task) => task.id)];
    const isQueued =
      tasks?.some((task) => task.state === 'queued') ||
      service.reason_code === 'dependency_blocked';
    if (tasks !== undefined && (!isStarting || (isQueued && !wasAsleep))) {
      throw new MusterError('CONFLICT', `no replica of ${id} is running: the service is ${state}`, {
        details: reason ?? undefined,
        suggestion: `for a shell with its image and mounts, run: muster exec --debug ${id}`,
      });
    }
    await delay(pollMs);
    service = await client.request('GET /services/:id', { id });
  }
}

async function singleTask(client: MusterClient, reference: string): Promise<string> {
  let array = reference;
  if (!isArrayId(reference)) {
    const task = await client.request('GET /tasks/:id', { id: reference });
    if (task.array === null || task.name !== reference) return task.id;
    array = task.array;
  }
  const { items, total } = await client.first('GET /tasks', { array, state: 'running' }, 10);
  if (items[0] !== undefined && total === 1) return items[0].id;
  throw new MusterError('CONFLICT', `the job array ${reference} has ${total} running tasks`, {
    suggestion: `name one task: ${items.map(({ index }) => `${array}.${index}`).join(', ') || `${array}.INDEX`}`,
  });
}

/** Resolves a name to one task in which a command can run. Throws like `connectableTasks`. */
export async function findConnectableTask(client: MusterClient, name: string): Promise<string> {
  return (await connectableTasks(client, await findWorkload(client, name, 'active')))[0];
}
