/** Tests the variables that limit frameworks to their share of a GPU. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { imageShareVariables, shareVariables } from './gpu-variables.ts';
import type { TaskSpec } from './spec.ts';

const gib = 2 ** 30;
const variablesOf = (resources: NonNullable<TaskSpec['resources']>, env = {}) =>
  shareVariables({ command: ['true'], resources, env }, 24 * gib);

test('a share leaves room for the context, and never exceeds the GPU', () => {
  for (const [size, fraction] of [
    [8, '0.3105'],
    [0.5, '0.0104'],
    [25, '0.9772'],
    [1e-6, '0.0001'],
  ] as const) {
    const variables = variablesOf({ gpu_memory_bytes: size * gib });
    assert.equal(variables['XLA_PYTHON_CLIENT_MEM_FRACTION'], fraction);
    assert.equal(variables['PYTORCH_ALLOC_CONF'], `per_process_memory_fraction:${fraction}`);
    assert.ok(Number(variables['CUPY_GPU_MEMORY_LIMIT']) < Math.min(size, 24) * gib);
  }
});

test('a packed task only grows on demand, and other tasks get nothing', () => {
  assert.deepEqual(variablesOf({ gpu_memory_auto: true }), {
    XLA_PYTHON_CLIENT_PREALLOCATE: 'false',
    TF_FORCE_GPU_ALLOW_GROWTH: 'true',
    MUSTER_GPU_MEMORY_AUTO: '1',
  });
  assert.deepEqual([variablesOf({ gpus: 1 }), variablesOf({ gpu_memory_bytes: 0 })], [{}, {}]);
});

test('JAX never gets both names of its fraction', () => {
  const newer = { XLA_CLIENT_MEM_FRACTION: '0.95' };
  const resources = { gpu_memory_bytes: 8 * gib };
  const ofTask = { ...variablesOf(resources, newer), ...newer };
  assert.deepEqual(
    [ofTask, imageShareVariables(ofTask)].map((it) => 'XLA_PYTHON_CLIENT_MEM_FRACTION' in it),
    [false, false],
  );
  assert.deepEqual(imageShareVariables({ ...newer, ...variablesOf(resources) }), {
    XLA_PYTHON_CLIENT_MEM_FRACTION: '',
    XLA_CLIENT_MEM_FRACTION: '0.3105',
  });
});
