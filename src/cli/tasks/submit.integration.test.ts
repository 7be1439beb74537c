/** Tests parsing of task files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import { readJobs } from './submit.ts';

const toml = `
[prepare]
command = "make data > x"
[train]
after = ["prepare", "check:any"]
command = ["python3", "train.py"]
memory = "2g"
gpu-memory = "1g"
network = true
env = { A = "1" }
timeout_ms = 5
`;

test('a task file can mix flag names and API fields, with tasks keyed by name', async () => {
  const [prepare, train, ...others] = await readJobs('x.toml', toml);
  assert.deepEqual(others, []);
  assert.deepEqual(prepare, {
    spec: {},
    command: ['sh', '-c', 'make data > x'],
    options: { name: 'prepare' },
  });
  // The TOML parser returns objects without a prototype.
  assert.deepEqual(JSON.parse(JSON.stringify(train)), {
    spec: { env: { A: '1' }, timeout_ms: 5 },
    command: ['python3', 'train.py'],
    options: {
      name: 'train',
      after: ['prepare', 'check:any'],
      memory: 2 ** 31,
      gpuMemory: 2 ** 30,
      network: true,
    },
  });
});

test('a task file can be a list, a single task or JSON Lines', async () => {
  const commands = async (path: string, text: string) =>
    (await readJobs(path, text)).map(({ command }) => command[0]);
  assert.deepEqual(await commands('-', '{"command":["a"]}'), ['a']);
  assert.deepEqual(await commands('x.json', '{"tasks":[{"command":["a"]},{"command":["b"]}]}'), [
    'a',
    'b',
  ]);
  assert.deepEqual(await commands('x.jsonl', '{"command":["a"]}\n\n{"command":["b"]}\n'), [
    'a',
    'b',
  ]);
  assert.deepEqual(await commands('x.yaml', 'a: {command: [x]}\nb: {command: [y]}'), ['x', 'y']);
  assert.deepEqual(await commands('x.yml', '- command: [x]'), ['x']);
});

test('no entry, key or value of a task file is dropped', async () => {
  for (const [text, details] of [
    ['retries: 3\ntasks: [{command: a}]', /line 1: the key "retries" stands beside "tasks"/],
    ['- command: a\n- echo south', /entry 2 is not a task: "echo south"/],
    ['command: a\nnetwork: maybe', /line 2: network must be true or false/],
    ['command: a\nname:', /name must be a text/],
  ] as const)
    await assert.rejects(readJobs('x.yaml', text), { details }, text);
  await assert.rejects(readJobs('x.json', '['.repeat(50_000)), { details: /nested too deeply/ });
  const shared = 'base: &base {network: yes}\ntasks: [{<<: *base, command: a}]';
  assert.deepEqual((await readJobs('x.yaml', shared))[0]?.options, { network: true });
});

test('errors name the line and suggest a correction', async () => {
  const problem = async (path: string, text: string) => {
    const error: unknown = await readJobs(path, text).then(
      () => undefined,
      (reason: unknown) => reason,
    );
    assert.ok(error instanceof MusterError, text);
    return [error.details, error.suggestion];
  };
  assert.deepEqual(await problem('x.toml', `${toml}memry = "1g"\n`), [
    'x.toml: line 12: unknown key "memry"',
    'did you mean memory?',
  ]);
  const yaml = 'a:\n  command: x\n  resorces: {cpus: 1}\n';
  assert.deepEqual(await problem('x.yaml', yaml), [
    'x.yaml: line 3: unknown key "resorces"',
    'did you mean resources?',
  ]);
  assert.match(
    (await problem('x.json', '{"command":["a"],\n"memory":"lots"}'))[0] ?? '',
    /line 2: .*lots/,
  );
  const later: readonly (readonly [path: string, text: string, line: number])[] = [
    ['x.yaml', 'a: {command: x, memory: 1g}\nb:\n  command: x\n  memory: lots\n', 4],
    ['x.toml', '[a]\ncommand = "x"\ntimeout = "1h"\n[b]\ncommand = "x"\ntimeout = "long"\n', 6],
    ['x.jsonl', '{"command":["a"],"cpus":1}\n{"command":["a"],"cpus":-1}\n', 2],
    ['x.json', '{\n"command":["a"]\n"cpus":1}', 3],
    ['x.jsonl', '{"command":["a","b"]}\n{"command":["a",{}]}\n', 2],
    ['x.yaml', 'a:\n  command: x\n  env: {memry: 1}\nb:\n  command: x\n  memry: 2g\n', 6],
  ];
  for (const [path, text, line] of later) {
    assert.match((await problem(path, text))[0] ?? '', new RegExp(`line ${line}: `), text);
  }
  assert.match((await problem('x.json', '{"command":3}'))[0] ?? '', /line 1: command must be/);
  for (const [path, text] of [
    ['x.json', '{'],
    ['x.json', '[]'],
    ['x.toml', 'a = '],
    ['x.yaml', 'a: [}'],
    ['x.jsonl', '{}\n{'],
  ] as const) {
    assert.match((await problem(path, text))[0] ?? '', /^x\./, text);
  }
});
