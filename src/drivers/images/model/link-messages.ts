/** Control link messages for copying images between nodes. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Count, Type } from '../../../lib/schema.ts';
import { defineMessages, Id, text } from '../../../platform/link/model/define-messages.ts';

/** The messages by type. */
export const imageMessages = defineMessages({
  /** Requests the digest of the node's image with this name. */
  image_info_request: {
    data: {
      name: text(taskLimits.pathLengthMax),
    },
    /** `digest` is null if the node does not have the image. */
    response: Type.Object({
      digest: Type.Union([Type.String({ pattern: '^sha256:[0-9a-f]{64}$' }), Type.Null()]),
      size_bytes: Count,
    }),
  },

  /** Requests an upload of an image over HTTPS to `/internal/streams/{stream_id}`. */
  image_request: {
    data: {
      name: text(taskLimits.pathLengthMax),
      stream_id: Id,
    },
  },
});
