/** Tests the conversion of the service form, and the templates that fill it in. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { findViolation } from '../../src/lib/validate.ts';
import { changedSettings, unsetGatewayForm } from './gateway-form.ts';
import { emptyService, serviceSpecOf } from './service-form.ts';
import { serviceTemplates } from './service-templates.ts';

const form = { ...emptyService, name: 'app', image: 'app' };

test('variables, GPUs, volumes and mounts become fields of the spec', () => {
  const result = serviceSpecOf({
    ...form,
    variables: 'A=1\nB=two words',
    gpus: '1',
    gpuMemory: '8g',
    volumes: '/data\n\n cache:/cache:ro ',
    mounts: '/srv/my photos:/photos:rw',
  });
  assert.ok(result.ok);
  const { env, resources, volumes, mounts } = result.spec;
  assert.deepEqual(env, { A: '1', B: 'two words' });
  assert.deepEqual(resources, { gpus: 1, gpu_memory_bytes: 8 * 2 ** 30 });
  assert.deepEqual(volumes, [
    { name: 'app', target: '/data' },
    { name: 'cache', target: '/cache', read_only: true },
  ]);
  assert.deepEqual(mounts, [
    { source: '/srv/my photos', target: '/photos', writable: true, approval: {} },
  ]);
});

test('an invalid value is reported for its field', () => {
  const invalid = [
    ['mounts', '/a:/b:z'],
    ['volumes', '/srv/a:/b'],
    ['volumes', '/a\n/b'],
    ['publish', 'ssh'],
    ['gpus', 'all'],
  ] as const;
  for (const [field, text] of invalid) {
    const result = serviceSpecOf({ ...form, [field]: text });
    assert.equal(result.ok ? null : result.field, field, text);
  }
  const result = changedSettings({ ...unsetGatewayForm, idle: 'soon' });
  assert.equal(result.ok ? null : result.field, 'idle_ms');
});

test('only an explicit choice turns off the sign-in of an earlier deployment', () => {
  assert.deepEqual(changedSettings(unsetGatewayForm), { ok: true, value: {} });
  assert.deepEqual(changedSettings({ ...unsetGatewayForm, access: 'open' }), {
    ok: true,
    value: { auth: null },
  });
});

test('every template yields a valid spec', () => {
  for (const { title, form: values, gateway, extraSpec } of serviceTemplates) {
    const result = serviceSpecOf({ ...emptyService, ...values }, extraSpec);
    assert.ok(result.ok && !findViolation(TaskSpec, result.spec), title);
    assert.ok(changedSettings({ ...unsetGatewayForm, ...gateway }).ok, title);
  }
});
