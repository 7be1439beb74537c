/** Limits frameworks to their share of a GPU, through their documented environment variables. */

import type { TaskSpec } from './spec.ts';

type Variables = Readonly<Record<string, string>>;

/** JAX and TensorFlow otherwise take most of the GPU with their first operation. */
const growOnDemand: Variables = {
  XLA_PYTHON_CLIENT_PREALLOCATE: 'false',
  TF_FORCE_GPU_ALLOW_GROWTH: 'true',
};

/** CUDA's context and its loaded kernels are outside a framework's allocator, and grow with the GPU. */
const contextBytesOf = (gpuBytes: number): number => 2 ** 29 + gpuBytes / 512;

/**
 * Returns the defaults for a task's environment.
 * @param gpuBytes The memory of the task's largest GPU, because one fraction applies to all. 0 if unknown.
 */
export function shareVariables(
  { resources = {}, env = {} }: TaskSpec,
  gpuBytes: number,
): Variables {
  const { gpu_memory_bytes: reservedBytes = 0, gpu_memory_auto: isPacked } = resources;
  if (isPacked) return { ...growOnDemand, MUSTER_GPU_MEMORY_AUTO: '1' };
  if (reservedBytes === 0 || gpuBytes === 0) return {};
  const totalBytes = Math.min(reservedBytes, gpuBytes);
  const bytes = Math.floor(Math.max(totalBytes / 2, totalBytes - contextBytesOf(gpuBytes)));
  const fraction = (Math.max(1, Math.floor((1e4 * bytes) / gpuBytes)) / 1e4).toFixed(4);
  return {
    ...growOnDemand,
    MUSTER_GPU_MEMORY_BYTES: String(bytes),
    MUSTER_GPU_MEMORY_FRACTION: fraction,
    // JAX rejects this variable beside its newer name. Scripts usually set this one.
    ...(env['XLA_CLIENT_MEM_FRACTION'] === undefined && {
      XLA_PYTHON_CLIENT_MEM_FRACTION: fraction,
    }),
    // Before 2.10, PyTorch ignores this variable, whereas the option is an error in PYTORCH_CUDA_ALLOC_CONF.
    PYTORCH_ALLOC_CONF: `per_process_memory_fraction:${fraction}`,
    CUPY_GPU_MEMORY_LIMIT: String(bytes),
  };
}

/** Moves the share to JAX's newer variable if an image sets that one, as AlphaFold's does. */
export function imageShareVariables(env: Variables): Variables {
  const { MUSTER_GPU_MEMORY_FRACTION: fraction, XLA_PYTHON_CLIENT_MEM_FRACTION: older } = env;
  return older && older === fraction && env['XLA_CLIENT_MEM_FRACTION']
    ? { XLA_PYTHON_CLIENT_MEM_FRACTION: '', XLA_CLIENT_MEM_FRACTION: fraction }
    : {};
}
