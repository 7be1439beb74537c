/** Control link messages for node metrics. */

import { Type } from '../../../../lib/schema.ts';
import { defineMessages } from '../../../../platform/link/model/define-messages.ts';

/** The messages by type. */
export const inventoryMessages = defineMessages({
  /**
   * Requests a `metrics` message every `interval_ms` for the next `for_ms`, while a client is
   * watching.
   */
  metrics_request: {
    data: {
      interval_ms: Type.Integer({ minimum: 1000, maximum: 60_000 }),
      for_ms: Type.Integer({ minimum: 1000, maximum: 600_000 }),
    },
  },
});
