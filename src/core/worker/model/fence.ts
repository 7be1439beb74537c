/** The restrictions on attempts whose data may be in use on another node. */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';

/**
 * Restricts an attempt whose data may now be in use on another node. With `unconfirmed`, it is neither
 * restarted nor resumed. With `expired`, it is also paused. With `superseded`, it is killed.
 */
export type Fence = 'unconfirmed' | 'expired' | 'superseded' | null;
export type FenceOf = (spec: TaskSpec) => Fence;

export const fenceReason = 'no other node confirms that the copy of its data has not been promoted';
