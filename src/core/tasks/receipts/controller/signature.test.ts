/** Tests that a receipt's signature covers the stored task, and that its format does not change. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { statementText } from '../model/statement.ts';
import { signedTask, signingNode } from '../testing.ts';
import { verifiedEnvelope } from './signature.ts';

const inputs = [{ path: 'in', sha256: 'd'.repeat(64), size_bytes: 1 }];
const task = await signedTask({ image: 'python:3', env: { B: '2', A: '1' }, inputs });
const { spec, outcome } = task;
assert.ok(outcome?.receipt);
const { receipt } = outcome;

test('the signature is valid whatever the order of the stored keys', () => {
  assert.ok(verifiedEnvelope({ ...task, spec: { ...spec, env: { A: '1', B: '2' } } }, signingNode));
});

test('the signature covers the task, its spec, inputs, image, outputs and usage', () => {
  const other = 'e'.repeat(64);
  const changes: readonly Partial<TaskRecord>[] = [
    { id: 'other' },
    { attempt: 2 },
    { spec: { ...spec, command: ['other'] } },
    { spec: { ...spec, env: { A: '1', B: '3' } } },
    { spec: { ...spec, inputs: [{ path: 'in', sha256: other, size_bytes: 1 }] } },
    { outcome: { ...outcome, outputs: [{ path: 'out', sha256: other, size_bytes: 1 }] } },
    { outcome: { ...outcome, exit_code: 1 } },
    { outcome: { ...outcome, usage: { cpu_ms: 1 } } },
    { outcome: { ...outcome, receipt: { ...receipt, image_sha256: other } } },
    { outcome: { ...outcome, receipt: { ...receipt, stdout_sha256: other } } },
    { outcome: { ...outcome, receipt: { ...receipt, signature: 'short' } } },
  ];
  for (const change of changes)
    assert.equal(
      verifiedEnvelope({ ...task, ...change }, signingNode),
      null,
      JSON.stringify(change),
    );
});

test('the signed bytes stay the same, because stored signatures depend on them', () => {
  const { version: _version, ...firstFormat } = receipt;
  const attempt = {
    taskId: 'task',
    attempt: 1,
    nodeId: signingNode.id,
    spec,
    outcome,
    facts: firstFormat,
  };
  const text = statementText(attempt, (_key, specText) => specText);
  assert.equal(
    createHash('sha256').update(text).digest('hex'),
    'e57e5d22f3bced1bf17575d0086a79a6c383b7e013919bfc8c0e9ef3295ace91',
  );
});
