/** Node module that announces a deliberate stop, so that it causes no failover from an outdated copy. */

import type { LinkClient } from '../../../platform/link/node.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import { serviceLimits } from '../../services/limits.ts';

const pollMs = 500;
/** A controller that does not respond must not delay the stop for long. */
const responseMsMax = 3000;
/** A hand-over outlasts a busy controller, but leaves time for a clean stop before the leases expire. */
const silenceMsMax = 10_000;

export function departureModule(
  { clock, log }: NodeContext,
  { link }: { readonly link: Pick<LinkClient, 'request'> },
) {
  let isDeparting = false;
  let isRecorded = false;
  let respondedMs = -Infinity;

  /** Resolves with whether there is nothing to wait for. Never rejects. */
  async function send(handsOver: boolean): Promise<boolean> {
    isDeparting = true;
    const late = Promise.withResolvers<undefined>();
    const cancel = clock.after(responseMsMax, () => late.resolve(undefined));
    const request = Promise.try(() => link.request('node_departure', { hands_over: handsOver }));
    const response = await Promise.race([request.catch(() => undefined), late.promise]);
    cancel();
    isRecorded ||= response !== undefined;
    if (response) respondedMs = clock.now();
    return response?.is_done ?? clock.now() - respondedMs > silenceMsMax;
  }

  async function announce(): Promise<void> {
    if (!isRecorded) await send(false);
  }

  const module: NodeModule = {
    // A second wait for a silent controller would use up the deadline that all modules share.
    async stop() {
      if (!isDeparting) await announce();
    },
  };
  return {
    ...module,
    registration: (): { is_departing?: boolean } => (isDeparting ? { is_departing: true } : {}),
    announce,
    /** Announces a shutdown, and waits until the applications with automatic failover have left. */
    async handOver(): Promise<void> {
      const deadlineMs = clock.now() + serviceLimits.handOverMsMax;
      while (!(await send(true))) {
        if (clock.now() > deadlineMs)
          return log.warn('shutting down before the final copy is complete');
        await new Promise<void>((resolve) => clock.after(pollMs, resolve));
      }
    },
  };
}
