import { type NetworkView, network } from '../../cluster/discovery/api.ts';
import type { MeasuredMachine } from '../../cluster/discovery/model/descriptor.ts';
import { type MemberView, members } from '../../cluster/gossip/api.ts';
import { KnownFleet } from '../../cluster/nodes/node/known-nodes.ts';
import { MusterError } from '../../lib/errors.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import { OwnLogOperations } from '../../observability/logs/controller.ts';
import { conductAlone, EndpointHandlers } from '../../platform/http/api/handlers.ts';
import { Authenticator, Peers } from '../../platform/http/authenticate.ts';
import { Forwarder, type ForwardTarget } from '../../platform/http/forwarder.ts';
import { BodyDeadline } from '../../platform/http/read-body.ts';
import { ApiServer, type ApiServerOptions, serverTiming } from '../../platform/http/server.ts';
import { FailedSignins } from '../../platform/http/signin-throttle.ts';
import { host } from '../api.ts';
import { type Host, hostOperations, memberOperations, networkOperations } from '../node/host.ts';

export interface ForwardingServerOptions extends ApiServerOptions {
  /** This daemon: it can be ended over its own socket. */
  readonly daemon: Host;
  /** Who takes part in gossip, as this node sees it. */
  members(): readonly MemberView[];
  /** Who is heard on the local networks of this node. */
  network(): NetworkView;
  /** What this daemon logs. */
  readonly nodeLog: NodeLog;
  /** This node. */
  self(): { readonly id: string; readonly name: string };
  /** This machine, as it was measured last; null: nobody measures it. */
  measured(): MeasuredMachine | null;
  /** Where controllers are, in the order they are to be tried. */
  controllers(): readonly ForwardTarget[];
}

/** The same API on a node that is no controller: calls are passed on to one. */
export function createForwardingServer(options: ForwardingServerOptions): ApiServer {
  const { clock, log, timing = serverTiming } = options;
  const stopping = new AbortController();
  const bodies = new BodyDeadline(clock, timing);
  const forwarder = new Forwarder(options);
  const makeApp = async () => {
    // Loaded with it: half of what a worker that nobody asks would spend on its door.
    const { createForwardingApp } = await import('./forwarding-app.ts');
    const app = createForwardingApp({
      clock,
      log,
      authenticator: new Authenticator({
        clock,
        failedSignins: new FailedSignins(clock),
        peers: new Peers(noMembers),
        identities: { ofKey: onlyHere, ofSession: onlyHere },
        refused: () => {},
      }),
      bodies,
      forwarder,
      nodeId: options.self().id,
      own: new EndpointHandlers(conductAlone).add(host, hostOperations(options.daemon)),
      seenHere: new EndpointHandlers(conductAlone)
        .add(members, memberOperations(options))
        .add(network, networkOperations(options)),
      ownLog: new OwnLogOperations(options.nodeLog),
      fleet: new KnownFleet(options),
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

/** What is done here is for the local socket only; whose keys and sessions are good, controllers know. */
function onlyHere(): never {
  throw new MusterError(
    'PERMISSION_DENIED',
    'this operation is available only on the local socket of the node',
    {
      suggestion: 'run the command on that machine, as the user that runs muster there',
    },
  );
}

/** The same for nodes: who is a member, controllers know. */
function noMembers(): never {
  throw new MusterError(
    'UNAUTHENTICATED',
    'this node is no controller: nodes have no business here',
  );
}
