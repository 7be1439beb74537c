/** Handler for `muster stats`, which lists the CPU, memory and GPU that each workload uses. */
import { findWorkload, servicesOf } from '../../client/workloads.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { AttemptLoad } from '../../domain/nodes/inventory.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { formatSize } from '../../lib/size.ts';
import { resolveArrayId } from '../arrays/find-array.ts';
import type { Cli } from '../cli.ts';
import { qualifiedNames } from '../compose/current-project.ts';
import { viewOf } from '../render/column.ts';

/** The sums over the running tasks of a workload. They are null until a node has measured one. */
interface WorkloadUsage {
  readonly name: string;
  /** The name of a service, or the id of a task or job array. */
  readonly id: string;
  readonly kind: 'service' | 'job_array' | 'task';
  /** 100 is one core. */
  readonly cpu_percent: number | null;
  readonly memory_bytes: number | null;
  /** 100 is one GPU. */
  readonly gpu_percent: number | null;
  readonly gpu_memory_bytes: number | null;
  readonly tasks: number;
  readonly nodes: readonly string[];
}

const usageView = viewOf<WorkloadUsage>('id', {
  name: { mayShrink: true },
  id: [],
  kind: { as: (kind) => kind.replace('_', ' ') },
  cpu_percent: { title: 'cpu', as: (value) => `${value.toFixed(1)} %`, align: 'right' },
  memory_bytes: { title: 'memory', as: formatSize, align: 'right' },
  tasks: { align: 'right' },
  nodes: { mayShrink: true },
  gpu_percent: { title: 'gpu', as: (value) => `${Math.round(value)} %`, align: 'right' },
  gpu_memory_bytes: { title: 'gpu memory', as: formatSize, align: 'right' },
});

export async function showStats(cli: Cli, names: readonly string[]): Promise<void> {
  const running = await (await cli.client()).all('GET /tasks', { state: 'running' });
  const isFiltered = names.length > 0 || cli.isCompose;
  const tasks = isFiltered ? await selectNamed(cli, names, running) : running;
  const loads = new Map<string, AttemptLoad>();
  for (const id of new Set(tasks.flatMap((task) => task.node_id ?? []))) {
    const node = await cli.request('GET /nodes/:id', { id });
    if (node.state === 'offline') continue;
    for (const load of node.loads) loads.set(`${id}/${load.task_id}/${load.attempt}`, load);
  }
  const rows = new Map<string, WorkloadUsage>();
  for (const task of tasks) {
    const workload = workloadOf(task);
    const key = `${workload.kind}/${workload.id}`;
    const row = rows.get(key);
    const load = loads.get(`${task.node_id}/${task.id}/${task.attempt}`);
    rows.set(key, {
      ...workload,
      cpu_percent: add(row?.cpu_percent ?? null, load?.cpu_percent),
      memory_bytes: add(row?.memory_bytes ?? null, load?.memory_bytes),
      gpu_percent: add(row?.gpu_percent ?? null, load?.gpu_percent),
      gpu_memory_bytes: add(row?.gpu_memory_bytes ?? null, load?.gpu_memory_bytes),
      tasks: (row?.tasks ?? 0) + 1,
      nodes: [...new Set([row?.nodes ?? [], task.node ?? []].flat())],
    });
  }
  const sorted = [...rows.values()].toSorted((a, b) => compareNames(a.name, b.name));
  const hasGpus = cli.format !== 'table' || sorted.some((row) => row.gpu_percent !== null);
  const columns = usageView.columns.filter(({ key }) => hasGpus || !key.startsWith('gpu'));
  await cli.showList(
    { ...usageView, columns },
    sorted,
    'no running tasks or replicas; see: muster ps',
  );
}

function add(sum: number | null, value: number | undefined): number | null {
  return value === undefined ? sum : (sum ?? 0) + value;
}

function workloadOf(task: TaskView): Pick<WorkloadUsage, 'name' | 'id' | 'kind'> {
  const { id, name, array } = task;
  if (task.is_replica && name !== null) return { name, id: name, kind: 'service' };
  if (array !== null) return { name: array, id: array, kind: 'job_array' };
  return { name: name ?? id, id, kind: 'task' };
}

/** Keeps the tasks of the named workloads. Rejects with NOT_FOUND for an unknown name. */
async function selectNamed(cli: Cli, names: readonly string[], tasks: readonly TaskView[]) {
  const client = await cli.client();
  const ids = new Set<string>();
  for (const text of await qualifiedNames(cli, names)) {
    const workload = await findWorkload(client, text);
    for (const { name } of servicesOf(workload)) ids.add(name);
    if (workload.kind !== 'task') continue;
    const array = await resolveArrayId(client, workload.name);
    ids.add(array ?? (await client.request('GET /tasks/:id', { id: workload.name })).id);
  }
  return tasks.filter((task) => ids.has(task.id) || ids.has(workloadOf(task).id));
}
