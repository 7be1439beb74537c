/** Decides whether a node may read the data of an attempt. */

import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { type Caller, requireNode } from '../../../platform/http/api/caller.ts';
import { isTrustedFor } from '../../scheduler/placement/trust.ts';

/**
 * Whether the attempt was assigned to the calling node, and that node is still trusted enough for it.
 * Throws unless the caller is a node.
 */
export function isAttemptOf(caller: Caller, task: TaskRecord, attempt: number): boolean {
  const nodeId = requireNode(caller);
  const isTrusted = caller.principal?.kind === 'node' && isTrustedFor(caller.principal, task.spec);
  return isTrusted && task.nodeId === nodeId && task.attempt === attempt;
}
