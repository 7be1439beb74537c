/** Tests the explanations of failures that concern a GPU, with the messages of the frameworks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gpuFailureOf } from './gpu-failure.ts';

const reasonOf = (gpus: readonly string[], output: string) =>
  gpuFailureOf(
    { taskId: 'a', spec: { command: ['true'] }, gpus },
    { usage: {}, isStopped: false, wasSqueezed: false },
    output,
  )?.reason ?? '';

test('a lack of GPU memory is recognised', () => {
  for (const message of [
    'torch.OutOfMemoryError: CUDA out of memory. Tried to allocate 3.00 GiB.',
    'RuntimeError: CUDA error: out of memory',
    'RuntimeError: CUDA error: CUBLAS_STATUS_ALLOC_FAILED when calling `cublasCreate(handle)`',
    'torch.OutOfMemoryError: HIP out of memory.',
    'RESOURCE_EXHAUSTED: Out of memory while trying to allocate 4294967296 bytes.',
    'OOM when allocating tensor with shape[8192,8192] and type float',
    'cupy.cuda.memory.OutOfMemoryError: Out of memory allocating 8,589,934,592 bytes',
    'allocating 4095.05 MiB on device 0: cudaMalloc failed: out of memory',
  ])
    assert.match(reasonOf(['GPU-0'], message), /too little memory/, message);
  for (const message of [
    'MemoryError',
    'java.lang.OutOfMemoryError: Java heap space',
    'fatal: Out of memory',
  ])
    assert.equal(reasonOf(['GPU-0'], message), '');
});

test('a missing GPU and an old driver get different hints', () => {
  const insufficient = 'CUDA driver version is insufficient for CUDA runtime version';
  for (const message of [
    'RuntimeError: No CUDA GPUs are available',
    'RuntimeError: Found no NVIDIA driver on your system.',
    'cudaErrorNoDevice: no CUDA-capable device is detected',
    insufficient,
  ])
    assert.match(reasonOf([], message), /add --gpus 1/, message);
  for (const message of [
    'The NVIDIA driver on your system is too old (found version 11040).',
    insufficient,
  ])
    assert.match(reasonOf(['GPU-0'], message), /driver is too old/, message);
});
