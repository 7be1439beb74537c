/** Node records for tests that need a large cluster. */
import type { NodeRecord } from '../../../../domain/nodes/node-record.ts';

/** Returns the record of a worker named `spare-INDEX` that has never connected. */
export function spareNode(index: number): NodeRecord {
  return {
    id: index.toString(16).padStart(32, '0'),
    name: `spare-${index}`,
    roles: ['worker'],
    state: 'active',
    identityPublicKey: '',
    certificateSerial: '',
    certificateNotAfter: Number.MAX_SAFE_INTEGER,
    addresses: [],
    joinedAt: 0,
    removedAt: null,
    draining: false,
  };
}
