/** Control link messages for terminals and port forwarding. */

import { ExecSettings } from '../../../domain/tasks/exec-settings.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Type } from '../../../lib/schema.ts';
import {
  AttemptRef,
  defineMessages,
  Epoch,
  Id,
  text,
} from '../../../platform/link/model/define-messages.ts';

/** The messages by type. */
export const terminalMessages = defineMessages({
  /**
   * Requests a terminal in an attempt or, without a task, on the node itself. The worker connects
   * back with a WebSocket to `/internal/terminals/{terminal_id}`.
   */
  terminal_request: {
    data: {
      terminal_id: Id,
      task_id: Type.Optional(Id),
      attempt: Type.Optional(Epoch),
      /** Executable and arguments. An empty list starts a shell. */
      command: Type.Array(text(taskLimits.terminalCommandLengthMax), {
        maxItems: taskLimits.terminalArgumentsMax,
      }),
      settings: Type.Optional(ExecSettings),
      /** Connect to the serial console of the attempt's microVM. */
      console: Type.Optional(Type.Boolean()),
      /** Run the command with pipes instead of a terminal. */
      pipes: Type.Optional(Type.Boolean()),
      columns: Type.Integer({ minimum: 1, maximum: taskLimits.terminalDimensionMax }),
      rows: Type.Integer({ minimum: 1, maximum: taskLimits.terminalDimensionMax }),
      /** The caller and its source address, for the node's log. */
      actor: text(256),
      source: text(256),
    },
  },

  /**
   * Requests a connection to a port of an attempt. The worker connects back with a WebSocket to
   * `/internal/connections/{connection_id}`.
   */
  connection_request: {
    data: {
      ...AttemptRef,
      connection_id: Id,
      /** A name from the spec, or a number. */
      port: text(taskLimits.portNameLengthMax),
      /** Send `connectedMessage` before any data. */
      confirm: Type.Optional(Type.Boolean()),
      /** The node's address. If set, the node also offers the client a direct connection there. */
      direct_host: Type.Optional(text(256)),
    },
  },
});
