/** Tests of what a receipt discloses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ReceiptFacts } from '../../../domain/tasks/outcome.ts';
import { statementText } from './statement.ts';

test('a receipt shows a checkpoint, which can replace the inputs that the receipt lists', () => {
  const spec = { command: ['src/run'], checkpoint: { path: 'src', resume_from: 'earlier' } };
  const facts: ReceiptFacts = { salt: '', stdout_sha256: '', started_at: 0, ended_at: 0 };
  const outcome = { exit_code: 0, execution_ms: 0 };
  const attempt = { taskId: 't', attempt: 1, nodeId: 'n', spec, outcome, facts };
  assert.match(
    statementText(attempt, () => ''),
    /"checkpoint":\{"path":"src","resume_from":"earlier"\}/,
  );
});
