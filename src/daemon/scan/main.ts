/**
 * Entry point of the process that listens on the network for `muster join` and `muster doctor`, so that
 * those commands receive no datagrams as root.
 */
import { PassThrough } from 'node:stream';
import type { DiscoveryView } from '../../cluster/membership/discovery/api.ts';
import { whyUnreachable } from '../../cluster/membership/discovery/interface-files.ts';
import { discover } from '../../cluster/membership/discovery/node/discover.ts';
import { hasContainerNetwork } from '../../core/nodes/inventory/probes/machine-profile.ts';
import { queryTimeServer } from '../../core/nodes/inventory/probes/sntp-client.ts';
import { toMusterError } from '../../lib/errors.ts';
import { KernelFiles } from '../../lib/linux/kernel-files.ts';
import { dispatchTo } from '../../lib/rpc/operations.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { serveUnprivileged } from '../../lib/system/confine.ts';
import { createSystemRandom } from '../../lib/system/random.ts';
import { probeFilteredPorts, probePeerPorts } from '../../observability/doctor/machine-facts.ts';
import { gatherNetwork, type NetworkQuery } from '../../observability/doctor/node.ts';
import { createNodeDeps } from '../node-deps.ts';
import { scanOperations } from './protocol.ts';

const clock = createSystemClock();

serveUnprivileged(
  dispatchTo(scanOperations, {
    discover({ home, config }) {
      const body = new PassThrough();
      const lineOf = (found: DiscoveryView) => `${JSON.stringify(found)}\n`;
      discover(createNodeDeps(home, config), (found) => void body.write(lineOf(found))).then(
        (found) => body.end(lineOf(found)),
        (error: unknown) => body.destroy(toMusterError(error)),
      );
      return { body };
    },
    probeNetwork: ({ home, config, query }) =>
      gatherNetwork(
        createNodeDeps(home, config),
        {
          isContainerNetwork: () => hasContainerNetwork(new KernelFiles()),
          whyUnreachable,
          async openPorts(peer, credentials) {
            const required = await probePeerPorts(peer, credentials, clock);
            if (Object.values(required).some(({ problem }) => problem !== null)) return required;
            return { ...required, ...(await probeFilteredPorts(peer.host, config)) };
          },
        },
        // The protocol's type is a deeply read-only copy of `NetworkQuery`.
        query as NetworkQuery,
      ),
    queryTimeServer: ({ host }) =>
      queryTimeServer({ host }, { clock, random: createSystemRandom() }),
  }),
);
