/** Tests completion candidates, and the scripts in real shells. */
import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { musterCommand } from '../../tests/support/muster-program.ts';
import { until } from '../../tests/support/until.ts';
import { sendData, startTestNode } from '../client/testing.ts';
import { shellWords } from '../lib/command-text.ts';
import { candidatesFor } from './completion.ts';
import { buildProgram } from './program.ts';

const program = await buildProgram(() => async () => {});
const wordsFor = (line: string) =>
  candidatesFor(program, line.split(' ').slice(1)).words.map(([word]) => word);

/** Puts a `muster` executable on PATH and starts a fake node. */
async function setup(t: TestContext) {
  const node = await startTestNode(({ url }, response) => {
    const id = url.pathname.endsWith('/nodes') ? { name: 'lab-1', state: 'online' } : undefined;
    sendData(response, id ? [id] : [{ id: '01hf3k', state: 'running', command: ['a b'] }]);
  });
  const bin = await mkdtemp(join(tmpdir(), 'cli-bin-'));
  const script = join(bin, 'muster');
  await writeFile(script, `#!/bin/sh\nexec ${shellWords(musterCommand)} "$@"\n`);
  await chmod(script, 0o755);
  t.after(async () => {
    await node.close();
    await rm(bin, { recursive: true });
  });
  const PATH = bin + delimiter + (process.env['PATH'] ?? '');
  const env = { PATH, HOME: bin, MUSTER_HOME: node.home };
  // Fetching names has a short timeout, which a busy machine can exceed, so retry.
  return (shell: string, args: readonly string[], awaited: string): Promise<string> =>
    until(`${shell} offers ${awaited}`, async () => {
      const { stdout } = await promisify(execFile)(shell, [...args], { env });
      return stdout.includes(awaited) && stdout;
    });
}

const isMissing = (shell: string): string | false =>
  spawnSync(shell, ['--version']).error ? `${shell} is not installed` : false;

test('candidates follow the command tree: groups, commands, flags and choices', () => {
  assert.ok(wordsFor('muster ').includes('nodes'));
  assert.ok(!wordsFor('muster ').some((word) => word.startsWith('_')));
  assert.ok(wordsFor('muster --format json nodes ').includes('list'));
  assert.ok(wordsFor('muster nodes list --').includes('--state'));
  assert.ok(wordsFor('muster nodes list --').includes('--format'));
  assert.deepEqual(wordsFor('muster nodes list --format '), ['table', 'json', 'csv', 'tsv']);
  assert.deepEqual(wordsFor('muster run --on nas --priority '), [
    'low',
    'normal',
    'high',
    'urgent',
  ]);
  assert.deepEqual(wordsFor('muster nodes list --format=j').slice(0, 1), ['--format=table']);
  assert.deepEqual(wordsFor('muster completion '), ['bash', 'zsh', 'fish']);
  assert.deepEqual(wordsFor('muster nodes list nas '), []);
});

test('node names, task IDs and files are completed in the right positions', () => {
  const at = (line: string) => candidatesFor(program, line.split(' ').slice(1));
  assert.equal(at('muster nodes show ').live, 'nodes');
  assert.equal(at('muster run --on ').live, 'nodes');
  assert.equal(at('muster tasks wait a b ').live, 'tasks');
  assert.equal(at('muster run --input ').files, true);
  assert.equal(at('muster run -- ').files, true);
  assert.equal(at('muster run python3 --o').files, true);
  assert.equal(at('muster admin backup ').files, true);
  assert.equal(at('muster nodes show nas ').live, undefined);
});

test('bash completes commands, flags, values and nodes', async (t) => {
  const run = await setup(t);
  const script = [
    'source <(muster completion bash)',
    'try() { COMP_WORDS=("$@"); COMP_CWORD=$(($#-1)); _muster; echo "${COMPREPLY[*]}"; }',
    'try muster nod; try muster nodes li; try muster nodes list --fo; try muster nodes list --format = j',
    'try muster nodes show l; try muster tasks show 0; try muster run --priority u; try muster nothing ""',
  ].join('\n');
  const out = await run('bash', ['--norc', '-c', script], 'lab-1\n01hf3k');
  const expected = ['nodes', 'list', '--format', 'json', 'lab-1', '01hf3k', 'urgent'];
  assert.deepEqual(out.split('\n').slice(0, 7), expected);
});

test('zsh completes with descriptions', { skip: isMissing('zsh') }, async (t) => {
  const run = await setup(t);
  const script = [
    'compdef() { : }; _describe() { print -rl -- ${(P)2} }; _files() { print FILES }',
    'source <(muster completion zsh)',
    'try() { words=("$@"); CURRENT=$#; _muster }',
    'try muster tasks show ""; try muster run --priority ""; try muster run --input ""',
  ].join('\n');
  const out = await run('zsh', ['-f', '-c', script], '01hf3k');
  const expected = ["01hf3k:running\\: 'a b'", 'low', 'normal', 'high', 'urgent', 'FILES', ''];
  assert.deepEqual(out.split('\n'), expected);
});

test('fish completes with descriptions', { skip: isMissing('fish') }, async (t) => {
  const run = await setup(t);
  const complete = 'muster completion fish | source; complete -C';
  const line = (text: string, awaited: string) =>
    run('fish', ['-N', '-c', `${complete} '${text}'`], awaited);
  assert.equal(
    await line('muster nodes dr', 'drain'),
    'drain\tstop scheduling new tasks on a node, and move its replicated applications\n',
  );
  assert.equal(await line('muster nodes show ', 'lab-1'), 'lab-1\tonline\n');
  assert.equal(await line('muster run --input /etc/hostn', 'hostname'), '/etc/hostname\n');
});
