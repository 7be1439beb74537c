/** Control link messages for volumes and caches. */

import { VolumeName } from '../../../domain/tasks/spec.ts';
import { VolumeJob } from '../../../drivers/volumes/model/jobs.ts';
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
    data: { job: VolumeJob, stream_id: Id },
  },

  /** Requests deletion of an account's cache. Confirmed by an `ack`. */
  cache_deleted: {
    data: { account: text(512), name: VolumeName },
    response: Type.Object({}),
  },
});
