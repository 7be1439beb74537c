import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import {
  type GpuQueryField,
  gpuQueryArguments,
  gpuQueryFields,
  invalidField,
  parseGpuLine,
  parseProcessLine,
} from './nvidia-smi.ts';

/**
 * Values as real machines printed them in publicly collected captures: an RTX 2080 SUPER (driver 610.57.04)
 * under load, an H100 with MIG (590.48.01), and the processes of the first. UUIDs were masked there.
 */
const uuid = 'GPU-00000000-0000-0000-0000-000000000000';
const busy =
  `0, ${uuid}, NVIDIA GeForce RTX 2080 SUPER, 00000000:0C:00.0, 610.57.04, 8192, 815, 6978, 8, 38, ` +
  '98.14, 250.00, 2070, 2145, 7500, 7.5, [N/A], Default';
const mig =
  `0, ${uuid}, NVIDIA H100 80GB HBM3, 00000000:00:09.0, 590.48.01, 81559, 11125, 69956, [N/A], 53, ` +
  '433.78, 700.00, 1980, 1980, 2619, 9.0, Enabled, Default';

test('a line of a busy GeForce says everything that it measured', () => {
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

test('what a card does not measure is absent, and MIG is seen', () => {
  const gpu = parseGpuLine(mig, gpuQueryFields);
  assert.equal(gpu?.is_mig_enabled, true);
  assert.equal(gpu && 'utilization' in gpu, false);
});

/** The busy card, with other answers to some of the questions. */
function answering(answers: Partial<Record<GpuQueryField, string>>) {
  const cells = busy.split(', ');
  const line = gpuQueryFields.map((field, index) => answers[field] ?? cells[index]).join(', ');
  return parseGpuLine(line, gpuQueryFields);
}

test('whom a card lets compute is seen', () => {
  const modes = ['Default', 'Exclusive_Process', 'Exclusive_Thread', 'Prohibited', '[N/A]'];
  assert.deepEqual(
    modes.map((mode) => answering({ compute_mode: mode })?.compute_mode),
    [undefined, 'exclusive', 'exclusive', 'prohibited', undefined],
  );
});

test('a card that answers with an error is lost, and says why', () => {
  for (const answer of ['GPU requires reset', 'GPU is lost', 'Unknown Error', 'Interrupt issue']) {
    const gpu = answering({ 'memory.used': `[${answer}]`, 'memory.free': `[${answer}]` });
    assert.deepEqual([gpu?.state, gpu?.problem], ['lost', answer]);
  }
  assert.equal(answering({ 'utilization.gpu': '[GPU requires reset]' })?.state, 'lost');
  assert.equal(answering({ 'memory.free': 'ERR!' })?.state, 'lost');
});

test('a broken sensor does not make a card a broken one, nor does what it cannot tell', () => {
  assert.equal(answering({ 'power.draw': '[Unknown Error]' })?.state, 'ok');
  for (const answer of ['[N/A]', '[Not Supported]', '[Insufficient Permissions]']) {
    assert.equal(answering({ 'memory.used': answer, 'memory.free': answer })?.state, 'ok');
  }
});

test('a GPU that has no memory of its own says so', () => {
  // As a DGX Spark was reported to answer.
  const spark =
    '0, GPU-2dee1e25-b3b5, NVIDIA GB10, 0000000F:01:00.0, 580.126.09, [N/A], [N/A], [N/A], 0, 36, 3.12, ' +
    '[N/A], 208, 3003, [N/A], 12.1, [N/A], Default';
  const gpu = parseGpuLine(spark, gpuQueryFields);
  assert.deepEqual([gpu?.state, gpu?.is_memory_unified, gpu?.bus], ['ok', true, '000f:01:00.0']);
  assert.equal(answering({})?.is_memory_unified, undefined);
});

test('a field that the driver does not know is named by its complaint, and can be left out', () => {
  const complaint = 'Field "compute_cap" is not a valid field to query.';
  assert.equal(invalidField(complaint), 'compute_cap');
  const fields = gpuQueryFields.filter((field) => field !== 'compute_cap');
  const line = busy.replace(' 7.5,', '');
  assert.equal(parseGpuLine(line, fields)?.driver, '610.57.04');
  assert.ok(!gpuQueryArguments(fields, 5000)[0]?.includes('compute_cap'));
});

test('a complaint about a field that nothing works without, or about another, changes nothing', () => {
  assert.equal(invalidField('Field "uuid" is not a valid field to query.'), undefined);
  assert.equal(invalidField('Field "x" is not a valid field to query.'), undefined);
  assert.equal(invalidField('No devices were found'), undefined);
});

test('what is no line of values is none', () => {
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

test('processes are read with and without their memory', () => {
  assert.deepEqual(parseProcessLine(`${uuid}, 28512, 370`), {
    gpuUuid: uuid,
    pid: 28_512,
    memoryBytes: 370 * 2 ** 20,
  });
  assert.equal(parseProcessLine(`${uuid}, 28512, [N/A]`)?.memoryBytes, undefined);
  assert.equal(parseProcessLine(`${uuid}, 28512, 370, x`), undefined);
  assert.equal(parseProcessLine(`${uuid}, -1, 370`), undefined);
});

test('no line makes the readers throw, and no model is long or has a line end', () => {
  const cell = fc.oneof(fc.string(), fc.constantFrom('[N/A]', '0', uuid, 'NVIDIA X', '1e999'));
  fc.assert(
    fc.property(fc.array(cell, { maxLength: 20 }), (cells) => {
      const fields: readonly GpuQueryField[] = gpuQueryFields;
      const gpu = parseGpuLine(cells.join(', '), fields);
      parseProcessLine(cells.join(', '));
      assert.ok((gpu?.model.length ?? 0) <= 128 && !gpu?.model.includes('\n'));
    }),
  );
});
