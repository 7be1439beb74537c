/** The messages with which the controller requests a node's daemon log. */

import { taskLimits } from '../../domain/tasks/limits.ts';
import { logLevels } from '../../lib/log-line.ts';
import { RequestId } from '../../lib/request-context.ts';
import { Type } from '../../lib/schema.ts';
import { defineMessages, Id, SafeCount } from '../../platform/link/model/define-messages.ts';

/** The messages by type. */
export const nodeLogMessages = defineMessages({
  /** Requests an upload of the daemon log as JSON lines to `/internal/streams/{stream_id}`. */
  node_log_request: {
    data: {
      stream_id: Id,
      level: Type.Enum([...logLevels]),
      since_ms: Type.Optional(SafeCount),
      lines: Type.Integer({ minimum: 0, maximum: taskLimits.logLinesShownMax }),
      follow: Type.Boolean(),
      /** Selects only the lines of this API request. */
      request_id: Type.Optional(RequestId),
    },
    offlineSuggestion: 'read the log locally on that node: muster logs',
  },
});
