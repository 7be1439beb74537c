/** The host name at which browsers reach whichever controller is the leader. */
import { cleanNodeName } from '../nodes/node-id.ts';
import type { ControllerSet } from './controller-set.ts';

/** Returns `home` for the name `home.local`. Null for a single controller, whose own name is stable. */
export function stableNameOf(
  clusterName: string,
  { controllers }: Pick<ControllerSet, 'controllers'>,
): string | null {
  return controllers.length > 1 ? cleanNodeName(clusterName) : null;
}
