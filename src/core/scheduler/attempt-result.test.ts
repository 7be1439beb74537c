/** Tests of how a worker derives an attempt's result from its outcome. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { linkProtocol } from '../../daemon/link-messages.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { decodeLine, encodeLine } from '../../platform/link/model/line-codec.ts';
import { attemptResult, type Ending, minimalResult } from './attempt-result.ts';
import { message } from './testing/cluster.ts';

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
  lease: { status: 'lost', reason: 'the lease of the attempt expired' },
};

const ended = (exitCode: number | null, executionMs = 500): AttemptOutcome => ({
  exit_code: exitCode,
  execution_ms: executionMs,
});

function status(ending: string, outcome: AttemptOutcome, interrupted = false): string {
  return attemptResult(assignment, endings[ending] ?? null, outcome, interrupted).status;
}

test('a process that exits by itself before it is stopped completes or fails', () => {
  for (const ending of ['none', 'timeout', 'lease'])
    assert.equal(status(ending, ended(0)), 'completed');
  assert.equal(status('none', ended(3)), 'failed');
  assert.equal(status('none', ended(null)), 'failed');
  assert.equal(status('lease', ended(3)), 'failed');
  assert.equal(status('timeout', ended(3)), 'failed');
  assert.equal(status('timeout', ended(3, 1000)), 'timeout');
  assert.equal(status('timeout', ended(null)), 'timeout');
  assert.equal(status('lease', ended(null)), 'lost');
  assert.equal(status('cancel', ended(3)), 'cancelled');
});

test('an unknown outcome is reported as lost, or as the reason for stopping the attempt', () => {
  assert.equal(status('none', ended(0), true), 'lost');
  assert.equal(status('cancel', ended(0), true), 'cancelled');
  assert.equal(status('timeout', ended(3, 1000), true), 'timeout');
  assert.equal(status('timeout', ended(null, 999), true), 'lost');
  assert.equal(status('lease', ended(null), true), 'lost');
});

test('an outcome with a reason fails with that reason despite exit status 0', () => {
  const outcome = { ...ended(0), reason: 'OOM killed' };
  const result = attemptResult(assignment, null, outcome, false);
  assert.deepEqual([result.status, result.result.reason], ['failed', 'OOM killed']);
});

test('the reason for stopping an attempt overrides the reason in its outcome', () => {
  const ending = { status: 'cancelled', reason: 'cancelled' } as const;
  const { result } = attemptResult(assignment, ending, { ...ended(1), reason: 'x' }, false);
  assert.equal(result.reason, 'cancelled');
});

test('an output list that is too large for the link is dropped and fails the attempt', () => {
  const outputs = Array.from({ length: 1000 }, (_, index) => ({
    path: `${'\u0001'.repeat(taskLimits.pathLengthMax - 4)}${index}`,
    sha256: 'a'.repeat(64),
    size_bytes: 1,
  }));
  const result = attemptResult(assignment, null, { ...ended(0), outputs }, false);
  assert.equal(result.status, 'failed');
  assert.equal(result.result.outputs, undefined);
  assert.match(result.result.reason ?? '', /list of 1000 output files is too large/);
  const few = outputs.slice(0, 50);
  const line = encodeLine(
    message({
      message_type: 'task_result',
      data: attemptResult(assignment, null, { ...ended(0), outputs: few }, false),
    }),
  );
  assert.equal(decodeLine(linkProtocol, line).ok, true);
});

test('an unparsable result is replaced with a minimal one that parses', () => {
  const outputs = [{ path: 'a\\b', sha256: 'a'.repeat(64), size_bytes: 1 }];
  const result = attemptResult(assignment, null, { ...ended(0), outputs }, false);
  const readable = (data: typeof result) =>
    decodeLine(linkProtocol, encodeLine(message({ message_type: 'task_result', data }))).ok;
  assert.equal(readable(result), false);
  const plain = minimalResult(result, 'x'.repeat(10_000));
  assert.equal(readable(plain), true);
  assert.equal(plain.status, 'failed');
  assert.match(plain.result.reason ?? '', /^the controller could not read the task result: x+$/);
});
