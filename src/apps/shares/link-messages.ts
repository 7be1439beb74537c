/** Control link messages for served shares. */

import { ShareUser } from '../../domain/nodes/share-identity.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { exportIdPattern } from '../../execution/mounts/model.ts';
import { Type } from '../../lib/schema.ts';
import { defineMessages, Id, text } from '../../platform/link/model/define-messages.ts';
import { serviceLimits } from '../services/limits.ts';

const request = {
  task_id: Id,
  attempt: Type.Integer({ minimum: 1 }),
  source: text(taskLimits.pathLengthMax),
  writable: Type.Boolean(),
  create: Type.Boolean(),
};
const exported = {
  export_id: Type.String({ pattern: exportIdPattern }),
  /** The source's real path in the share. Empty for the whole share. */
  subpath: Type.String({ maxLength: 4096 }),
  is_file: Type.Boolean(),
  allows_setgid: Type.Boolean(),
};
/** Each is `TASK/ATTEMPT`. */
const Attempts = Type.Array(text(96), { maxItems: serviceLimits.shareAttemptsPerRequestMax });

/** The messages by type. */
export const shareMessages = defineMessages({
  /** Requests the export for one mount of an attempt that runs on the sender. */
  share_mount_request: {
    data: request,
    response: Type.Object({ ...exported, node_id: Id, node: text(256), gateway: text(262) }),
  },

  /** Makes the serving node add the attempt to its export for the given node. */
  share_export_request: {
    data: { ...request, node_id: Id, account: text(512), user: ShareUser },
    response: Type.Object(exported),
  },

  /** Requests those attempts of the sender's exports that have ended. The `ack` has `EndedAttempts`. */
  share_attempts_request: {
    data: { attempts: Attempts },
    response: Type.Object({ settled: Attempts, abandoned: Attempts }),
  },
});
