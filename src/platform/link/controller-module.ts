/** Controller module that accepts control links and dispatches their messages to the other modules. */

import type { PeerIdentity } from '../../domain/cluster/certificates.ts';
import { addressGroup } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import type { LineListener } from '../../lib/ports/network.ts';
import { SourceRates } from '../../lib/rate-limit.ts';
import type { ControllerContext, ControllerModule } from '../controller.ts';
import { mergeLinkHandlers } from './api.ts';
import { LinkServer, type LinkServerDeps } from './controller/server.ts';
import { LinkEnvelope } from './model/line-codec.ts';

/** Decides which peers may open a control link, and is notified of rejected connections. */
export interface LinkNodes {
  isAllowed(peer: PeerIdentity): boolean;
  refused(address: string | null, reason: string): void;
}

export interface LinkAdapters {
  /** Creates the listener for control links. */
  listener(nodes: LinkNodes): LineListener;
  /** Whether this controller holds an unexpired leader lease. */
  readonly holdsLease: () => boolean;
}

interface LinkModuleDeps extends Pick<LinkServerDeps, 'links' | 'peers' | 'onMetrics'> {
  readonly isAllowed: LinkNodes['isAllowed'];
  /** Records a rejected connection in the audit log. */
  auditRejection(address: string, reason: string): void;
  /** All controller modules, in list order. Available once they have been constructed. */
  modules(): readonly ControllerModule[];
}

export function linkModule(
  context: ControllerContext & LinkAdapters,
  { isAllowed, modules, auditRejection, ...deps }: LinkModuleDeps,
) {
  const { clock, log, boot, node } = context;
  // Filled in by `start`, because the other modules may not exist yet.
  const handlers = {};
  // The burst leaves room for a peer that fails for several different reasons.
  const logged = new SourceRates(1 / 60, 5, limits.loggedAddressesMax);
  const server: LinkServer = new LinkServer({
    listener: context.listener({
      isAllowed,
      refused(address, reason) {
        server.counters.refused_peer += 1;
        if (address !== null) auditRejection(address, reason);
        if (!logged.take(clock.now(), addressGroup(address ?? ''))) return;
        log.warn('control link rejected', address === null ? { reason } : { address, reason });
      },
    }),
    ...deps,
    envelope: new LinkEnvelope({ senderId: node().id, boot }),
    clock,
    log,
    handlers,
    holdsLease: context.holdsLease,
    beforeRegister: (...args) => modules().some((module) => module.beforeRegister?.(...args)),
    registered: (nodeId, registration) =>
      modules().flatMap((module) => module.onRegister?.(nodeId, registration) ?? []),
  });
  const module: ControllerModule = {
    async start() {
      Object.assign(handlers, mergeLinkHandlers(modules()));
      await server.start();
    },
    async stop() {
      await server.stop();
      deps.links.closeReplaced();
    },
  };
  return { ...module, counters: server.counters };
}
