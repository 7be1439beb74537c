/** Converts the option `--gpu-memory`, which is a size or `auto`, to fields of a spec's resources. */

export type GpuMemory = number | 'auto';

export function gpuMemoryFields(value: GpuMemory | undefined): {
  gpu_memory_bytes?: number;
  gpu_memory_auto?: true;
} {
  if (value === undefined) return {};
  return value === 'auto' ? { gpu_memory_auto: true } : { gpu_memory_bytes: value };
}
