/** Reports failed authentication on a node's listeners to its log and to the cluster's audit log. */
import { addressGroup } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { SourceRates } from '../../lib/rate-limit.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { authListeners } from './model/link-messages.ts';

/**
 * Returns a function to call with the client's address after each rejected credential. It reports an
 * address at most once per minute. Without a control link, the failure appears only in the node's log.
 */
export function authFailureReporter(
  { clock, log }: { readonly clock: Clock; readonly log: Log },
  listener: (typeof authListeners)[number],
  link: () => Pick<LinkClient, 'send'> | undefined,
): (address: string) => void {
  const reports = new SourceRates(1 / 60, 1, limits.loggedAddressesMax);
  return (address) => {
    if (!reports.take(clock.now(), addressGroup(address))) return;
    log.warn('authentication failed', { listener, address });
    link()?.send({ message_type: 'auth_failure', data: { listener, address } });
  };
}
