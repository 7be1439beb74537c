/** Rebuilds the envelope of a stored receipt and verifies it. */
import { createHmac, verify } from 'node:crypto';
import { identityKeyOf } from '../../../../cluster/membership/identity/controller.ts';
import type { NodeRecord } from '../../../../domain/nodes/node-record.ts';
import { assignedSpec, type TaskRecord } from '../../../../domain/tasks/records.ts';
import { type Envelope, payloadType, signedBytes } from '../model/envelope.ts';
import { statementText } from '../model/statement.ts';

export interface VerifiedEnvelope {
  readonly envelope: Envelope;
  readonly publicKeyPem: string;
}

/**
 * Returns null unless the node signed exactly the spec and the outcome that the controller has stored.
 * @param node The node of the task's last attempt. It may have been removed.
 */
export function verifiedEnvelope(
  task: TaskRecord,
  node: Pick<NodeRecord, 'id' | 'identityPublicKey'>,
): VerifiedEnvelope | null {
  const { id: taskId, attempt, outcome } = task;
  if (!outcome?.receipt) return null;
  const { receipt: facts } = outcome;
  const statement = statementText(
    { taskId, attempt, nodeId: node.id, spec: assignedSpec(task), outcome, facts },
    (key, text) => createHmac('sha256', key).update(text).digest('hex'),
  );
  const payload = Buffer.from(statement);
  const key = identityKeyOf(node);
  const signature = Buffer.from(facts.signature, 'base64');
  if (!verify(null, signedBytes(payload), key, signature)) return null;
  return {
    envelope: {
      payloadType,
      payload: payload.toString('base64'),
      signatures: [{ keyid: '', sig: signature.toString('base64') }],
    },
    publicKeyPem: key.export({ type: 'spki', format: 'pem' }).toString(),
  };
}
