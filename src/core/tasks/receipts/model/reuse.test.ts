/** Tests of the rules for reusing results. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { specOf } from '../../arrays/model/template.ts';
import { checkSpec } from '../../model/check-spec.ts';
import { reuseIdentity } from './reuse.ts';

const base: TaskSpec = { command: ['train', '{}'], reuse: true };
const identity = (change: Partial<TaskSpec>) => reuseIdentity('ann', { ...base, ...change });

test('a task with an input that cannot be compared is rejected', () => {
  const changes: readonly Partial<TaskSpec>[] = [
    { network: true },
    { host_network: true },
    { mounts: [{ source: '/data', target: '/data' }] },
    { volumes: [{ name: 'data', target: '/data' }] },
    { secrets: { KEY: 'KEY' } },
    { stdin: 'stream' },
    { image: 'python:3' },
    { lifetime: 'service' },
  ];
  for (const change of changes)
    assert.match(checkSpec({ ...base, ...change })?.message ?? '', /reuse/, JSON.stringify(change));
  assert.equal(
    checkSpec({ ...base, network: false, image: `python@sha256:${'a'.repeat(64)}` }),
    undefined,
  );
});

test('only fields that can change the result are compared', () => {
  assert.equal(identity({ name: 'other', priority: 'high', timeout_ms: 1 }), identity({}));
  const changes: readonly Partial<TaskSpec>[] = [
    {},
    { env: { A: '1' } },
    { inputs: [{ path: 'in', sha256: 'a'.repeat(64), size_bytes: 1 }] },
    { inputs: [{ path: 'in', sha256: 'b'.repeat(64), size_bytes: 1 }] },
    { outputs: ['out'] },
    { resources: { gpus: 1 } },
    { verify: 2 },
    { allow_untrusted: true },
  ];
  assert.equal(new Set(changes.map(identity)).size, changes.length);
  assert.notEqual(reuseIdentity('bob', base), identity({}));
});

test('the index of an element is compared only if the element can depend on it', () => {
  const differsByIndex = (spec: TaskSpec, item?: { text: string }) =>
    reuseIdentity('', specOf(spec, item, 1)) !== reuseIdentity('', specOf(spec, item, 2));
  assert.equal(differsByIndex(base, { text: 'x' }), false);
  assert.equal(differsByIndex(base), true);
  assert.equal(
    differsByIndex({ ...base, command: ['sh', '-c', 'echo $MUSTER_INDEX'] }, { text: 'x' }),
    true,
  );
});
