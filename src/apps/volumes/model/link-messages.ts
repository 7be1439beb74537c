/** Control link messages for volumes and caches. */

import { apiRoles } from '../../../domain/roles.ts';
import { BuildOptions } from '../../../domain/runtimes/build-options.ts';
import { isolationNames } from '../../../domain/runtimes/isolation.ts';
import { Sha256, VolumeName } from '../../../domain/tasks/spec.ts';
import { VolumeJob } from '../../../execution/volumes/model/jobs.ts';
import { optional, Type } from '../../../lib/schema.ts';
import { defineMessages, Id, text } from '../../../platform/link/model/define-messages.ts';
import { WriterLease } from './writer-leases.ts';

/** The messages by type. */
export const volumeMessages = defineMessages({
  /** Requests deletion of an unused volume's files. Confirmed by an `ack`. */
  volume_deleted: {
    data: { name: VolumeName },
    response: Type.Object({}),
  },

  /**
   * Requests a job. The node reads any input from `/internal/volume-inputs/{stream_id}`, and uploads the
   * output to `/internal/streams/{stream_id}`.
   */
  volume_job: {
    data: {
      job: VolumeJob,
      stream_id: Id,
      /** On whose behalf the job uses host paths. A share with `--user` must admit all of them. */
      accounts: Type.Optional(Type.Array(text(512))),
    },
  },

  /** Starts to fetch an image that a failover would need. The request is repeated until it is ready. */
  image_prepare: {
    data: {
      name: text(4096),
      isolation: Type.Enum([...isolationNames]),
      account: text(512),
      role: Type.Enum([...apiRoles]),
      ...optional({
        login: text(64 << 10),
        archive: Type.Object({ sha256: Sha256, size_bytes: Type.Integer({ minimum: 0 }) }),
        build: BuildOptions,
      }),
    },
    response: Type.Object({ is_ready: Type.Boolean() }),
  },

  /** Lists the leases of which the node is the source or a witness. The `ack` follows their save. */
  writer_leases: {
    data: { leases: Type.Array(WriterLease) },
    response: Type.Object({}),
    isResentOnRegister: true,
  },

  /** Requests when a witness last renewed a lease. */
  writer_lease_check: {
    data: { id: Id },
    response: Type.Object({
      /** The time since the last renewal. Null if that renewal has no end. */
      age_ms: Type.Union([Type.Number({ minimum: 0 }), Type.Null()]),
    }),
  },

  /** Lists every `container_id` whose files the node must keep. It deletes those of all others. */
  kept_containers: {
    data: { ids: Type.Array(Id) },
    isResentOnRegister: true,
  },

  /** Requests deletion of an account's cache. Confirmed by an `ack`. */
  cache_deleted: {
    data: { account: text(512), name: VolumeName },
    response: Type.Object({}),
  },
});
