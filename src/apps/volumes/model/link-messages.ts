/** Control link messages for volumes and caches. */

import { KnownService, ReplicaVolume } from '../../../domain/tasks/replica-files.ts';
import { VolumeName } from '../../../domain/tasks/spec.ts';
import { VolumeJob } from '../../../execution/volumes/model/jobs.ts';
import { Type } from '../../../lib/schema.ts';
import { defineMessages, Id, text } from '../../../platform/link/model/define-messages.ts';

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

  /** From a node: its daemon is about to stop, so its absence will not be a failure. */
  node_departure: {
    /** The machine shuts down, so applications with automatic failover should move first. */
    data: { hands_over: Type.Boolean() },
    /** The node repeats the request until no application is left to move. */
    response: Type.Object({ is_done: Type.Boolean() }),
  },

  /** Lists every `container_id` whose files the node must keep. It deletes those of all others. */
  kept_containers: {
    data: {
      ids: Type.Array(Id),
      /** Likewise, the ids of the services whose replicas' files the node must keep. */
      services: Type.Optional(Type.Array(Id)),
    },
    isResentOnRegister: true,
  },

  /** Lists the services for whose replicas the node creates volumes. */
  known_services: {
    data: { services: Type.Array(KnownService) },
    isResentOnRegister: true,
  },

  /** From a node: it has such a volume. The node repeats this after each registration. */
  replica_volume: {
    data: ReplicaVolume.properties,
    response: Type.Object({}),
  },

  /** Requests deletion of an account's cache. Confirmed by an `ack`. */
  cache_deleted: {
    data: { account: text(512), name: VolumeName },
    response: Type.Object({}),
  },
});
