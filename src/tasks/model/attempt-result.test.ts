import assert from 'node:assert/strict';
import { test } from 'node:test';
import { limits } from '../../lib/limits.ts';
import { decodeLine, encodeLine } from '../../platform/link/model/line-codec.ts';
import { message } from '../testing/cluster.ts';
import { attemptResult, type Ending, plainResult } from './attempt-result.ts';
import type { AttemptOutcome } from './outcome.ts';

const assignment = {
  taskId: 't',
  attempt: 2,
  spec: { command: ['x'], timeout_ms: 1000 },
  leaseMs: 30_000,
};

const endings: Readonly<Record<string, Ending | null>> = {
  none: null,
  cancel: { status: 'cancelled', reason: 'cancelled' },
  timeout: { status: 'timeout', reason: 'timed out' },
  lease: { status: 'lost', reason: 'its lease ended' },
};

const ended = (exitCode: number | null, executionMs = 500): AttemptOutcome => ({
  exit_code: exitCode,
  execution_ms: executionMs,
});

function status(ending: string, outcome: AttemptOutcome, interrupted = false): string {
  return attemptResult(assignment, endings[ending] ?? null, outcome, interrupted).status;
}

test('what a process did by itself counts, whatever was asked of it meanwhile', () => {
  for (const ending of Object.keys(endings)) assert.equal(status(ending, ended(0)), 'completed');
  assert.equal(status('none', ended(3)), 'failed');
  assert.equal(status('none', ended(null)), 'failed');
  assert.equal(status('lease', ended(3)), 'failed');
  assert.equal(status('timeout', ended(3)), 'failed');
  assert.equal(status('timeout', ended(3, 1000)), 'timeout');
  assert.equal(status('timeout', ended(null)), 'timeout');
  assert.equal(status('lease', ended(null)), 'lost');
  assert.equal(status('cancel', ended(3)), 'cancelled');
});

test('an end that nobody knows is a loss, or what the process was being ended for', () => {
  assert.equal(status('none', ended(0), true), 'lost');
  assert.equal(status('cancel', ended(0), true), 'cancelled');
  assert.equal(status('timeout', ended(3, 1000), true), 'timeout');
  assert.equal(status('timeout', ended(null, 999), true), 'lost');
  assert.equal(status('lease', ended(null), true), 'lost');
});

test('a limit that ended it, or outputs that are missing, are a failure with that reason', () => {
  const outcome = { ...ended(0), reason: 'OOM killed' };
  const result = attemptResult(assignment, null, outcome, false);
  assert.deepEqual([result.status, result.result.reason], ['failed', 'OOM killed']);
});

test('the reason of an ending is told in place of what the process said', () => {
  const ending = { status: 'cancelled', reason: 'cancelled' } as const;
  const { result } = attemptResult(assignment, ending, { ...ended(1), reason: 'x' }, false);
  assert.equal(result.reason, 'cancelled');
});

test('output files whose names fill the line are left out, and the attempt has failed', () => {
  const outputs = Array.from({ length: 1000 }, (_, index) => ({
    path: `${'\u0001'.repeat(limits.pathLengthMax - 4)}${index}`,
    sha256: 'a'.repeat(64),
    size_bytes: 1,
  }));
  const result = attemptResult(assignment, null, { ...ended(0), outputs }, false);
  assert.equal(result.status, 'failed');
  assert.equal(result.result.outputs, undefined);
  assert.match(result.result.reason ?? '', /names of its 1000 output files are too long/);
  const few = outputs.slice(0, 50);
  const line = encodeLine(
    message({
      message_type: 'task_result',
      data: attemptResult(assignment, null, { ...ended(0), outputs: few }, false),
    }),
  );
  assert.equal(decodeLine(line).ok, true);
});

test('a result that the controller cannot read is told again in words that it can', () => {
  const outputs = [{ path: 'a\\b', sha256: 'a'.repeat(64), size_bytes: 1 }];
  const result = attemptResult(assignment, null, { ...ended(0), outputs }, false);
  const readable = (data: typeof result) =>
    decodeLine(encodeLine(message({ message_type: 'task_result', data }))).ok;
  assert.equal(readable(result), false);
  const plain = plainResult(result, 'x'.repeat(10_000));
  assert.equal(readable(plain), true);
  assert.equal(plain.status, 'failed');
  assert.match(plain.result.reason ?? '', /^the controller could not read its result: x+$/);
});
