/** Control link messages for served shares. */
import { taskLimits } from '../../domain/tasks/limits.ts';
import { Type } from '../../lib/schema.ts';
import { defineMessages, Id, text } from '../../platform/link/model/define-messages.ts';

const request = {
  task_id: Id,
  attempt: Type.Integer({ minimum: 1 }),
  source: text(taskLimits.pathLengthMax),
  writable: Type.Boolean(),
  create: Type.Boolean(),
};
const exported = { ticket: Type.String({ pattern: '^[0-9a-f]{32}$' }), is_file: Type.Boolean() };

/** The messages by type. */
export const shareMessages = defineMessages({
  /** Requests a ticket for one mount of an attempt that runs on the sender. */
  share_mount_request: {
    data: request,
    response: Type.Object({ ...exported, node_id: Id, node: text(256), gateway: text(262) }),
  },

  /** Makes the serving node start an SFTP server, to which the given node can open one tunnel. */
  share_export_request: {
    data: { ...request, node_id: Id, account: text(512) },
    response: Type.Object(exported),
  },

  /** Lists the attempts that may keep their tunnels to the node, as `TASK/ATTEMPT`. */
  share_attempts: {
    data: { attempts: Type.Array(text(96)) },
    isResentOnRegister: true,
  },
});
