/** Runs command lines with the check for their first program in a real shell. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseScript, scriptArguments } from '../../tasks/arrays/model/placeholders.ts';
import { foreignProgramOf, missingProgramOf, withProgramCheck } from './program-check.ts';

function run([program = '', ...args]: readonly string[]) {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8' });
  return { status, stdout, stderr };
}

/** Runs the line as an item of `muster map`, with and without the check. */
function runLine(line: string) {
  const command = [
    'sh',
    '-c',
    ...scriptArguments(parseScript(line), { values: ['a;b'], index: 0 }),
  ];
  const task = { taskId: 't1', spec: { command } };
  const checked = run(withProgramCheck(task));
  const missing = missingProgramOf(task, checked.status, checked.stderr);
  return { checked, missing, plain: run(command) };
}

test('a simple line whose first program is missing has not started', () => {
  for (const [line, program] of [
    ['absent', 'absent'],
    ['absent -i {} && echo done', 'absent'],
    ['absent -c "a; b" \'c | d\' 2>&1', 'absent'],
    ['absent {} 2>/dev/null', 'absent'],
    ['THREADS=1 absent {}', 'absent'],
    ['/opt/absent/run {}', '/opt/absent/run'],
  ] as const) {
    const { missing, checked, plain } = runLine(line);
    assert.deepEqual([missing, checked.status, checked.stdout], [program, plain.status, ''], line);
  }
});

test('every other line behaves as it does without the check, and counts as started', () => {
  for (const line of [
    'echo {}',
    'exit 127',
    'absent || echo fallback',
    'absent; echo next',
    'absent | cat',
    'absent\necho next',
    'echo sent && absent',
    'sh -c absent',
    'absent () ( echo defined ) && absent',
    'PATH=/absent ls',
    'value=1',
    '/dev/null',
  ]) {
    const { missing, checked, plain } = runLine(line);
    assert.equal(missing, undefined, line);
    assert.deepEqual(checked, plain, line);
  }
});

test('a program for another architecture has not started, unless the line has run something else', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'foreign-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const tool = join(directory, 'tool');
  const binary = readFileSync('/bin/sh');
  binary.writeUInt16LE(0x7777, 18);
  writeFileSync(tool, binary, { mode: 0o755 });
  const foreignIn = (...command: string[]) => {
    // Like a sandbox, `env` starts the command with execvp.
    const { status, stderr } = run(['env', ...command]);
    return foreignProgramOf(
      { taskId: 't1', spec: { command } },
      status,
      stderr,
      async (path) => path === tool,
    );
  };
  assert.equal(await foreignIn(tool, '3'), tool);
  assert.equal(await foreignIn('sh', '-c', `${tool} 3 && echo done`), tool);
  assert.equal(await foreignIn('sh', '-c', `true && ${tool}`), undefined);
  assert.equal(await foreignIn('sh', '-c', `true; ${tool}`), undefined);
  const script = join(directory, 'script');
  writeFileSync(script, '#!/bin/sh\ntrue\necho `(`\n', { mode: 0o755 });
  assert.equal(await foreignIn(script), undefined);
  assert.equal(await foreignIn('awk', '{print $1 +* 2}'), undefined);
});
