/** Builds signed tasks for tests and benchmarks. */
import { generateKeyPairSync, sign } from 'node:crypto';
import { assignedSpec, type TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { newRecord, success } from '../../scheduler/testing/cluster.ts';
import { withReceipt } from './attempt-hook.ts';

const { privateKey, publicKey } = generateKeyPairSync('ed25519');
const rawKey = Buffer.from(publicKey.export({ format: 'jwk' }).x ?? '', 'base64url');

export const signingNode = { id: 'a'.repeat(32), identityPublicKey: rawKey.toString('base64') };

/** Returns a completed task with one output and a receipt from `signingNode`. */
export async function signedTask(spec: Partial<TaskSpec> = {}): Promise<TaskRecord> {
  const task = newRecord('task', { outputs: ['out'], ...spec });
  const deps = {
    identity: {
      nodeId: signingNode.id,
      sign: (bytes: Uint8Array) => sign(null, bytes, privateKey),
    },
    imageIds: { save: async () => {}, find: async () => `sha256:${'c'.repeat(64)}` },
    readLog: () => Promise.reject(new Error('the task has no output')),
  };
  const attempt = {
    assignment: { taskId: task.id, attempt: 1, spec: assignedSpec(task), leaseMs: 0 },
    directory: '',
    exit: { startedAt: 1000, endedAt: 2000 },
  };
  const outputs = [{ path: 'out', sha256: 'b'.repeat(64), size_bytes: 1 }];
  const outcome = await withReceipt(deps, attempt, { ...success, outputs });
  return { ...task, state: 'completed', attempt: 1, nodeId: signingNode.id, outcome };
}
