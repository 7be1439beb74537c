/** Control link messages for lending. */

import { LendingChange } from '../../../../domain/nodes/lending-change.ts';
import { LendingState } from '../../../../domain/nodes/lending-rules.ts';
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
});
