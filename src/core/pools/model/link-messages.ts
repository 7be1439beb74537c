/** The messages with which the controller uses a provider. None of them carries a command or an argument. */
import { Type } from '../../../lib/schema.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';
import { poolLimits } from '../limits.ts';
import { PoolOffer } from './definition.ts';

/** The messages by type. */
export const poolMessages = defineMessages({
  /** Requests the size and the machine shape that the node's owner has defined for a pool. */
  pool_offer_request: { data: { pool: text(64) }, response: PoolOffer },

  /** Calls a pool's provider. While the call is `running`, `poll` with the same id waits for it. */
  pool_call_request: {
    data: {
      call_id: text(64),
      pool: text(64),
      operation: Type.Enum(['start', 'list', 'stop', 'poll']),
      worker: Type.Optional(text(64)),
      join_code: Type.Optional(text(4096)),
    },
    response: Type.Object({
      state: Type.Enum(['running', 'done', 'failed']),
      output: text(poolLimits.providerOutputLengthMax),
      /** For `list`: the workers that are queued, running or still stopping. */
      workers: Type.Array(text(64), { maxItems: 2 * poolLimits.poolWorkersMax }),
    }),
  },
});
