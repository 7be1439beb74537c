import { nullable, Type, type Wire } from '../../lib/schema.ts';
import { named } from '../../platform/http/api/endpoint.ts';
import { Node } from '../nodes/api.ts';
import { Gpu } from './model/schemas.ts';

/**
 * The fleet as people watch it. Numbers are rounded to what a person reads, so that what hardly moves stays
 * the same and need not be sent again. `NodeGpu` has everything.
 */
/** Who uses a GPU, and for what. */
const GpuUser = Type.Object({
  task_id: nullable(Type.String({ description: 'null: a program that Muster did not start' })),
  name: Type.String({ description: 'of the task, else its command; of the program' }),
  owner: nullable(Type.String({ description: 'of the task' })),
});
export type GpuUserView = Wire<typeof GpuUser>;

const DeviceGpu = Type.Object({
  id: Gpu.properties.id,
  model: Type.String(),
  uuid: nullable(Type.String()),
  state: Type.Enum(['ok', 'lost', 'no_driver']),
  bottleneck: nullable(Type.String({ description: 'worst PCIe link: `3.0 x 4`' })),
  memory_total_bytes: nullable(Type.Integer()),
  memory_used_bytes: nullable(Type.Integer({ description: 'in steps of 16 MiB' })),
  utilization: nullable(Type.Integer({ description: 'percent' })),
  temperature: nullable(Type.Integer({ description: '°C' })),
  power_watts: nullable(Type.Integer()),
  tasks: Type.Integer({ minimum: 0, description: 'that have reserved it' }),
  used_by: Type.Array(GpuUser, { description: 'those tasks, then what else is on it' }),
});
export type DeviceGpuView = Wire<typeof DeviceGpu>;

/** A machine and its GPUs. */
export const Device = named(
  'Device',
  Type.Object({ ...Node.properties, gpus: Type.Array(DeviceGpu) }),
);
export type DeviceView = Wire<typeof Device>;

/** The same GPU as a row of its own, in `/stream/devices`. */
export interface LiveGpuView extends DeviceGpuView {
  readonly node_id: string;
}

/** Every one of its fields. */
export const gpuColumns = [
  'node_id',
  ...Object.keys(DeviceGpu.properties),
] as (keyof LiveGpuView)[]; // as the schema has them

/** What moves less is not sent. */
const memoryStepBytes = 16 << 20;

/** @param holders tasks that have reserved it */
export function gpuView(gpu: Gpu, holders: readonly GpuUserView[]): DeviceGpuView {
  const { id, model, uuid, state = 'ok', pcie } = gpu;
  return {
    id,
    model,
    uuid: uuid ?? null,
    state,
    bottleneck: pcie?.bottleneck ?? null,
    memory_total_bytes: gpu.memory_total_bytes ?? null,
    memory_used_bytes: inSteps(gpu.memory_used_bytes, memoryStepBytes),
    utilization: inSteps(gpu.utilization, 1),
    temperature: inSteps(gpu.temperature, 1),
    power_watts: inSteps(gpu.power_watts, 1),
    tasks: holders.length,
    used_by: [...holders, ...strangersOn(gpu)],
  };
}

/** Programs on a GPU that are none of Muster's, each name once. */
function strangersOn({ processes = [] }: Gpu): readonly GpuUserView[] {
  const names = processes.filter((each) => each.task_id === undefined).map(({ name }) => name);
  return [...new Set(names)].toSorted().map((name) => ({ task_id: null, name, owner: null }));
}

/** The GPUs of a machine as rows of their own. */
export function liveGpus({ id, gpus }: DeviceView): readonly LiveGpuView[] {
  return gpus.map((gpu) => ({ ...gpu, node_id: id }));
}

/** Rounded to steps of this size. */
export function inSteps(value: number | null | undefined, step: number): number | null {
  return value === null || value === undefined ? null : Math.round(value / step) * step;
}
