/** The API server of every node. It forwards requests, unless a controller's app replaces it. */

import { type NetworkView, network } from '../../cluster/membership/discovery/api.ts';
import type { MeasuredMachine } from '../../cluster/membership/discovery/model/descriptor.ts';
import { type MemberView, members } from '../../cluster/membership/gossip/api.ts';
import { promotion } from '../../core/high-availability/api.ts';
import { host, state } from '../../core/nodes/api/local-node.ts';
import { KnownNodes } from '../../core/nodes/node.ts';
import { localReplicas } from '../../core/worker/api.ts';
import { localReplicaOperations } from '../../core/worker/node/local-replicas.ts';
import { MusterError } from '../../lib/errors.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import { LocalLogOperations } from '../../observability/logs/controller.ts';
import { EndpointHandlers, roleCheckMiddleware } from '../../platform/http/api/handlers.ts';
import { Authenticator, Peers } from '../../platform/http/authenticate.ts';
import { BodyDeadline } from '../../platform/http/body-deadline.ts';
import { type Failover, Forwarder, type ForwardTarget } from '../../platform/http/forwarder.ts';
import {
  ApiServer,
  type ApiServerOptions,
  type OtherProtocols,
} from '../../platform/http/server.ts';
import { serverTiming } from '../../platform/http/server-timing.ts';
import { FailedSignins } from '../../platform/http/signin-throttle.ts';
import {
  type Host,
  hostOperations,
  memberOperations,
  networkOperations,
  promotionOperations,
  stateOperations,
} from '../node/host.ts';

export interface ForwardingServerOptions extends ApiServerOptions {
  /** The local daemon, which is controlled through its local socket. */
  readonly daemon: Host;
  /** The gossip members, as this node sees them. */
  members(): readonly MemberView[];
  /** The nodes whose beacons arrive on this node's local networks. */
  network(): NetworkView;
  /** Whether this node is one of the controllers, which alone accept credentials from the network. */
  isController(this: void): boolean;
  readonly nodeLog: NodeLog;
  self(): { readonly id: string; readonly name: string };
  /** The latest measurement of this machine, or null if there is none. */
  measured(): MeasuredMachine | null;
  /** The controllers, in the order in which to try them. */
  controllers(): readonly ForwardTarget[];
  readonly failover?: Failover;
  readonly otherProtocols?: OtherProtocols;
}

/** Creates a server that offers the same API as a controller by forwarding requests to one. */
export function createForwardingServer(options: ForwardingServerOptions): ApiServer {
  const { clock, log, timing = serverTiming } = options;
  const stopping = new AbortController();
  const bodies = new BodyDeadline(clock, timing);
  const forwarder = new Forwarder(options);
  const makeApp = async () => {
    // The app is loaded on the first request, which halves the cost of the API server on an idle
    // worker.
    const { createForwardingApp } = await import('./forwarding-app.ts');
    const app = createForwardingApp({
      clock,
      log,
      logsReads: options.logsReads,
      controllerAddresses: options.controllerAddresses,
      authenticator: new Authenticator({
        clock,
        failedSignins: new FailedSignins(clock),
        peers: new Peers(rejectNodes),
        identities: null,
        refused: () => {},
      }),
      bodies,
      forwarder,
      isController: options.isController,
      leaderAddresses: () => options.controllers().map(({ https }) => https),
      nodeId: options.self().id,
      localEndpoints: new EndpointHandlers(roleCheckMiddleware)
        .add(host, hostOperations(options.daemon))
        .add(
          localReplicas,
          localReplicaOperations(() => options.daemon.localWork()),
        )
        .add(state, stateOperations(options.daemon))
        .add(promotion, promotionOperations(options.daemon)),
      localFallback: new EndpointHandlers(roleCheckMiddleware)
        .add(members, memberOperations(options))
        .add(network, networkOperations(options)),
      ownLog: new LocalLogOperations(options.nodeLog),
      knownNodes: new KnownNodes({
        ...options,
        untrustedNodes: () => options.credentials().untrustedNodes ?? [],
      }),
      console: options.console,
      authorities: () => options.authorities(),
      stopping: stopping.signal,
    });
    await app.ready();
    return { routing: app.routing };
  };
  return new ApiServer({
    ...options,
    makeApp,
    isLazy: true,
    credentials: options.credentials(),
    timing,
    stopping,
    close: async () => {
      bodies.stop();
      forwarder.stop();
    },
  });
}

/** Rejects node certificates, because only a controller knows the current members. */
function rejectNodes(): never {
  throw new MusterError(
    'UNAUTHENTICATED',
    'this node is not a controller and does not accept requests from other nodes',
  );
}
