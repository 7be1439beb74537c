/**
 * Measures the attempts on a node's GPUs, and decides which of them must stop so that reservations hold.
 *
 * An attempt *claims* its reservation or its use, whichever is more. While the claims on a GPU exceed the
 * memory that other programs leave, some reservation cannot be met.
 *
 * Invariant: only an attempt that uses more than it has reserved is stopped, and only for a reservation that
 * another attempt has not yet used up.
 */
import type { Gpu } from '../../../domain/nodes/inventory.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { Usage } from '../../../domain/tasks/outcome.ts';

/** A GPU's memory and its processes are sampled at different moments, so the best of this many counts. */
const poolSamples = 3;
/** A program takes several samples to exit after a failed allocation. */
const squeezeSamples = 8;

export type GpuTenant = Pick<Assignment, 'taskId' | 'spec' | 'gpus'>;

export interface GpuVerdict {
  readonly usage: Pick<Usage, 'gpu_memory_peak_bytes' | 'gpu_utilization'>;
  /** The guard has selected the attempt to be stopped. */
  readonly isStopped: boolean;
  /** Other processes have recently left it less than its reservation. */
  readonly wasSqueezed: boolean;
}

interface Tracked {
  readonly tenant: GpuTenant;
  readonly reservedBytes: number;
  peakBytes: number;
  loadSum: number;
  loadCount: number;
  squeezedAtSample: number;
  isStopped: boolean;
}

interface Holder {
  readonly tracked: Tracked;
  readonly usedBytes: number;
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
const excessOf = ({ tracked, usedBytes }: Holder): number => usedBytes - tracked.reservedBytes;

export class GpuGuard {
  /** By task id, oldest first. */
  readonly #tracked = new Map<string, Tracked>();
  /** The recent samples of the memory that no listed process holds, by UUID. */
  readonly #unlisted = new Map<string, readonly number[]>();
  #samples = 0;

  /** Whether a reservation or the peak of a job depends on frequent samples. */
  get needsSamples(): boolean {
    const hasCompany = this.#tracked.size > 1;
    return this.#tracked
      .values()
      .some((it) => it.tenant.spec.lifetime !== 'service' || (hasCompany && it.reservedBytes > 0));
  }

  /** Idempotent. */
  add(tenant: GpuTenant): void {
    if (this.#tracked.has(tenant.taskId)) return;
    this.#tracked.set(tenant.taskId, {
      tenant,
      reservedBytes: tenant.spec.resources?.gpu_memory_bytes ?? 0,
      peakBytes: 0,
      loadSum: 0,
      loadCount: 0,
      squeezedAtSample: -Infinity,
      isStopped: false,
    });
  }

  /** Stops tracking an attempt, and returns what its samples show. */
  remove(taskId: string): GpuVerdict {
    const {
      peakBytes,
      loadSum = 0,
      loadCount,
      squeezedAtSample = -Infinity,
      isStopped = false,
    } = this.#tracked.get(taskId) ?? {};
    this.#tracked.delete(taskId);
    return {
      usage: {
        ...(peakBytes ? { gpu_memory_peak_bytes: peakBytes } : {}),
        ...(loadCount ? { gpu_utilization: Math.round(loadSum / loadCount) } : {}),
      },
      isStopped,
      wasSqueezed: this.#samples - squeezedAtSample < squeezeSamples,
    };
  }

  /** Records a sample whose processes name their tasks. Returns the ids of the tasks to stop. */
  record(gpus: readonly Gpu[]): readonly string[] {
    this.#samples += 1;
    return gpus.flatMap((gpu) => this.#recordGpu(gpu)).map(({ tenant }) => tenant.taskId);
  }

  #recordGpu(gpu: Gpu): readonly Tracked[] {
    const { uuid = '', processes = [], utilization } = gpu;
    const { memory_used_bytes: usedBytes, memory_free_bytes: freeBytes } = gpu;
    const bytesOf = (some: typeof processes): number => sum(some.map((it) => it.memory_bytes ?? 0));
    const byTask = Map.groupBy(processes, (process) => process.task_id);
    const holders = [...this.#tracked.values()]
      .filter(({ tenant }) => tenant.gpus?.includes(uuid))
      .map((tracked) => ({ tracked, usedBytes: bytesOf(byTask.get(tracked.tenant.taskId) ?? []) }));
    for (const holder of holders) {
      holder.tracked.peakBytes = Math.max(holder.tracked.peakBytes, holder.usedBytes);
      holder.tracked.loadSum += utilization ?? 0;
      holder.tracked.loadCount += Number(utilization !== undefined);
    }
    if (usedBytes === undefined || freeBytes === undefined) return [];
    const listedBytes = bytesOf(processes);
    const unlisted = [...(this.#unlisted.get(uuid) ?? []), Math.max(0, usedBytes - listedBytes)];
    this.#unlisted.set(uuid, unlisted.slice(1 - poolSamples));
    const poolBytes = usedBytes + freeBytes - Math.min(...unlisted);
    for (const holder of holders) {
      const othersBytes = listedBytes - holder.usedBytes;
      if (othersBytes > 0 && poolBytes - othersBytes < holder.tracked.reservedBytes)
        holder.tracked.squeezedAtSample = this.#samples;
    }
    return selectOverruns(holders, poolBytes - listedBytes);
  }
}

/** Marks the attempts that must stop, so that the unused parts of the reservations fit into `freeBytes`. */
function selectOverruns(holders: readonly Holder[], freeBytes: number): readonly Tracked[] {
  const { stopping = [], running = [] } = Object.groupBy(holders, ({ tracked }) =>
    tracked.isStopped ? 'stopping' : 'running',
  );
  const owedBytes = sum(running.map((holder) => Math.max(0, -excessOf(holder))));
  let lackingBytes = owedBytes - Math.max(0, freeBytes) - sum(stopping.map((it) => it.usedBytes));
  const overruns = running.filter((holder) => excessOf(holder) > 0 && mayStop(holder.tracked));
  // A job without a size only runs again, so the youngest goes first. Any other fails for good.
  const costOf = ({ tracked: { reservedBytes, tenant } }: Holder): number =>
    reservedBytes > 0 || tenant.spec.restart === 'no' ? 1 : 0;
  const order = overruns
    .toReversed()
    .sort((a, b) => costOf(a) - costOf(b) || costOf(a) * (excessOf(b) - excessOf(a)));
  const selected: Tracked[] = [];
  for (const { tracked, usedBytes } of order) {
    if (lackingBytes <= 0) break;
    lackingBytes -= usedBytes;
    tracked.isStopped = true;
    selected.push(tracked);
  }
  return selected;
}

/** A service without a size, such as one of a Compose file, would restart and take the memory again. */
function mayStop({ tenant, reservedBytes }: Tracked): boolean {
  return reservedBytes > 0 || tenant.spec.lifetime !== 'service';
}
