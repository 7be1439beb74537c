/** Tests for converting between the task form and a task spec. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../src/client/client.ts';
import { elementsOf } from './array-form.ts';
import { editedSpec, emptyForm, formOf, specOf, withDefaultOutputs } from './task-form.ts';

test('empty fields are omitted from the spec', () => {
  assert.deepEqual(specOf({ ...emptyForm, command: 'uname -a | cat' }), {
    ok: true,
    spec: { command: ['sh', '-c', 'uname -a | cat'] },
  });
});

test('the command is optional with an image', () => {
  const spec = { command: [], image: 'nginx:1' };
  assert.deepEqual(specOf({ ...emptyForm, image: ' nginx:1' }), { ok: true, spec });
  const { ok } = specOf(emptyForm);
  assert.equal(ok, false);
});

test('converts each form field to its spec field', () => {
  const form = {
    ...emptyForm,
    command: 'python3 "my script.py"',
    isShell: false,
    name: ' train ',
    cpus: '1.5',
    memory: '2g',
    gpus: '1',
    gpuMemory: '8g',
    timeout: '5m',
    grace: '30s',
    retries: '2',
    priority: 'high',
    placement: 'pack',
    node: 'rig',
    hasNetwork: true,
    shouldNotify: true,
  };
  assert.deepEqual(specOf(form), {
    ok: true,
    spec: {
      command: ['python3', 'my script.py'],
      name: 'train',
      resources: { cpus: 1.5, memory_bytes: 2 ** 31, gpus: 1, gpu_memory_bytes: 2 ** 33 },
      requirements: { node: 'rig' },
      timeout_ms: 300_000,
      grace_ms: 30_000,
      max_retries: 2,
      priority: 'high',
      placement: 'pack',
      network: true,
      notify: ['browser'],
    },
  });
});

test('invalid fields are reported before submission', () => {
  const problemOf = (change: Partial<typeof emptyForm>) => {
    const result = specOf({ ...emptyForm, command: 'x', ...change });
    return result.ok ? null : `${result.field}: ${result.problem}`;
  };
  assert.equal(problemOf({ command: '  ' }), 'command: enter a command or an image');
  assert.equal(problemOf({ memory: 'lots' }), 'memory_bytes: invalid value "lots"');
  assert.match(problemOf({ isShell: false, command: "echo 'a" }) ?? '', /quote/);
});

test('parses environment variables, output files and the number of tasks', () => {
  const form = {
    ...emptyForm,
    command: './train',
    variables: 'RATE=0.1\n\nNOTE=a = b',
    results: `model.bin 'out/my file*'`,
    times: '20',
  };
  const result = specOf(form);
  assert.ok(result.ok);
  assert.deepEqual(result.spec.env, { RATE: '0.1', NOTE: 'a = b' });
  assert.deepEqual(result.spec.outputs, ['model.bin', 'out/my file*']);
  assert.deepEqual(elementsOf(form), { ok: true, value: { array: { first: 1, last: 20 } } });
  for (const change of [{ variables: '1=2' }, { results: `'` }])
    assert.equal(specOf({ ...form, ...change }).ok, false, JSON.stringify(change));
  for (const times of ['0', '1.5']) assert.equal(elementsOf({ ...form, times }).ok, false, times);
});

test('a list of values becomes the items of a job array, if the command uses them', () => {
  const form = { ...emptyForm, command: 'wc {}', values: 'a b\n\n$(c)\n' };
  const items = [{ values: ['a b'] }, { values: ['$(c)'] }];
  assert.deepEqual(elementsOf(form), { ok: true, value: { items, shell: true } });
  for (const change of [{ command: 'wc' }, { times: '2' }, { nodes: '2' }])
    assert.equal(elementsOf({ ...form, ...change }).ok, false, JSON.stringify(change));
});

test('mounts, volumes and secrets are written as on the command line', () => {
  const data = { mounts: 'photos:/in:rw', volumes: 'cache:/cache', secrets: 'TOKEN, deploy.key' };
  const result = specOf({ ...emptyForm, command: 'x', ...data });
  assert.ok(result.ok);
  assert.deepEqual(result.spec.secrets, {
    TOKEN: 'TOKEN',
    'deploy.key': '/run/secrets/deploy.key',
  });
  assert.deepEqual(formOf(result.spec).mounts, data.mounts);
  assert.deepEqual(specOf(formOf(result.spec)), result);
});

test('a spec round-trips through the form, including fields that the form does not expose', () => {
  const file = { path: 'a', sha256: 'f'.repeat(64), size_bytes: 1 };
  const spec: TaskSpec = {
    command: ['echo', `it's`, 'two words', ''],
    name: 'greet',
    env: { A: '1=2', LONG: 'two\nlines' },
    secrets: { PASSWORD: 'PASSWORD' },
    inputs: [file],
    outputs: ['*.txt'],
    resources: { cpus: 1.5, memory_bytes: 3 * 2 ** 29, disk_bytes: 7, gpu_memory_bytes: 2 ** 33 },
    requirements: { node: 'rig', tags: ['ssd'] },
    timeout_ms: 90_000,
    grace_ms: 1500,
    max_retries: 0,
    priority: 'low',
    placement: 'spread',
    network: true,
  };
  const perRunFields = {
    stdin: 'stream',
    start_at: '2030-01-01T00:00:00Z',
    after: { other: 'ok' },
  } as const;
  assert.deepEqual(specOf(formOf({ ...spec, ...perRunFields })), { ok: true, spec });
  const shell = formOf({ command: ['sh', '-c', 'a | b'] });
  assert.deepEqual([shell.command, shell.isShell], ['a | b', true]);
  assert.equal(formOf(spec).memory, '1536m');
});

test('an edit changes only the edited fields of a spec', () => {
  const kept: TaskSpec = { command: ['sh', '-c', 'true'], network: false, after: { '7': 'ok' } };
  const spec: TaskSpec = { ...kept, image: 'alpine', env: { ' ODD': ' kept ' } };
  assert.deepEqual(editedSpec(spec, { ...formOf(spec), image: '', node: 'nas' }), {
    ok: true,
    spec: { ...kept, env: spec.env, requirements: { node: 'nas' } },
  });
});

test('container settings round-trip through the form', () => {
  const container = { user: '1:2', cap_add: ['NET_ADMIN', 'SYS_TIME'], init: true, shm_bytes: 9 };
  const spec: TaskSpec = {
    command: [],
    image: 'a',
    container,
    env: { 'a.b': 'c' },
  };
  const form = formOf(spec);
  assert.deepEqual([form.user, form.capAdd], ['1:2', 'NET_ADMIN SYS_TIME']);
  assert.deepEqual(specOf(form), { ok: true, spec });
});

test('a directory and a pattern make a batch in a share, which returns the files that it writes', () => {
  const form = {
    ...emptyForm,
    command: 'gzip -k {}',
    directory: 'logs/2026/',
    pattern: '**/*.log',
  };
  assert.deepEqual(specOf(form), {
    ok: true,
    spec: {
      command: ['sh', '-c', 'gzip -k {}'],
      output_changes: true,
      share_batch: { directory: 'logs/2026', lists: [{ words: ['**/*.log'] }], shell: true },
    },
  });
  assert.deepEqual(elementsOf(form), { ok: true, value: null });
  assert.equal(elementsOf({ ...form, values: 'a' }).ok, false);
  assert.equal(specOf({ ...form, pattern: '' }).ok, false);
  assert.equal(specOf({ ...form, command: 'gzip' }).ok, false);
});

test('an edit keeps the settings of a batch that have no field', () => {
  const spec: TaskSpec = {
    command: ['bash', '-c', 'convert {1} -resize {2}'],
    output_changes: true,
    share_batch: {
      directory: 'photos',
      destination: 'thumbs',
      lists: [{ words: ['*.jpg', 'a b/*.png'] }, { words: ['25%', '50%'] }],
      shell: true,
      max_running: 2,
    },
  };
  assert.deepEqual(specOf(formOf(spec)), { ok: true, spec });
});

test('a task stores its changed files, unless it names outputs or is verified', () => {
  const command = ['train'];
  assert.deepEqual(withDefaultOutputs({ command }), { command, output_changes: true });
  for (const spec of [
    { command, outputs: ['model.pt'] },
    { command, verify: 2 },
  ])
    assert.deepEqual(withDefaultOutputs(spec), spec);
});
