/** Controller module for nodes: their endpoints, their metrics and the `cluster_info` they receive. */

import type { Audit } from '../../accounts/controller/audit.ts';
import type { Identities } from '../../accounts/controller/identities.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import { type ControllerSet, fieldsOf } from '../controllers/model/controller-set.ts';
import type { Enrolment } from '../enrolment/controller/enrolment.ts';
import { type ClusterFacts, factsFor } from '../enrolment/model/join-messages.ts';
import type { ClusterCa } from '../pki/controller.ts';
import { nodes as nodeEndpoints } from './api.ts';
import { NodeMetrics } from './controller/metrics.ts';
import { leaveCluster, nodeOperations } from './controller/operations.ts';

export interface NodesAdapters {
  /** The gossip encryption keys, primary first. Empty if gossip is not encrypted. */
  gossipKeys(): readonly string[];
}

interface NodesDeps {
  readonly ca: ClusterCa;
  readonly enrolment: Enrolment;
  readonly identities: Identities;
  readonly audit: Audit;
  readonly queue: Queue;
  controllerSet(): ControllerSet;
}

export function nodesModule(context: ControllerContext & NodesAdapters, deps: NodesDeps) {
  const { clock } = context;
  const { ca, enrolment, queue } = deps;
  const { links } = queue;
  const metrics = new NodeMetrics({
    clock,
    requestMetrics: (nodeId, data) =>
      links.get(nodeId)?.send({ message_type: 'metrics_request', data }),
  });

  /** What every member needs to know about the cluster. */
  function clusterInfo(): ClusterFacts {
    const [key = '', ...others] = context.gossipKeys();
    return {
      ...fieldsOf(deps.controllerSet()),
      gossip_key: key,
      other_gossip_keys: others,
      removed_nodes: enrolment.revocations.removedNodeIds(),
      untrusted_nodes: enrolment.untrustedNodeIds(),
      ...ca.facts,
    };
  }

  function broadcastClusterInfo(): void {
    const facts = clusterInfo();
    for (const nodeId of links.nodeIds) links.get(nodeId)?.send(clusterInfoFor(nodeId, facts));
  }

  /** The `cluster_info` message for one node, which also carries that node's name. */
  function clusterInfoFor(nodeId: string, facts = clusterInfo()): OutgoingMessage {
    const node = enrolment.node(nodeId);
    const data = node ? { ...factsFor(node, facts), node_name: node.name } : facts;
    return { message_type: 'cluster_info', data };
  }

  const module: ControllerModule = {
    addEndpoints: (endpoints) =>
      endpoints.add(nodeEndpoints, nodeOperations({ ...deps, clock, metrics, links })),
    onRegister: (nodeId) => [clusterInfoFor(nodeId)],
    onMemberChanged(node) {
      const previous = queue.dispatcher.node(node.id);
      const isUntrusted = previous?.isUntrusted ?? false;
      const isChanged =
        previous?.name !== node.name || previous.isOutbound !== (node.outbound !== undefined);
      queue.memberChanged(node);
      if (isUntrusted !== (node.isUntrusted ?? false)) broadcastClusterInfo();
      if (isChanged) links.get(node.id)?.send(clusterInfoFor(node.id));
      if (node.state !== 'removed') return;
      metrics.forget(node.id);
      if (node.isEphemeral) return;
      // The other nodes must reject the removed node from now on.
      broadcastClusterInfo();
    },
  };
  const leave = (caller: Caller) => leaveCluster(caller, deps);
  return { ...module, metrics, clusterInfo, broadcastClusterInfo, leave };
}
