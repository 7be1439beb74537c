/** Tests the parser for ps(1), and the command lines and environments of Windows. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseProcessList } from './process-list.ts';
import { verbatimArguments, windowsEnvironment } from './windows-command.ts';

test('the process lists of macOS and Linux are parsed, without zombies', () => {
  const text = [
    '    1     1  12480  72:03.51 /sbin/launchd',
    '  812   810   1024   0:00.02 sleep 60 HOME=/w MUSTER_ATTEMPT=abc.1 PWD=/w',
    '  813   810      0   0:00.00 <defunct>',
    '  900   900      4 1-00:00:02 worker MUSTER_ATTEMPT=abc.12',
    '  901   900      0 00:00:00 [sh] <defunct>',
  ].join('\n');
  assert.deepEqual(
    parseProcessList(text).map((one) => [
      one.pid,
      one.group,
      one.memoryBytes,
      one.cpuMs,
      one.attempt,
    ]),
    [
      [1, 1, 12_779_520, 4_323_510, undefined],
      [812, 810, 1 << 20, 20, 'abc.1'],
      [900, 900, 4096, 86_402_000, 'abc.12'],
    ],
  );
});

test('arguments are quoted for the C runtime, but a script for cmd.exe is unchanged', () => {
  assert.deepEqual(verbatimArguments(['a.exe', 'x\\y', '', 'a "b"', 'c d\\']), [
    'x\\y',
    '""',
    '"a \\"b\\""',
    '"c d\\\\"',
  ]);
  assert.deepEqual(verbatimArguments(['CMD.exe', '/c', 'echo "a b"']), [
    '/s',
    '/c',
    '"echo "a b""',
  ]);
});

test('a task on Windows inherits only system variables, and names ignore case', () => {
  const system = { SystemRoot: 'C:\\Windows', MUSTER_JOIN: 'secret' };
  assert.deepEqual(windowsEnvironment(system, { PATH: 'a', Path: 'b' }), {
    SystemRoot: 'C:\\Windows',
    Path: 'b',
  });
});
