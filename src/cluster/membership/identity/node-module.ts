/** Node module that keeps the stored membership up to date and detects a cloned controller. */

import { controllerSetOf, withControllerSet } from '../../../domain/cluster/controller-set.ts';
import { uncaughtErrorLogEntry } from '../../../lib/errors.ts';
import { gossipKeys } from '../../../platform/config/model/config.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import type { Gossip } from '../gossip/node/gossip.ts';
import type { NodeCertificate } from '../pki/node.ts';
import { changeBetween, type RestrictedNodes, withChange } from './model/restricted-nodes.ts';
import { ClonedControllerGuard } from './node/cloned-controller.ts';
import type { LocalControllerHandle } from './ports.ts';

interface IdentityDeps {
  readonly gossip: Gossip;
  readonly certificate: NodeCertificate;
  /** Null if the controller runs on another machine. */
  controller(): LocalControllerHandle | null;
  /** Called when the list of removed or untrusted nodes has changed. */
  onPeersChanged(): void;
  /** Called when the controller set may have changed. */
  onControllersChanged(): void;
  /** Called when the node may have stopped being outbound-only. */
  onReachKnown(): Promise<void>;
  stopDaemon(): void;
}

export function identityModule(context: NodeContext, deps: IdentityDeps) {
  const { config, log, identity, membership, changeMembership } = context;
  const { gossip, certificate, controller } = deps;
  const logError = (error: unknown) => log.error(...uncaughtErrorLogEntry(error));
  const cloneGuard = new ClonedControllerGuard(context, {
    controller,
    localAddress: () => membership().controllers.find(({ node_id: id }) => id === identity.nodeId),
    stop: deps.stopDaemon,
  });

  /**
   * Applies a `cluster_info` message. The controller sends one on every change and whenever a node
   * registers, so a node that was offline catches up.
   */
  async function applyClusterInfo({
    node_name: name,
    controllers,
    controllers_version: version,
    removed_nodes: removed,
    untrusted_nodes: untrusted,
    ...info
  }: DataOf<'cluster_info'>): Promise<void> {
    // Apply the lists before the first `await`, so that they cannot overwrite a later change. Do not
    // await the result, or a later message without lists would overtake this one.
    if (removed) {
      const lists = { removed_nodes: removed, untrusted_nodes: untrusted ?? [] };
      applyRestrictedNodes(() => lists).catch(logError);
    }
    const set = controllerSetOf({ controllers, ...(version && { controllers_version: version }) });
    await changeMembership((current) => withControllerSet(current, set));
    deps.onControllersChanged();
    if (name !== undefined) await applyName(name);
    if (controller()) return;
    // Leave the CAs to `certificate.follow` below, because the node must have a certificate from
    // one of the new CAs before it switches to them.
    const { ca_pem, former_cas, ...others } = { other_gossip_keys: [], ...info };
    await changeMembership(({ outbound: _previous, ...current }) => ({ ...current, ...others }));
    gossip.useKeys(gossipKeys(config, membership()));
    await deps.onReachKnown();
    await certificate.follow({
      ...(ca_pem !== undefined && { ca_pem }),
      ...(former_cas !== undefined && { former_cas }),
    });
  }

  /**
   * Stores the lists of removed and untrusted nodes. This node's servers then reject those nodes and close
   * their open connections.
   */
  async function applyRestrictedNodes(
    update: (lists: RestrictedNodes) => Record<keyof RestrictedNodes, string[]>,
  ): Promise<void> {
    const before = membership();
    await changeMembership((current) => ({ ...current, ...update(current) }));
    if (changeBetween(before, membership()) !== null) deps.onPeersChanged();
  }

  async function applyName(name: string): Promise<void> {
    const { name: former } = membership().node;
    if (name === former) return;
    await changeMembership((current) => ({ ...current, node: { ...current.node, name } }));
    log.info('node renamed', { name, former });
    gossip.rejoinAfterRename();
    await certificate.renamed();
  }

  const module: NodeModule = {
    start: () => cloneGuard.waitForCloneCheck(),
    linkHandlers: {
      cluster_info: (info) => void applyClusterInfo(info).catch(logError),
      restricted_nodes_changed: (change) =>
        void applyRestrictedNodes((lists) => withChange(lists, change)).catch(logError),
    },
  };
  return { ...module, cloneGuard };
}
