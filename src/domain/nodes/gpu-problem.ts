/** Describes why tasks cannot use a GPU. Each text is the predicate of a sentence about the GPU. */

import { type GpuTest, gpuFailures } from '../runtimes/gpu-runtimes.ts';
import type { Gpu } from './inventory.ts';

type GpuCondition = Pick<
  Gpu,
  'state' | 'problem' | 'is_mig_enabled' | 'compute_mode' | 'is_kept_back'
> & { readonly self_tests?: readonly GpuTest[] };

export const keptBackText = 'is kept back by CUDA_VISIBLE_DEVICES or worker.nvidia_gpus';

/** Describes a setting of the driver that keeps tasks off a working GPU. */
export function gpuRestrictionOf(gpu: GpuCondition): string | undefined {
  if (gpu.is_mig_enabled) return 'is partitioned into MIG instances';
  return gpu.compute_mode === 'prohibited'
    ? 'has the compute mode "prohibited" (to allow tasks, run nvidia-smi -c 0)'
    : undefined;
}

/** Undefined if the GPU needs no attention. A GPU that is kept back needs it only when it breaks. */
export function gpuProblemOf(gpu: GpuCondition): string | undefined {
  const { state = 'ok', problem } = gpu;
  if (state !== 'ok')
    return `${state === 'lost' ? 'is lost' : 'has no driver'}${problem ? `: ${problem}` : ''}`;
  return gpu.is_kept_back ? undefined : (gpuRestrictionOf(gpu) ?? gpuFailures(gpu.self_tests)[0]);
}
