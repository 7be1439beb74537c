/** Tests parsing of `nvidia-smi` output. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import {
  type GpuQueryField,
  gpuQueryArguments,
  gpuQueryFields,
  invalidField,
  parseGpuLine,
  parseProcessLine,
} from './nvidia-smi.ts';

/**
 * Values from public captures of real machines, with masked UUIDs: an RTX 2080 SUPER under load
 * (driver 610.57.04) and its processes, and an H100 with MIG (driver 590.48.01).
 */
const uuid = 'GPU-00000000-0000-0000-0000-000000000000';
const busy =
  `0, ${uuid}, NVIDIA GeForce RTX 2080 SUPER, 00000000:0C:00.0, 610.57.04, 8192, 815, 6978, 8, 38, ` +
  '98.14, 250.00, 2070, 2145, 7500, 7.5, [N/A], Default';
const mig =
  `0, ${uuid}, NVIDIA H100 80GB HBM3, 00000000:00:09.0, 590.48.01, 81559, 11125, 69956, [N/A], 53, ` +
  '433.78, 700.00, 1980, 1980, 2619, 9.0, Enabled, Default';

test('parses every field of a busy GeForce', () => {
  assert.deepEqual(parseGpuLine(busy, gpuQueryFields), {
    id: 0,
    model: 'GeForce RTX 2080 SUPER',
    uuid,
    vendor: 'nvidia',
    state: 'ok',
    bus: '0000:0c:00.0',
    driver: '610.57.04',
    memory_total_bytes: 8192 * 2 ** 20,
    memory_used_bytes: 815 * 2 ** 20,
    memory_free_bytes: 6978 * 2 ** 20,
    utilization: 8,
    temperature: 38,
    power_watts: 98.14,
    power_limit_watts: 250,
    clock_mhz: 2070,
    clock_max_mhz: 2145,
    memory_clock_mhz: 7500,
    compute_capability: '7.5',
  });
});

test('omits unavailable values and detects MIG', () => {
  const gpu = parseGpuLine(mig, gpuQueryFields);
  assert.equal(gpu?.is_mig_enabled, true);
  assert.equal(gpu && 'utilization' in gpu, false);
});

/** Parses the line of the busy GPU with some fields replaced. */
function parseWith(overrides: Partial<Record<GpuQueryField, string>>) {
  const cells = busy.split(', ');
  const line = gpuQueryFields.map((field, index) => overrides[field] ?? cells[index]).join(', ');
  return parseGpuLine(line, gpuQueryFields);
}

test('parses the compute mode', () => {
  const modes = ['Default', 'Exclusive_Process', 'Exclusive_Thread', 'Prohibited', '[N/A]'];
  assert.deepEqual(
    modes.map((mode) => parseWith({ compute_mode: mode })?.compute_mode),
    [undefined, 'exclusive', 'exclusive', 'prohibited', undefined],
  );
});

test('a GPU that reports an error is lost, with the error as the reason', () => {
  for (const value of ['GPU requires reset', 'GPU is lost', 'Unknown Error', 'Interrupt issue']) {
    const gpu = parseWith({ 'memory.used': `[${value}]`, 'memory.free': `[${value}]` });
    assert.deepEqual([gpu?.state, gpu?.problem], ['lost', value]);
  }
  assert.equal(parseWith({ 'utilization.gpu': '[GPU requires reset]' })?.state, 'lost');
  assert.equal(parseWith({ 'memory.free': 'ERR!' })?.state, 'lost');
});

test('a broken sensor or an unavailable value does not mark the GPU as lost', () => {
  assert.equal(parseWith({ 'power.draw': '[Unknown Error]' })?.state, 'ok');
  for (const value of ['[N/A]', '[Not Supported]', '[Insufficient Permissions]']) {
    assert.equal(parseWith({ 'memory.used': value, 'memory.free': value })?.state, 'ok');
  }
});

test('detects a GPU with unified memory', () => {
  // Output reported for a DGX Spark.
  const spark =
    '0, GPU-2dee1e25-b3b5, NVIDIA GB10, 0000000F:01:00.0, 580.126.09, [N/A], [N/A], [N/A], 0, 36, 3.12, ' +
    '[N/A], 208, 3003, [N/A], 12.1, [N/A], Default';
  const gpu = parseGpuLine(spark, gpuQueryFields);
  assert.deepEqual([gpu?.state, gpu?.is_memory_unified, gpu?.bus], ['ok', true, '000f:01:00.0']);
  assert.equal(parseWith({})?.is_memory_unified, undefined);
});

test('an unsupported field is identified from the error and can be omitted', () => {
  const errorLine = 'Field "compute_cap" is not a valid field to query.';
  assert.equal(invalidField(errorLine), 'compute_cap');
  const fields = gpuQueryFields.filter((field) => field !== 'compute_cap');
  const line = busy.replace(' 7.5,', '');
  assert.equal(parseGpuLine(line, fields)?.driver, '610.57.04');
  assert.ok(!gpuQueryArguments(fields, 5000)[0]?.includes('compute_cap'));
});

test('errors about required or unknown fields are ignored', () => {
  assert.equal(invalidField('Field "uuid" is not a valid field to query.'), undefined);
  assert.equal(invalidField('Field "x" is not a valid field to query.'), undefined);
  assert.equal(invalidField('No devices were found'), undefined);
});

test('invalid lines and error messages are not parsed as GPUs', () => {
  const lines = [
    '',
    'No devices were found',
    "NVIDIA-SMI has failed because it couldn't communicate with the NVIDIA driver.",
    'Unable to determine the device handle for GPU0: 0000:02:00.0: Unknown Error',
    busy.replace('0, GPU', 'x, GPU'),
    busy.replace(uuid, 'GPU-; rm -rf /'),
    `${busy}, 1`,
    'x'.repeat(5000),
  ];
  assert.deepEqual(
    lines.map((line) => parseGpuLine(line, gpuQueryFields)),
    lines.map(() => undefined),
  );
});

test('parses processes with and without memory usage', () => {
  assert.deepEqual(parseProcessLine(`${uuid}, 28512, 370`), {
    gpuUuid: uuid,
    pid: 28_512,
    memoryBytes: 370 * 2 ** 20,
  });
  assert.equal(parseProcessLine(`${uuid}, 28512, [N/A]`)?.memoryBytes, undefined);
  assert.equal(parseProcessLine(`${uuid}, 28512, 370, x`), undefined);
  assert.equal(parseProcessLine(`${uuid}, -1, 370`), undefined);
});

test('the parsers never throw, and model names are bounded and single-line', async () => {
  const cell = fc.oneof(fc.string(), fc.constantFrom('[N/A]', '0', uuid, 'NVIDIA X', '1e999'));
  await fc.assert(
    fc.property(fc.array(cell, { maxLength: 20 }), (cells) => {
      const fields: readonly GpuQueryField[] = gpuQueryFields;
      const gpu = parseGpuLine(cells.join(', '), fields);
      parseProcessLine(cells.join(', '));
      assert.ok((gpu?.model.length ?? 0) <= 128 && !gpu?.model.includes('\n'));
    }),
  );
});
