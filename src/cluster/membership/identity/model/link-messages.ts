/** Control link messages that keep a node informed about its cluster. */

import { ClusterFacts } from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { Type } from '../../../../lib/schema.ts';
import { defineMessages, text } from '../../../../platform/link/model/define-messages.ts';
import { RestrictedNodesChange } from './restricted-nodes.ts';

/** The messages by type. */
export const identityMessages = defineMessages({
  /** Cluster-wide settings that every node needs. Sent when a link opens and on every change. The lists of
   * removed and untrusted nodes are absent if the node's copy is current. */
  cluster_info: {
    data: {
      ...ClusterFacts.properties,
      /** The name of the receiving node. Absent means unchanged. */
      node_name: Type.Optional(text(clusterLimits.nodeNameLengthMax)),
    },
    isResentOnRegister: true,
  },

  /**
   * Changes the lists of removed and untrusted nodes. A node ignores this message on a replaced link,
   * because it could undo a newer change. The node then gets the full lists when it registers.
   */
  restricted_nodes_changed: { data: RestrictedNodesChange.properties, isResentOnRegister: true },
});
