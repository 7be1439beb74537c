/** Explains the failure of a task that has used a GPU, or has tried to. */
import type { AttemptReasonCode } from '../../../domain/tasks/outcome.ts';
import { isInterruptedByShortage } from '../../../domain/tasks/shortage.ts';
import { formatSize } from '../../../lib/size.ts';
import type { GpuTenant, GpuVerdict } from './gpu-guard.ts';

/** The messages of CUDA, ROCm, PyTorch, JAX, TensorFlow, CuPy, llama.cpp, Vulkan and Python's workers. */
const outOfMemory =
  /(CUDA|HIP|cudaMalloc|muster: GPU)( error| failed)?:? out of memory|_ERROR_OUT_OF_(DEVICE_)?MEMORY|cudaErrorMemoryAllocation|hipErrorOutOfMemory|ErrorOutOfDeviceMemory|CU(BLAS|DNN)_STATUS_ALLOC_FAILED|RESOURCE_EXHAUSTED: Out of memory|OOM when allocating tensor|cupy\.cuda\.memory\.OutOfMemoryError/;
const noGpu =
  /No (CUDA|HIP) GPUs are available|Found no NVIDIA driver|no (CUDA|ROCm)-capable device|CUDA_ERROR_NO_DEVICE|cudaErrorNoDevice|torch\.cuda\.is_available\(\) is False|couldn't communicate with the NVIDIA driver/;
const oldDriver =
  /driver version is insufficient|NVIDIA driver on your system is too old|cudaErrorInsufficientDriver|PTX was compiled with an unsupported toolchain/;

export interface GpuFailure {
  readonly reason: string;
  /** Present if the task may run again. */
  readonly code?: AttemptReasonCode;
}

export const lacksGpuMemory = (output: string): boolean => outOfMemory.test(output);

/**
 * Returns undefined if the failure has another cause.
 * @param output The ends of the task's stdout and stderr.
 */
export function gpuFailureOf(
  { spec, gpus = [] }: GpuTenant,
  { usage, isStopped, wasSqueezed }: GpuVerdict,
  output: string,
): GpuFailure | undefined {
  // Without a GPU, CUDA also reports a missing driver as an old one.
  if (gpus.length === 0)
    return noGpu.test(output) || oldDriver.test(output)
      ? { reason: 'hint: the task had no GPU; to reserve one, add --gpus 1' }
      : undefined;
  if (!isStopped && !lacksGpuMemory(output))
    return oldDriver.test(output)
      ? {
          reason:
            "hint: the node's NVIDIA driver is too old for this build of CUDA; update the driver, or use a build for an older CUDA",
        }
      : undefined;
  const { gpu_memory_bytes: reservedBytes, gpu_memory_auto: isPacked } = spec.resources ?? {};
  const { gpu_memory_peak_bytes: peakBytes = 0 } = usage;
  const peak = formatSize(peakBytes);
  const again = (reason: string): GpuFailure =>
    isInterruptedByShortage(spec) ? { reason, code: 'out_of_gpu_memory' } : { reason };
  if (isStopped && !reservedBytes)
    return again(`stopped: it used ${peak} of GPU memory, which another task had reserved`);
  if (isPacked) return again('out of GPU memory');
  if (!reservedBytes)
    return {
      reason:
        "hint: the GPU had too little memory; use a smaller batch or model, or select a larger GPU, as in --on 'vram>24g'",
    };
  const reserved = formatSize(reservedBytes);
  if (isStopped)
    return {
      reason: `stopped: it used ${peak} of GPU memory although it had reserved ${reserved}, and another task had reserved the rest; raise --gpu-memory`,
    };
  return wasSqueezed && peakBytes <= reservedBytes
    ? again(`out of GPU memory: another program had taken part of its ${reserved}`)
    : { reason: `hint: the task needs more GPU memory than its ${reserved}; raise --gpu-memory` };
}
