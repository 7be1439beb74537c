/** Controller module for nodes: their endpoints, their metrics and the `cluster_info` they receive. */

import { hash } from 'node:crypto';
import type { Audit } from '../../cluster/accounts/controller/audit.ts';
import type { Identities } from '../../cluster/accounts/controller/identities.ts';
import type { Enrolment } from '../../cluster/membership/enrolment/controller/enrolment.ts';
import {
  canonicalText,
  changeBetween,
  type RestrictedNodes,
} from '../../cluster/membership/identity/model/restricted-nodes.ts';
import type { ClusterCa } from '../../cluster/membership/pki/controller.ts';
import { type ControllerSet, fieldsOf } from '../../domain/cluster/controller-set.ts';
import { type ClusterFacts, factsFor } from '../../domain/cluster/join-messages.ts';
import { counted } from '../../lib/counted-names.ts';
import { errorText } from '../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import { dependantsOf, type Removals } from '../../platform/removals/controller.ts';
import type { LossAcceptance } from '../../platform/removals/model.ts';
import { nodes as nodeEndpoints } from './api/nodes.ts';
import type { NodeDirectory } from './controller/directory.ts';
import { NodeMetrics } from './controller/metrics.ts';
import { MetricsArchive } from './controller/metrics-archive.ts';
import {
  leaveCluster,
  type NodeOperationsDeps,
  nodeOperations,
  otherLoginsOf,
  previewOwnRemoval,
} from './controller/operations.ts';
import { storedStepMs } from './inventory/model/node-history.ts';

export interface NodesAdapters {
  /** The gossip encryption keys, primary first. Empty if gossip is not encrypted. */
  gossipKeys(): readonly string[];
  /** Absolute path of the directory for the hourly summaries of node metrics. */
  readonly metricsDirectory: string;
}

interface NodesDeps {
  readonly ca: ClusterCa;
  readonly enrolment: Enrolment;
  readonly identities: Identities;
  readonly audit: Audit;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  controllerSet(): ControllerSet;
  readonly removals: Removals;
  readonly countRequiringTrust: NodeOperationsDeps['countRequiringTrust'];
}

export function nodesModule(context: ControllerContext & NodesAdapters, deps: NodesDeps) {
  const { clock } = context;
  const { ca, enrolment, nodeDirectory, links } = deps;
  const metrics = new NodeMetrics({
    clock,
    archive: new MetricsArchive(context.metricsDirectory),
    requestMetrics: (nodeId, data) =>
      links.get(nodeId)?.send({ message_type: 'metrics_request', data }),
  });

  const saveMetrics = () =>
    metrics.save().catch((error: unknown) => {
      context.log.warn('cannot store the metrics history', { error: errorText(error) });
    });
  let cancelSave = () => {};
  function scheduleSave(): void {
    cancelSave = clock.after(storedStepMs, () => {
      scheduleSave();
      void saveMetrics();
    });
  }

  /** What every node needs to know about the cluster. */
  const clusterInfo = (): ClusterFacts => ({ ...settings(), ...restrictedNodes() });

  const restrictedNodes = () => ({
    removed_nodes: enrolment.revocations.removedNodeIds(),
    untrusted_nodes: enrolment.untrustedNodeIds(),
  });

  function settings(): ClusterFacts {
    const [key = '', ...others] = context.gossipKeys();
    return {
      ...fieldsOf(deps.controllerSet()),
      gossip_key: key,
      other_gossip_keys: others,
      ...ca.facts,
    };
  }

  /** The lists that the connected nodes have, with their hash. Null until a node registers. */
  let sent: { readonly lists: RestrictedNodes; readonly sha256: string } | null = null;

  /** Sends the changes of the lists of removed and untrusted nodes, and returns the hash of the lists. */
  function publishRestrictedNodes(): string {
    const lists = restrictedNodes();
    const change = sent && changeBetween(sent.lists, lists);
    if (sent && !change) return sent.sha256;
    sent = { lists, sha256: hash('sha256', canonicalText(lists)) };
    if (change === null) return sent.sha256;
    for (const nodeId of links.nodeIds) {
      links.get(nodeId)?.send({ message_type: 'restricted_nodes_changed', data: change });
    }
    return sent.sha256;
  }

  function broadcastClusterInfo(): void {
    const facts = settings();
    for (const nodeId of links.nodeIds) links.get(nodeId)?.send(clusterInfoFor(nodeId, facts));
  }

  /** The `cluster_info` message for one node, which also carries that node's name. */
  function clusterInfoFor(nodeId: string, facts = settings()): OutgoingMessage {
    const node = enrolment.node(nodeId);
    const data = node ? { ...factsFor(node, facts), node_name: node.name } : facts;
    return { message_type: 'cluster_info', data };
  }

  const module: ControllerModule = {
    start: scheduleSave,
    stop() {
      cancelSave();
      return saveMetrics();
    },
    addEndpoints: (endpoints) =>
      endpoints.add(nodeEndpoints, nodeOperations({ ...deps, clock, metrics })),
    dependants: {
      node({ id }) {
        const node = nodeDirectory.list().find((it) => it.id === id);
        if (node === undefined) return [];
        const running =
          node.attemptCount > 0 ? [`${counted(node.attemptCount, 'task')} on ${node.name}`] : [];
        const logins = otherLoginsOf(deps.identities, node).map(
          (name) =>
            `the login ${name}, which may be on that machine; revoke it with \`muster keys remove ${name}\``,
        );
        return [
          ...dependantsOf('stops', 'work', running),
          ...dependantsOf('remains', 'key', logins),
        ];
      },
    },
    onRegister(nodeId, { restricted_nodes_sha256: sha256, lending }) {
      if (lending?.is_lent)
        enrolment.markLent(nodeId).catch((error: unknown) => {
          context.log.warn('cannot record that a node is lent', {
            nodeId,
            error: errorText(error),
          });
        });
      const isCurrent = (sent?.sha256 ?? publishRestrictedNodes()) === sha256;
      return [clusterInfoFor(nodeId, isCurrent ? settings() : clusterInfo())];
    },
    onNodeChanged(node) {
      const previous = nodeDirectory.live(node.id);
      const isUntrusted = previous?.isUntrusted ?? false;
      const isChanged =
        previous?.name !== node.name || previous.isOutbound !== (node.outbound !== undefined);
      nodeDirectory.update(node);
      const isRemoved = node.state === 'removed';
      const isTrustChanged = isUntrusted !== (node.isUntrusted ?? false);
      if (isRemoved || isTrustChanged) publishRestrictedNodes();
      // The message makes the node renew a certificate that no longer matches its name or trust.
      if (isChanged || isTrustChanged) links.get(node.id)?.send(clusterInfoFor(node.id));
      if (isRemoved) metrics.forget(node.id);
    },
  };
  const leave = (caller: Caller, acceptance: LossAcceptance) =>
    leaveCluster(caller, acceptance, deps);
  const previewRemoval = (caller: Caller, share: string | undefined) =>
    previewOwnRemoval(caller, share, deps);
  return { ...module, metrics, clusterInfo, broadcastClusterInfo, leave, previewRemoval };
}
