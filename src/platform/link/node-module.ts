/** Node modules for the connections to the controller: the control link and the HTTP client. */

import type { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import { splitHostPort } from '../../lib/ip-address.ts';
import type { DialLine, HttpsTarget } from '../../lib/ports/network.ts';
import { outboundCauseOf } from '../config/model/config.ts';
import { timingOf } from '../config/model/timing.ts';
import type { NodeContext } from '../node/context.ts';
import type { NodeModule } from '../node/module.ts';
import { handle, mergeLinkHandlers } from './api.ts';
import { LinkEnvelope } from './model/line-codec.ts';
import type { OutgoingMessage } from './model/messages.ts';
import type { LinkProtocol } from './model/protocol.ts';
import { LinkClient, type LinkClientHandlers } from './node.ts';
import type { ControllerClient, ControllerTarget } from './ports.ts';

export interface LinkAdapters {
  readonly dial: DialLine;
  /**
   * Creates the HTTPS client for the controller.
   * @param target Returns the connected controller, or null while the control link is down.
   */
  controllerServer(target: () => ControllerTarget | null): ControllerClient;
}

interface LinkModuleDeps {
  readonly protocol: LinkProtocol;
  /** The current addresses of the controllers, most likely first. */
  controllers(): readonly ControllerAddress[];
  /** Every known address of a controller's HTTPS port, its main address first. */
  httpsAddressesOf(this: void, nodeId: string): readonly string[];
  /** All modules of the node. Available once they have been constructed. */
  modules(): readonly NodeModule[];
  /**
   * Returns the link handlers of modules that are constructed after this one. Its `message` handler
   * receives the messages that no module handles.
   */
  later(): Pick<LinkClientHandlers, 'register' | 'heartbeat' | 'message' | 'lease'>;
}

/** Maintains the control link and dispatches its messages to the other modules. */
export function linkModule(
  context: NodeContext,
  { dial }: LinkAdapters,
  { protocol, controllers, httpsAddressesOf, modules, later }: LinkModuleDeps,
) {
  const { identity, boot, config, clock, random, log, localAddresses, ports } = context;
  let handlers = mergeLinkHandlers<void>([]);
  let connectedTo: string | null = null;
  const isOutbound = () => outboundCauseOf(config, context.membership()) !== null;

  /**
   * Returns the address to dial. A controller on this machine is reached at the local address, not
   * the advertised one.
   */
  function targetOf(
    controller: ControllerAddress,
    kind: 'link' | 'https',
  ): ControllerTarget | null {
    const target = splitHostPort(controller[kind]);
    if (!target) return null;
    const local = controller.node_id === identity.nodeId && {
      host: localAddresses.self,
      port: ports[kind],
    };
    return { nodeId: controller.node_id, ...target, ...local };
  }

  /** The API server of the connected controller, or null while the link is down. */
  function apiTarget(): ControllerTarget | null {
    if (connectedTo !== null && link.via) return { ...link.via, nodeId: connectedTo };
    const controller = controllers().find(({ node_id: id }) => id === connectedTo);
    return controller ? targetOf(controller, 'https') : null;
  }

  /**
   * The addresses of a controller's HTTPS port, at which it also accepts links. A node that is not
   * outbound-only tries them only after failures, uses no proxy, and omits the controller's main address.
   */
  function fallbacksOf(nodeId: string, failures: number): readonly HttpsTarget[] {
    const all = httpsAddressesOf(nodeId).flatMap((address) => splitHostPort(address) ?? []);
    if (!isOutbound()) return failures < 2 || nodeId === identity.nodeId ? [] : all.slice(1);
    return all.map((to) => {
      const url = context.proxyUrlFor(to);
      return url === undefined ? to : { ...to, proxy: { url, isPreferred: true } };
    });
  }

  const link: LinkClient = new LinkClient({
    protocol,
    dial,
    targets: (failures) =>
      controllers().flatMap((controller) => {
        const target = targetOf(controller, 'link');
        return target ? { ...target, fallbacks: fallbacksOf(target.nodeId, failures) } : [];
      }),
    hasSeveralControllers: () => context.membership().controllers.length > 1,
    isOutbound,
    envelope: new LinkEnvelope({ senderId: identity.nodeId, boot }),
    clock,
    random,
    log,
    heartbeatMs: timingOf(config).heartbeatMs,
    handlers: {
      register: () => later().register(),
      heartbeat() {
        for (const module of modules()) module.onHeartbeat?.();
        return later().heartbeat();
      },
      message(message) {
        const reply = (response: OutgoingMessage) => void link.send(response);
        if (!handle(protocol, handlers, message, undefined, reply)) later().message(message);
      },
      lease: (sentMs) => later().lease(sentMs),
      connected(controllerId) {
        connectedTo = controllerId;
        for (const module of modules()) module.onConnected?.();
      },
      disconnected() {
        connectedTo = null;
        for (const module of modules()) module.onDisconnected?.();
      },
    },
  });
  const module: NodeModule = {
    start() {
      handlers = mergeLinkHandlers(modules());
      link.start();
    },
    stop: () => link.stop(),
    linkHandlers: { ping_request: async () => ({}) },
    onCredentialsChanged(isNewCertificate) {
      if (isNewCertificate) link.renew();
    },
    // Announce the shutdown before the tasks are killed, so that the controller does not place them
    // on this node again.
    endWorkloads: () => link.announceShutdown({ stopsAttempts: true }),
  };
  return {
    ...module,
    link,
    apiTarget,
    isOutbound,
    isConnected: () => connectedTo !== null,
    connectedTo: () => connectedTo,
  };
}

/** Owns the HTTP client for file transfers and streams to the connected controller. */
export function controllerClientModule(
  { controllerServer }: LinkAdapters,
  apiTarget: () => ControllerTarget | null,
) {
  const client = controllerServer(apiTarget);
  const module: NodeModule = { stop: () => client.stop(), onConnected: () => client.onConnected() };
  return { ...module, client };
}
