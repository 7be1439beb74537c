/** Tests of what a receipt discloses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ReceiptFacts } from '../../../../domain/tasks/outcome.ts';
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

test('only files are subjects, except in a receipt that was signed in the first format', () => {
  const outputs = [{ path: 'model.pt', sha256: 'a', size_bytes: 1 }];
  const outcome = { exit_code: 0, execution_ms: 0, outputs };
  const attempt = { taskId: 't', attempt: 1, nodeId: 'n', spec: { command: ['x'] }, outcome };
  const facts: ReceiptFacts = { salt: '', stdout_sha256: 'b', started_at: 0, ended_at: 0 };
  const file = { name: 'model.pt', digest: { sha256: 'a' } };
  const stdout = { name: '/dev/stdout', digest: { sha256: 'b' } };
  const partsOf = (signed: ReceiptFacts) => {
    const { subject, predicate } = JSON.parse(
      statementText({ ...attempt, facts: signed }, () => ''),
    );
    return [subject, predicate.runDetails.byproducts];
  };
  assert.deepEqual(partsOf({ ...facts, version: 2 }), [[file], [stdout]]);
  assert.deepEqual(partsOf(facts), [[file, stdout], undefined]);
});
