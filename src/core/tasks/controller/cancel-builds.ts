/** Stops the builds that nodes continue for an account after its tasks have ended. */
import type { Links } from '../../../platform/link/controller/links.ts';
import { recallFeature } from '../../scheduler/link-messages.ts';
import type { DispatcherView } from '../../scheduler/view.ts';

/** On a node that is not connected, the builds end at their time limit. */
export function cancelBuilds(
  links: Pick<Links, 'sendTo'>,
  dispatcher: Pick<DispatcherView, 'nodes'>,
  account: string,
): void {
  for (const { id, features } of dispatcher.nodes()) {
    // An older node continues no build without a task.
    if (!features.has(recallFeature)) continue;
    try {
      links.sendTo(id, { message_type: 'builds_cancel', data: { account } });
    } catch {
      // The node is not connected.
    }
  }
}
