/** Keeps this node a candidate for the virtual IP for as long as its gateway responds. */
import { toMusterError } from '../../../lib/errors.ts';
import { repeat } from '../../../lib/repeat.ts';
import { textOf } from '../../../platform/config/model/config.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeGateway } from '../node.ts';
import type { OfferVirtualIp } from '../ports.ts';

const checkMs = 1000;
const retryMs = 10_000;

/** Returns undefined if the node has no virtual IP. Calls `changed` after it has set `gateway.virtualIp`. */
export function watchVirtualIp(
  { config, clock, log }: NodeContext,
  gateway: NodeGateway,
  offer: OfferVirtualIp,
  changed: () => void,
) {
  const address = config['gateway.virtual_ip'].text;
  if (address === null) return undefined;
  const report = (state: string, delayMs: number) => {
    const text = `${address}: ${state}`.slice(0, 500);
    if (text !== gateway.virtualIp) {
      gateway.virtualIp = text;
      log.info('the state of the virtual IP has changed', { address, state });
      changed();
    }
    return delayMs;
  };
  async function check(): Promise<string> {
    if (!['0.0.0.0', '::'].includes(textOf(config, 'bind')))
      return 'the node listens only on its bind address';
    if (!gateway.hasRole) return 'the node lacks the gateway role; see muster nodes gateway';
    if (gateway.port === 0) return 'no gateway runs until a service has a port';
    if (!(await gateway.ping())) return 'the gateway does not respond';
    return (await offer()) ? 'held' : 'standby';
  }
  return repeat(
    clock,
    async () => report(await check(), checkMs),
    (error) => report(toMusterError(error).message, retryMs),
  );
}
