/** Control link messages for looking up images, and copying them between nodes. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Count, Type } from '../../../lib/schema.ts';
import { defineMessages, Id, text } from '../../../platform/link/model/define-messages.ts';

const Digest = Type.String({ pattern: '^sha256:[0-9a-f]{64}$' });
const serviceTag = {
  service: text(taskLimits.taskNameLengthMax),
  name: text(taskLimits.pathLengthMax),
};

/** The messages by type. */
export const imageMessages = defineMessages({
  /** Requests the digest of the node's image with this name. */
  image_info_request: {
    data: {
      name: text(taskLimits.pathLengthMax),
    },
    /** `digest` is null if the node does not have the image. */
    response: Type.Object({
      digest: Type.Union([Digest, Type.Null()]),
      size_bytes: Count,
    }),
  },

  /** See `NodeImages.resolveTag`. */
  image_tag_request: {
    data: serviceTag,
    response: Type.Object({
      image: Type.Union([
        Type.Object({
          digest: Digest,
          source: Type.Enum(['engine', 'retagged', 'service']),
          previous: Type.Optional(Digest),
        }),
        Type.Null(),
      ]),
    }),
  },

  /** See `NodeImages.renewTag`. */
  image_tag_renew: {
    data: {
      ...serviceTag,
      source: Type.Union([Type.Enum(['machine', 'registry']), Type.Object({ digest: Digest })]),
    },
    response: Type.Object({}),
  },

  /** Requests an upload of an image over HTTPS to `/internal/streams/{stream_id}`. */
  image_request: {
    data: {
      name: text(taskLimits.pathLengthMax),
      stream_id: Id,
    },
  },
});
