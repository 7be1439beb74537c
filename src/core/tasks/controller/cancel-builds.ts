/** Stops the builds that nodes continue for an account after its tasks have ended. */
import type { Links } from '../../../platform/link/controller/links.ts';
import type { DispatcherView } from '../../scheduler/view.ts';

/** On a node that is not connected, the builds end at their time limit. */
export function cancelBuilds(
  links: Pick<Links, 'sendTo'>,
  dispatcher: Pick<DispatcherView, 'nodes'>,
  account: string,
): void {
  for (const { id } of dispatcher.nodes()) {
    try {
      links.sendTo(id, { message_type: 'builds_cancel', data: { account } });
    } catch {
      // The node is not connected.
    }
  }
}
