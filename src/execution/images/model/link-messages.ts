/** Control link messages for looking up images, and copying them between nodes. */

import { apiRoles } from '../../../domain/roles.ts';
import { BuildOptions } from '../../../domain/runtimes/build-options.ts';
import { isolationNames } from '../../../domain/runtimes/isolation.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Sha256 } from '../../../domain/tasks/spec.ts';
import { Count, optional, Type } from '../../../lib/schema.ts';
import { defineMessages, Id, text } from '../../../platform/link/model/define-messages.ts';

const Digest = Type.String({ pattern: '^sha256:[0-9a-f]{64}$' });
const Renewal = Type.Union([Type.Enum(['machine', 'registry']), Type.Object({ digest: Digest })]);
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
      source: Renewal,
    },
    response: Type.Object({}),
  },

  /** Starts to fetch an image that a replica will need. The request is repeated until the image is ready. */
  image_prepare: {
    data: {
      name: text(taskLimits.pathLengthMax),
      isolation: Type.Enum([...isolationNames]),
      account: text(512),
      role: Type.Enum([...apiRoles]),
      prefers_local: Type.Boolean(),
      ...optional({
        service: serviceTag.service,
        renewal: Renewal,
        login: text(64 << 10),
        archive: Type.Object({ sha256: Sha256, size_bytes: Count }),
        build: BuildOptions,
        /** Stands in for the id of a task when the node requests the image from another node. */
        permit: Id,
      }),
    },
    /** `progress` is null once the image is ready. */
    response: Type.Object({ progress: Type.Union([Type.String(), Type.Null()]) }),
  },

  /** See `NodeImages.keep`. */
  kept_images: {
    data: {
      images: Type.Array(
        Type.Object({
          name: text(taskLimits.pathLengthMax),
          account: text(512),
          ...optional({ archive: Sha256 }),
        }),
      ),
    },
    isResentOnRegister: true,
  },

  /** Requests an upload of an image over HTTPS to `/internal/streams/{stream_id}`. */
  image_request: {
    data: {
      name: text(taskLimits.pathLengthMax),
      stream_id: Id,
    },
  },
});
