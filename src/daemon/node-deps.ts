/** Creates the real adapters that every node needs. */

import { LanSockets } from '../cluster/membership/discovery/lan-sockets.ts';
import {
  createBeaconCrypto,
  createKeyRing,
  createNonceSource,
} from '../cluster/membership/gossip/cipher.ts';
import { snapshotPath, TextSnapshot } from '../cluster/membership/gossip/snapshot-file.ts';
import { nextStartTime } from '../cluster/membership/identity/identity-directory.ts';
import { probeController } from '../cluster/membership/identity/local-identity.ts';
import type { ClusterDeps } from '../cluster/membership/node.ts';
import { createCertificateRequest } from '../cluster/membership/pki/x509/certificate-request.ts';
import { localAddressesOf } from '../core/nodes/inventory/probes/host-probe.ts';
import { freePort } from '../execution/network/free-port.ts';
import { splitHostPort } from '../lib/ip-address.ts';
import { proxyUrlFor } from '../lib/net/proxy.ts';
import { resolveEndpoints } from '../lib/net/resolve-endpoint.ts';
import { TcpStreams } from '../lib/net/tcp-streams.ts';
import { UdpSocket } from '../lib/net/udp-socket.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { createSystemRandom } from '../lib/system/random.ts';
import { type Config, listOf, textOf } from '../platform/config/model/config.ts';
import { HttpsJoinClient } from '../platform/link/controller-client.ts';

/** Outlasts the direct attempt and the one through the proxy, so that the proxy's error is reported. */
const proxiedReachMs = 15_000;

export function createNodeDeps(home: string, config: Config): ClusterDeps {
  const clock = createSystemClock();
  return {
    config,
    clock,
    random: createSystemRandom(),
    localAddresses: localAddressesOf(config),
    lan: new LanSockets({
      clock,
      bind: textOf(config, 'bind'),
      names: listOf(config, 'beacon.interfaces'),
      port: Number(textOf(config, 'ports.beacon')),
    }),
    beaconCrypto: createBeaconCrypto(),
    snapshot: new TextSnapshot(snapshotPath(home)),
    keyRing: createKeyRing,
    nonces: createNonceSource,
    datagrams: (at) => new UdpSocket(at),
    streams: (at, timeoutMs) => new TcpStreams(at, timeoutMs),
    freePort,
    resolve: resolveEndpoints,
    listenForDialBack: async (at, token) =>
      (await import('../cluster/membership/enrolment/dial-back.ts')).listenForDialBack(at, token),
    makeRequest: createCertificateRequest,
    joinClient(address) {
      const to = splitHostPort(address);
      const url = to && proxyUrlFor(process.env, to);
      if (!url) return new HttpsJoinClient(address);
      return new HttpsJoinClient(address, proxiedReachMs, { url, isPreferred: false });
    },
    proxyUrlFor: (to) => proxyUrlFor(process.env, to),
    probeControllerAt: probeController,
    startTime: () => nextStartTime(home, clock.wallNow()),
  };
}
