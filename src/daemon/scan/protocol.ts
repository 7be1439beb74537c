/** The operations of the process that listens on the network for `muster join` and `muster doctor`. */

import type { ClockComparison } from '../../core/nodes/inventory/probes/sntp-client.ts';
import { operation, type WithBody } from '../../lib/rpc/operations.ts';
import { Type } from '../../lib/schema.ts';
import type { NetworkFacts } from '../../observability/doctor/model/facts.ts';
import type { NetworkQuery } from '../../observability/doctor/node.ts';
import type { Config } from '../../platform/config/model/config.ts';

/** The process trusts its parent, so inputs have types but no validation. */
const trusted = <Input>() => Type.Unsafe<Input>(Type.Unknown());

interface Machine {
  readonly home: string;
  readonly config: Config;
}

export const scanOperations = {
  /** Each line of the body is a `DiscoveryView` as JSON. The last one is the result. */
  discover: operation(trusted<Machine>()).returns<WithBody>(),
  probeNetwork: operation(trusted<Machine & { query: NetworkQuery }>()).returns<NetworkFacts>(),
  queryTimeServer: operation(trusted<{ host: string }>()).returns<ClockComparison>(),
};
