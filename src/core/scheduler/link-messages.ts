/** Control link messages for attempts and their output. */

import { clusterLimits } from '../../domain/cluster/limits.ts';
import { ShareUser } from '../../domain/nodes/share-identity.ts';
import { apiRoles } from '../../domain/roles.ts';
import { CheckpointContent } from '../../domain/tasks/checkpoint.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { logNames } from '../../domain/tasks/log-times.ts';
import { Rendezvous } from '../../domain/tasks/multi-node.ts';
import { AttemptOutcome, Readiness, RetainedFileList } from '../../domain/tasks/outcome.ts';
import { ReceivedInput } from '../../domain/tasks/received-inputs.ts';
import { Sha256, VolumeName } from '../../domain/tasks/spec.ts';
import { RequestId, traceStateLengthMax } from '../../lib/request-context.ts';
import { Type, type Wire } from '../../lib/schema.ts';
import {
  AttemptRef,
  defineMessages,
  Id,
  SafeCount,
  text,
} from '../../platform/link/model/define-messages.ts';

export const interruptionLengthMax = 512;

const AttemptRefs = Type.Array(Type.Object(AttemptRef), { maxItems: taskLimits.pageSizeMax });

/**
 * Selects files in the working directory of a finished attempt. A node retains that directory if
 * some of the attempt's outputs did not reach the controller. For a running attempt, it selects the
 * files as they are now.
 */
const RetainedFileSelector = {
  ...AttemptRef,
  path: text(taskLimits.pathLengthMax),
  /**
   * If true, `path` is a pattern and the matches are sent as one archive. Otherwise it names one
   * file.
   */
  packed: Type.Boolean(),
};

/** What an attempt runs and reserves, according to its node. */
const AttemptSummary = Type.Object({
  ...AttemptRef,
  title: text(256),
  milli_cpus: SafeCount,
  memory_bytes: SafeCount,
});
export type AttemptSummary = Wire<typeof AttemptSummary>;

/** The messages by type. */
export const taskMessages = defineMessages({
  task_assign: {
    data: {
      task: Type.Object({
        ...AttemptRef,
        task_type: text(32),
        priority: Type.Integer({ minimum: 1, maximum: 4 }),
        /** Wall-clock limit of the attempt in milliseconds, or null for no limit. */
        timeout: Type.Union([Type.Integer({ minimum: 1 }), Type.Null()]),
        /** The task spec (see spec.ts), already validated by the controller. */
        payload: Type.Unknown(),
        requirements: Type.Unknown(),
        environment: Type.Record(Type.String(), Type.String()),
        lease_ms: Type.Integer({ minimum: 1 }),
        /** UUIDs of the GPUs reserved for the attempt. */
        gpus: Type.Optional(Type.Array(text(96), { maxItems: clusterLimits.devicesPerNodeMax })),
        /**
         * The account of the task's owner. Each account has its own cache directories on a node.
         * The value is unique even if an account name is reused.
         */
        account: Type.Optional(text(512)),
        /** See `Assignment`. */
        share_rights: Type.Optional(text(64)),
        /** The volumes that an earlier attempt has used. The node must not create them again. */
        existing_volumes: Type.Optional(Type.Array(VolumeName)),
        /** See `HostPathTerms`. */
        host_paths: Type.Optional(
          Type.Object({
            existing: Type.Array(Type.String()),
            users: Type.Optional(Type.Record(Type.String(), ShareUser)),
            unlocked: Type.Optional(Type.Unsafe<readonly string[]>(Type.Array(Type.String()))),
            omitted: Type.Optional(Type.Unsafe<readonly string[]>(Type.Array(Type.String()))),
            refusal: Type.Optional(Type.String()),
          }),
        ),
        /** The attempt may share a sandbox with others that have the same value and account. */
        series: Type.Optional(text(64)),
        /** How many of the last `inputs` come from the task's item, and not from its job array. */
        own_inputs: Type.Optional(Type.Integer({ minimum: 1 })),
        /** The service whose replica this is. The node keeps the files that it writes. */
        service_id: Type.Optional(text(64)),
        /** Attempts with the same value share one reservation, and must run one at a time. */
        bundle: Type.Optional(text(96)),
        /** How long the attempt may wait in its bundle. Default: `taskLimits.bundleWaitMsMax`. */
        bundle_wait_ms: Type.Optional(SafeCount),
        /** How many earlier attempts of the task were given back without having started. */
        given_back: Type.Optional(SafeCount),
        /** Why the last attempt that ran lost its node or a share. */
        interruption: Type.Optional(text(interruptionLengthMax)),
        /** Present for a rank of a multi-node job. */
        rendezvous: Type.Optional(Rendezvous),
        /** The role of the task's owner. Absent means submitter. */
        role: Type.Optional(Type.Enum([...apiRoles])),
        /** See `Assignment`. */
        has_host_network: Type.Optional(Type.Boolean()),
        /** See `Assignment`. */
        is_untrusted: Type.Optional(Type.Boolean()),
        /** The API request that created the task. */
        request_id: Type.Optional(RequestId),
        /** The W3C trace context of the attempt's process. */
        traceparent: Type.Optional(text(55)),
        tracestate: Type.Optional(text(traceStateLengthMax)),
      }),
    },
    isResentOnRegister: true,
  },

  task_accepted: {
    data: AttemptRef,
  },

  task_rejected: {
    data: { ...AttemptRef, reason: text(4096) },
  },

  task_progress: {
    data: {
      ...AttemptRef,
      /**
       * Sent once, when the process starts. Milliseconds since the Unix epoch on the worker's clock.
       */
      started_at: Type.Optional(Type.Number()),
      /** True with the start of a setup command, and false once the task's own command has followed it. */
      is_preparing: Type.Optional(Type.Boolean()),
      /** Sent on every change, for tasks that listen on ports. */
      readiness: Type.Optional(Readiness),
      percent: Type.Optional(Type.Number({ minimum: 0, maximum: 100 })),
      message: Type.Optional(text(4096)),
      metrics: Type.Optional(
        Type.Object({
          cpu_time: Type.Optional(Type.Number()),
          memory_peak: Type.Optional(Type.Number()),
        }),
      ),
    },
  },

  task_result: {
    data: {
      ...AttemptRef,
      /**
       * How the attempt ended. `lost` means that the outcome is unknown, because the attempt's
       * runner process was killed, the lease expired or the machine restarted. `returned` means
       * that the machine's owner stopped lending it to the cluster, that the attempt waited too long in
       * its bundle, or that it was recalled. `preempted` follows `task_preempt`.
       */
      status: Type.Enum([
        'completed',
        'failed',
        'cancelled',
        'timeout',
        'lost',
        'returned',
        'preempted',
      ]),
      execution_time: Type.Number({ minimum: 0 }),
      result: AttemptOutcome,
    },
  },

  task_cancel: {
    data: {
      ...AttemptRef,
      signal: Type.Enum(['SIGTERM', 'SIGKILL', 'SIGINT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2']),
      /** The attempt has been superseded. The worker stops it and reports no result. */
      stale: Type.Optional(Type.Boolean()),
      /** The API request that cancelled the task. */
      request_id: Type.Optional(RequestId),
    },
  },

  /** Stops a `preemptible` attempt with SIGTERM and its grace period, unless it is already stopping. */
  task_preempt: {
    data: { ...AttemptRef, reason: text(4096) },
  },

  /** Makes the node give an attempt back, unless it has already launched the task's own command. */
  task_recall: {
    data: { ...AttemptRef, reason: text(4096) },
  },

  /** Kills the account's installations and detached setup commands, which belong to no task. */
  builds_cancel: {
    data: { account: text(512) },
  },

  /** Gives a running attempt a longer timeout. The node stores it before it responds. */
  timeout_request: {
    data: { ...AttemptRef, timeout_ms: SafeCount },
    response: Type.Object({}),
  },

  /**
   * Requests one page of the files that a task's `task_inputs` select. Only the current attempt may send
   * this. `sha256` covers all pages.
   */
  task_inputs_request: {
    data: { ...AttemptRef, offset: SafeCount },
    response: Type.Object({
      inputs: Type.Array(ReceivedInput, { maxItems: taskLimits.receivedInputsMax }),
      total: Type.Integer({ minimum: 0, maximum: taskLimits.receivedInputsMax }),
      sha256: Sha256,
    }),
  },

  /** Reports that a rank of a multi-node job is prepared. The node repeats it until the rank may start. */
  rank_start_request: {
    data: AttemptRef,
    response: Type.Object({
      may_start: Type.Boolean(),
      /** The number of GPUs of each rank, in rank order. */
      gpu_counts: Type.Array(SafeCount, { maxItems: taskLimits.jobNodesMax }),
      /** The private key with which the ranks of an MPI job authenticate each other. All or none get it. */
      step_key: Type.Optional(text(1024)),
    }),
  },

  /** Requests the checkpoint of a task. Only the current attempt may send this. */
  checkpoint_request: {
    data: AttemptRef,
    response: CheckpointContent,
  },

  /**
   * Replaces the checkpoint of a task with `content`, whose files have been uploaded, or records why it
   * could not be saved. Only the current attempt may send this.
   */
  checkpoint_save_request: {
    data: {
      ...AttemptRef,
      content: Type.Optional(CheckpointContent),
      problem: Type.Optional(text(4096)),
      /** Files that were uploaded for saves that did not complete. */
      abandoned: Type.Array(Sha256, { maxItems: taskLimits.snapshotFilesMax }),
    },
    response: Type.Object({}),
  },

  /** Requests a summary of each attempt on the node. The controller uses it to describe orphans. */
  attempt_list_request: {
    data: {},
    response: Type.Object({
      attempts: Type.Array(AttemptSummary, { maxItems: taskLimits.attemptsPerNodeMax * 8 }),
    }),
  },

  /** Requests an upload of an attempt's output over HTTPS to `/internal/streams/{stream_id}`. */
  log_request: {
    data: {
      ...AttemptRef,
      stream_id: Id,
      stream: Type.Enum([...logNames]),
      offset_bytes: SafeCount,
      /** Starts this many bytes before the current end, if that is later than `offset_bytes`. */
      tail_bytes: Type.Optional(SafeCount),
      follow: Type.Boolean(),
    },
  },

  /**
   * Requests a list of the files that the node retained because it could not upload an attempt's
   * outputs. The `ack` contains a `RetainedFileList`.
   */
  retained_list_request: {
    data: RetainedFileSelector,
    response: RetainedFileList,
    isListing: true,
  },

  /** Requests an upload of the retained files over HTTPS to `/internal/streams/{stream_id}`. */
  retained_files_request: {
    data: {
      ...RetainedFileSelector,
      stream_id: Id,
    },
  },

  /**
   * Lists attempts whose results the node keeps as only copies. The response has those that were fetched,
   * replaced or removed, whose files are then by-products.
   */
  only_copies_request: {
    data: { attempts: AttemptRefs },
    response: Type.Object({ released: AttemptRefs }),
  },

  /** The task was deleted, so the node deletes everything that it retains for the attempt. */
  attempt_deleted: {
    data: AttemptRef,
  },
});
