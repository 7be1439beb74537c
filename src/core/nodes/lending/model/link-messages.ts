/** Control link messages for lending. */

import { LendingChange } from '../../../../domain/nodes/lending-change.ts';
import { HostPath, LendingState } from '../../../../domain/nodes/lending-rules.ts';
import { Type } from '../../../../lib/schema.ts';
import { defineMessages, text } from '../../../../platform/link/model/define-messages.ts';

/** The messages by type. */
export const lendingMessages = defineMessages({
  /** Reports a change in the node's lending state. */
  lending: {
    data: LendingState.properties,
  },

  /** Changes a node's lending rules on behalf of an admin. The `ack` contains a `LendingState`. */
  lending_request: {
    data: {
      change: LendingChange,
      /** The caller and its source address, for the node's log. */
      actor: text(256),
      source: text(256),
    },
    response: LendingState,
    offlineSuggestion: 'change the lending settings locally on that node: muster lend set',
  },

  /** Describes paths of a managed machine for an admin's deployment. The `ack` has one entry for each. */
  path_request: {
    data: {
      paths: Type.Array(HostPath, { maxItems: 4096 }),
      /** Accept that the file systems which held these paths are no longer mounted. */
      forget_mounts: Type.Optional(Type.Boolean()),
    },
    response: Type.Array(
      Type.Object({
        real: HostPath,
        exists: Type.Boolean(),
        is_node_data: Type.Boolean(),
        is_home: Type.Boolean(),
        needs_bindfs: Type.Boolean(),
        nosuid_remedy: Type.Optional(Type.String()),
        needs_owner: Type.Optional(Type.Boolean()),
      }),
      { maxItems: 4096 },
    ),
  },
});
