/** Tests of task spec validation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { TaskSpec } from '../../../domain/tasks/spec.ts';
import { matches } from '../../../lib/validate.ts';
import { checkSpec } from './check-spec.ts';

const input = (path: string) => ({ path, sha256: 'a'.repeat(64), size_bytes: 1 });

function details(spec: Partial<TaskSpec>): string | undefined {
  const error = checkSpec({ command: ['true'], ...spec });
  if (error) assert.ok(['INVALID_ARGUMENT', 'PAYLOAD_TOO_LARGE'].includes(error.code));
  return error && `${error.message}: ${error.details}`;
}

test('a valid spec is accepted', () => {
  assert.equal(
    details({
      command: ['sh', '-c', 'a; b | $(c) `d`', ''],
      env: { A: '1', _b: '' },
      inputs: [input('data.csv'), input('data/b'), input('data.csv2')],
      outputs: ['out/*', '**/*.txt', '...'],
      on_disconnect: 'reschedule',
      replace_after_ms: 1000,
    }),
    undefined,
  );
});

test('a GPU requirement with gpus set to 0 is rejected', () => {
  const resources = { gpus: 0, gpu_memory_bytes: 2 ** 30 };
  assert.match(details({ resources }) ?? '', /field resources\/gpu_memory_bytes .* gpus set to 0/);
  assert.equal(details({ resources: { ...resources, gpus: 1 } }), undefined);
  assert.equal(details({ resources: { gpus: 0 } }), undefined);
});

test('an empty program name is reported as command/0', () => {
  assert.match(details({ command: [''] }) ?? '', /field command\/0 .* name is empty/);
});

test('an empty command requires an image, which must exist and run in a sandbox', () => {
  assert.match(details({ command: [] }) ?? '', /field command .* unless an image is set/);
  const image = { command: [], image: './a.tar' };
  assert.match(details(image) ?? '', /field image .* no input "a\.tar"/);
  assert.equal(details({ ...image, inputs: [input('a.tar')] }), undefined);
  const isolation = 'limits';
  assert.match(details({ ...image, isolation }) ?? '', /field isolation .* sandbox/);
});

test('invalid environment variable names are rejected', () => {
  assert.match(details({ env: { 'A-B': 'x' } }) ?? '', /env .*"A-B" is not a valid/);
  assert.match(details({ env: { '1A': 'x' } }) ?? '', /env .*"1A"/);
  assert.match(details({ env: { ['A\u0000'.repeat(99)]: 'x' } }) ?? '', /\\u0000.*…/);
});

test('a secret needs a unique target, and a file target needs a sandbox', () => {
  const variable = 'PASSWORD';
  const file = '/run/secrets/key';
  assert.equal(details({ secrets: { a: variable, b: file }, env: { OTHER: '' } }), undefined);
  const taken = /secrets .*"PASSWORD" is already set/;
  assert.match(details({ secrets: { a: variable, b: variable } }) ?? '', taken);
  assert.match(details({ secrets: { a: variable }, env: { PASSWORD: '' } }) ?? '', taken);
  assert.equal(details({ secrets: { a: variable }, isolation: 'limits' }), undefined);
  assert.match(details({ secrets: { a: file }, isolation: 'limits' }) ?? '', /isolation .*limits/);
});

test('a volume needs a unique mount point outside the system directories', () => {
  assert.equal(details({ volumes: { a: '/tmp/x', b: '/var/lib/postgresql/data' } }), undefined);
  const image = 'nginx:1';
  for (const path of ['/usr/share/nginx/html', '/etc/nginx/conf.d', '/opt/x', '/etcetera']) {
    assert.equal(checkSpec({ command: [], image, volumes: { data: path } }), undefined, path);
  }
  for (const path of [
    '/',
    '/etc',
    '/etc/ld.so.preload',
    '/run',
    '/run/secrets/x',
    '/proc',
    '/work',
  ]) {
    assert.ok(checkSpec({ command: [], image, volumes: { data: path } }), path);
  }
  for (const path of ['/', '/etc', '/usr/x', '/work', '/a/../etc', '/a//b', '/a/']) {
    assert.match(details({ volumes: { a: path } }) ?? '', /the field volumes is not valid/, path);
  }
  assert.match(details({ volumes: { a: '/data', b: '/data' } }) ?? '', /"\/data" is listed twice/);
  assert.match(details({ volumes: { a: '/data' }, isolation: 'none' }) ?? '', /isolation/);
});

test('mounts can be nested, except in /var/tmp', () => {
  for (const spec of [
    { volumes: { a: '/a', b: '/a/x' } },
    { volumes: { b: '/a/x/y', a: '/a' }, image: 'nginx:1' },
    { volumes: { a: '/a' }, mounts: { '/mnt': '/a/x' } },
    { volumes: { a: '/a/x' }, mounts: { '/mnt': '/a' } },
    { volumes: { a: '/work/x' } },
  ]) {
    assert.equal(details(spec), undefined, JSON.stringify(spec));
  }
  for (const spec of [
    { volumes: { a: '/tmp/a', b: '/var/tmp/a/x' } },
    { volumes: { a: '/var/tmp', b: '/tmp/x' } },
    { volumes: { a: '/var', b: '/var/tmp/x' } },
  ]) {
    assert.match(details(spec) ?? '', /is inside the mount point/, JSON.stringify(spec));
  }
  // Both unpaired surrogates are encoded as U+FFFD, so these paths would be nested.
  assert.match(details({ volumes: { a: '/a\ud800', b: '/a\ud801/x' } }) ?? '', /valid Unicode/);
  assert.equal(details({ volumes: { a: '/a', b: '/ab', c: '/b/a', d: '/données' } }), undefined);
});

test('duplicate input paths and file-directory conflicts are rejected', () => {
  assert.match(details({ inputs: [input('a'), input('a')] }) ?? '', /"a" is listed twice/);
  assert.match(
    details({ inputs: [input('a/b/c'), input('a/b')] }) ?? '',
    /"a\/b" cannot be both a file and a parent directory of "a\/b\/c"/,
  );
});

test('a memory input must be inside the working directory and not collide with an input', () => {
  const region = '0123456789abcdef';
  const taken = (path: string) =>
    matches(TaskSpec, { command: ['true'], memory_inputs: { [path]: region } });
  assert.deepEqual(['in/x', '/x', '../x', 'in/../../x', 'a\n/../x'].map(taken), [
    true,
    false,
    false,
    false,
    false,
  ]);
  const both = { inputs: [input('a')], memory_inputs: { a: region } };
  assert.match(details(both) ?? '', /"a" is listed twice/);
});

test('paths with empty or dot segments are rejected', () => {
  assert.match(details({ inputs: [input('a//b')] }) ?? '', /"a\/\/b" has an empty/);
  assert.match(details({ outputs: ['./out'] }) ?? '', /outputs .*"\.\/out"/);
  assert.match(details({ outputs: ['out/'] }) ?? '', /"out\/"/);
  assert.match(details({ outputs: ['out/{a,b}'] }) ?? '', /contains a brace/);
});

test('replace_after_ms applies to a rescheduled task, and to an exclusive one without volumes', () => {
  const exclusive = { on_disconnect: 'exclusive', replace_after_ms: 5000 } as const;
  assert.equal(details(exclusive), undefined);
  for (const other of [{ lifetime: 'service' }, { volumes: { data: '/data' } }] as const)
    assert.match(details({ ...exclusive, ...other }) ?? '', /extend its lease/);
  assert.match(
    details({ on_disconnect: 'wait', replace_after_ms: 5000 }) ?? '',
    /replace_after_ms .*"wait"/,
  );
});

test('the size limit applies to the bytes of the spec as JSON', () => {
  const argument = '\u0001'.repeat(1 << 16);
  assert.equal(details({ command: ['echo', argument] }), undefined);
  assert.match(
    details({ command: ['echo', argument, argument] }) ?? '',
    /too large.*the limit is 524288/,
  );
  assert.equal(
    details({ command: ['echo', 'a'.repeat(taskLimits.specBytesMax - 100)] }),
    undefined,
  );
});

test('a health check requires a port', () => {
  const health = { http: '/' };
  const error = checkSpec({ command: ['x'], health });
  assert.match(error?.details ?? '', /add one to ports/);
  assert.equal(checkSpec({ command: ['x'], health, ports: { http: {} } }), undefined);
});

test('every field counts towards the size limit', () => {
  const words = Array.from({ length: 40 }, () => 'x'.repeat(16_000));
  const ports = { http: {} };
  for (const spec of [
    { command: words },
    { ports, health: { command: words } },
    { image: 'a', entrypoint: words },
    { after: Object.fromEntries(words.map((word, at) => [`${at}${word}`, 'ok' as const])) },
    { command: ['é'.repeat(taskLimits.specBytesMax / 2)] },
  ]) {
    assert.match(details(spec) ?? '', /^the task is too large: the spec is \d+ bytes as JSON/);
  }
  assert.equal(details({ command: ['é'.repeat(taskLimits.specBytesMax / 2 - 100)] }), undefined);
});

test('a refusal lists the problems of all fields', () => {
  assert.match(details({ command: [], env: { '1x': '' } }) ?? '', /a command is required.*\nenv/);
});
