/**
 * Schemas for what a node reports about an attempt: outcome, resource usage, output and readiness.
 */

import { pick } from '../../lib/pick.ts';
import { type Static, Type } from '../../lib/schema.ts';
import { figureLimits } from './figures.ts';
import { TreeMetadata } from './file-tree.ts';
import { lastErrorOf } from './last-error.ts';
import { taskLimits } from './limits.ts';
import { Listeners } from './listeners.ts';
import { markBytes, resultMarksMax } from './log-times.ts';
import { OutputFile, Sha256 } from './spec.ts';
import type { AttemptState } from './states.ts';

const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

/** Resource usage of an attempt. A field is absent if the node did not measure it. */
export const Usage = Type.Object({
  cpu_ms: Type.Optional(Type.Number({ minimum: 0 })),
  memory_peak_bytes: Type.Optional(Type.Number({ minimum: 0 })),
  /** The largest sample of the memory that no file backs, including the part that is in swap. */
  anon_peak_bytes: Type.Optional(Type.Number({ minimum: 0 })),
  /** The largest sample of the memory of the attempt's processes on one GPU. */
  gpu_memory_peak_bytes: Type.Optional(Count),
  /** The mean utilisation of the attempt's GPUs, in percent. It includes the tasks that shared them. */
  gpu_utilization: Type.Optional(Type.Number({ minimum: 0, maximum: 100 })),
  /** Number of the attempt's processes that the kernel's OOM killer terminated. */
  oom_kills: Type.Optional(Count),
  /** Size of the standard input, if the attempt read none of it. */
  stdin_unread_bytes: Type.Optional(Count),
  /** Present if the attempt is known to have read some of its standard input. */
  stdin_read: Type.Optional(Type.Literal(true)),
});
export type Usage = Static<typeof Usage>;

/** The tail of stdout or stderr, which is sent with the result. */
export const OutputTail = Type.Object({
  /** Total number of bytes that the attempt wrote to the stream. */
  size_bytes: Count,
  /** The last bytes (at most `taskLimits.outputTailBytesMax`), base64. */
  tail_base64: Type.String({ maxLength: 2 * taskLimits.outputTailBytesMax }),
  /** For a stdout that is longer than its tail: the blob that holds all of it. See results.ts. */
  sha256: Type.Optional(Sha256),
  /** Set if the tail is a whole stdout that is a result, and not the log of a service. */
  is_result: Type.Optional(Type.Boolean()),
  /** The figures of a stdout as a JSON object, if they precede its tail. See figures.ts. */
  figures_json: Type.Optional(Type.String({ maxLength: figureLimits.jsonLengthMax })),
  /** See log-times.ts. Absent if all output was written just before the end. */
  times_base64: Type.Optional(Type.String({ maxLength: 2 * resultMarksMax * markBytes })),
});
export type OutputTail = Static<typeof OutputTail>;

/** Milliseconds since 1970 on the node's clock, up to the last time that a `Date` can represent. */
const NodeTime = Type.Integer({ minimum: 0, maximum: 8.64e15 });

/** A node's signature on a receipt, and the signed facts that are not elsewhere in the task record. */
const StoredReceipt = Type.Object({
  /** Absent in the first format, which lists the standard output as a subject. */
  version: Type.Optional(Type.Literal(2)),
  started_at: NodeTime,
  ended_at: NodeTime,
  stdout_sha256: Sha256,
  image_sha256: Type.Optional(Sha256),
  /** The hash of `receivedIdentity`. */
  received_sha256: Type.Optional(Sha256),
  /** The key of the spec's HMAC. It is not part of the receipt. */
  salt: Type.String({ maxLength: 64 }),
  /** Ed25519, base64. */
  signature: Type.String({ maxLength: 128 }),
});
export type ReceiptFacts = Omit<Static<typeof StoredReceipt>, 'signature'>;

const Transfer = Type.Object({ ms: Count, size_bytes: Type.Optional(Count) });

/** How long each file transfer of an attempt took. A transfer is absent if it was not needed. */
const Transfers = Type.Object({
  inputs: Type.Optional(Transfer),
  image: Type.Optional(Transfer),
  outputs: Type.Optional(Transfer),
});
export type Transfers = Static<typeof Transfers>;

/**
 * The causes of an attempt's failure that other code treats specially:
 * - `disk_full`: the command failed, because the disk of its node was full.
 * - `given_back`: the command never started, because the attempt waited in its bundle or was recalled.
 * - `image_not_found`: the registry does not have the image.
 * - `image_volumes`: the node refused a replica, because a `VOLUME` of its image has no storage.
 * - `not_started`: the command could not be executed.
 * - `out_of_gpu_memory`: a job lacked GPU memory that a neighbour held, or had no size to stay within.
 * - `out_of_memory`: a job without a memory limit was killed, because its node had no memory left.
 * - `packages_failed`: the node could not install the packages, and stderr is the installer's.
 * - `registry_login`: the registry requires a login for the image, which may also not exist.
 * - `setup_failed`: the setup command failed, and the exit status and output are those of that command.
 * - `share_lost`: the node abandoned a mount of a served share, whose export must now be revoked.
 * - `unhealthy`: the node stopped the attempt, because its health check had failed.
 */
export const attemptReasonCodes = [
  'disk_full',
  'given_back',
  'image_not_found',
  'image_volumes',
  'not_started',
  'out_of_gpu_memory',
  'out_of_memory',
  'packages_failed',
  'registry_login',
  'setup_failed',
  'share_lost',
  'unhealthy',
] as const;
export type AttemptReasonCode = (typeof attemptReasonCodes)[number];

export const shortages = ['memory', 'disk', 'gpu_memory'] as const;
export type Shortage = (typeof shortages)[number];

/** Returns the resource that the node lacked, if that has ended the attempt. */
export function shortageOf(outcome: AttemptOutcome | null): Shortage | null {
  if (outcome?.reason_code === 'disk_full') return 'disk';
  if (outcome?.reason_code === 'out_of_gpu_memory') return 'gpu_memory';
  return outcome?.reason_code === 'out_of_memory' ? 'memory' : null;
}

export const suggestionLengthMax = 1024;

/** Bounds `volume_paths`, so that the result fits into one message of the control link. */
const volumePathsMax = 64;
const volumePathLengthMax = 1024;

/** Returns the fields of an outcome for an attempt that was refused because of these `VOLUME` paths. */
export function refusalForVolumes(paths: readonly string[]) {
  const reported = paths
    .filter(({ length }) => length <= volumePathLengthMax)
    .slice(0, volumePathsMax);
  return { reason_code: 'image_volumes' satisfies AttemptReasonCode, volume_paths: reported };
}

/** Files that a task wrote but did not declare as outputs. Its node retains them. */
export const UndeclaredFiles = Type.Object({
  count: Count,
  /** The first paths. Empty if all files are hidden or are caches. */
  examples: Type.Array(Type.String({ maxLength: 200 }), { maxItems: 3 }),
});
export type UndeclaredFiles = Static<typeof UndeclaredFiles>;

export const OpenedPaths = Type.Array(Type.String({ maxLength: taskLimits.pathLengthMax }), {
  maxItems: taskLimits.openedPathsMax,
  description:
    'for a task with `sync` that returns files: the files that it opened, and the directories, with a final slash; absent if that is not known',
});

/** The result of collecting the files of a task with `output_changes`. */
export const ChangedFiles = Type.Object({
  problem: Type.Optional(
    Type.String({ maxLength: 1024, description: 'why the files have stayed on the node' }),
  ),
});

/** The results that could not be stored. The node keeps them until they are fetched or removed. */
export const OnlyOnNode = Type.Object({
  files: Type.Optional(Type.Boolean()),
  stdout: Type.Optional(Type.Boolean()),
});

/** The packages that an attempt ran with. */
export const InstalledPackages = Type.Object({
  /** Identifies the versions of all packages. */
  sha256: Sha256,
  count: Count,
  /** `NAME=VERSION` or `pip:NAME==VERSION`. If there are many, only those that the task has named. */
  versions: Type.Array(Type.String({ maxLength: 200 }), {
    maxItems: taskLimits.packageVersionsMax,
  }),
  /** The versions were chosen again, because an earlier one could no longer be downloaded. */
  is_replaced: Type.Optional(Type.Boolean()),
});
export type InstalledPackages = Static<typeof InstalledPackages>;

const items = (description: string) => Type.Integer({ minimum: 0, description });

export const BatchSummary = Type.Object(
  {
    items: items('the number of all items'),
    up_to_date: items('the items that `reuse` has skipped'),
    completed: items('the items whose results were saved'),
    failed: items('the items that have failed, or whose files could not be sent or saved'),
    cpu_ms: items('the CPU time of the items'),
  },
  { description: 'the totals of a task with `share_batch` that has run to its end' },
);
export type BatchSummary = Static<typeof BatchSummary>;

/** How an attempt ended, as reported by its node in `task_result`. */
export const AttemptOutcome = Type.Object({
  /** The exit status (0–255), or null if the process never ran or was killed by a signal. */
  exit_code: Type.Union([Type.Integer({ minimum: 0, maximum: 255 }), Type.Null()]),
  /** Name of the signal that killed the process, such as SIGKILL. */
  signal: Type.Optional(Type.String({ maxLength: 16 })),
  /** The cause, if the exit status does not explain it: `OOM killed: …`, `timed out after 1m`. */
  reason: Type.Optional(Type.String({ maxLength: 4096 })),
  /** An `AttemptReasonCode`. Other values are accepted, because a later release may add codes. */
  reason_code: Type.Optional(Type.String({ maxLength: 32 })),
  /** What the user can do about an attempt that did not start. */
  suggestion: Type.Optional(Type.String({ maxLength: suggestionLengthMax })),
  /** With the code `image_volumes`: the `VOLUME` paths that have no storage. */
  volume_paths: Type.Optional(
    Type.Array(Type.String({ maxLength: volumePathLengthMax }), { maxItems: volumePathsMax }),
  ),
  execution_ms: Type.Number({ minimum: 0 }),
  /** The isolation level that was actually applied, 0–4. */
  isolation_level: Type.Optional(Type.Integer({ minimum: 0, maximum: 4 })),
  /** True if other tasks of the same job array may have used the sandbox. */
  shared_sandbox: Type.Optional(Type.Boolean()),
  stdout: Type.Optional(OutputTail),
  stderr: Type.Optional(OutputTail),
  outputs: Type.Optional(Type.Array(OutputFile, { maxItems: taskLimits.outputsListedMax })),
  output_metadata: Type.Optional(TreeMetadata),
  /** The command succeeded but its output files were not stored. Such a task is not retried. */
  lacks_outputs: Type.Optional(Type.Boolean()),
  /** The node is certain that no command of the attempt has run. */
  never_launched: Type.Optional(Type.Boolean()),
  only_on_node: Type.Optional(OnlyOnNode),
  undeclared_files: Type.Optional(UndeclaredFiles),
  opened_paths: Type.Optional(OpenedPaths),
  /** Absent if the node has not looked for changed files. */
  changed_files: Type.Optional(ChangedFiles),
  usage: Type.Optional(Usage),
  packages: Type.Optional(InstalledPackages),
  batch: Type.Optional(BatchSummary),
  receipt: Type.Optional(StoredReceipt),
  /** Reported only for an item of a job array, and for an attempt that is part of a sampled trace. */
  transfers: Type.Optional(Transfers),
});
export type AttemptOutcome = Static<typeof AttemptOutcome> & {
  /** Set by the controller if an untrusted node has reported the outcome. */
  is_untrusted?: boolean;
  /** The attempt whose result a task with `reuse` has taken over. Only the controller sets this. */
  reused_from?: {
    readonly task_id: string;
    readonly attempt: number;
    /** The digest in that attempt's receipt. */
    readonly stdout_sha256?: string;
  };
  /**
   * Set by the controller while a rank of a multi-node job waits for the other ranks to end. `order` is the
   * number of ranks that ended earlier.
   */
  held?: { readonly state: Exclude<AttemptState, 'assigned' | 'running'>; readonly order: number };
};

/** The files that a node retains from an ended attempt. The response to `retained_list_request`. */
export const RetainedFileList = Type.Object({
  /** The files, truncated to fit in the message. `files_total` is the full count. */
  files: Type.Array(
    Type.Object({ path: Type.String({ maxLength: taskLimits.pathLengthMax }), size_bytes: Count }),
    { maxItems: taskLimits.outputsListedMax },
  ),
  files_total: Count,
  /** Size of the stream that a download of the files transfers. */
  stream_bytes: Count,
  /** Describes the matching entries that no download can contain, such as sockets. */
  omitted: Type.Optional(TreeMetadata.properties.omitted),
  /** Describes the matching regular files that the download lacks. */
  unreadable: Type.Optional(TreeMetadata.properties.omitted),
});
export type RetainedFileList = Static<typeof RetainedFileList>;

/** Returns the outcome without the stdout and stderr tails. */
export function withoutTails(outcome: AttemptOutcome): AttemptOutcome {
  const { stdout: _stdout, stderr: _stderr, ...rest } = outcome;
  return rest;
}

/** Describes how an attempt ended: its exit status or signal, and its last error. */
export function describeExit({
  exit_code: exitCode,
  signal,
  stderr,
  stdout,
}: AttemptOutcome): string {
  const tail = Buffer.from((stderr?.tail_base64 || stdout?.tail_base64) ?? '', 'base64');
  const error = lastErrorOf(tail.toString());
  const how = exitCode === null ? `was killed by ${signal}` : `exited with status ${exitCode}`;
  return error === null ? `the process ${how}` : `the process ${how}: ${error}`;
}

/** The parts of an outcome that classify a failure. They are small, and contain no output. */
export type ExitCause = Pick<
  AttemptOutcome,
  'exit_code' | 'signal' | 'reason_code' | 'suggestion' | 'volume_paths' | 'usage'
>;

export function exitCauseOf(outcome: AttemptOutcome): ExitCause {
  return pick(outcome, [
    'exit_code',
    'signal',
    'reason_code',
    'suggestion',
    'volume_paths',
    'usage',
  ]);
}

/** The readiness of an attempt that accepts connections, according to its node's health check. */
export const Readiness = Type.Object({
  is_ready: Type.Boolean(),
  /** The health check has failed too often. Absent while the attempt is still starting. */
  is_unhealthy: Type.Optional(Type.Boolean()),
  /** The attempt is not ready yet, but may get requests if no other replica is. See `servesWhileStarting`. */
  serves_while_starting: Type.Optional(Type.Boolean()),
  /** The spec selects the health check of the image, but the image has none. */
  lacks_check: Type.Optional(Type.Boolean()),
  /** Whether the attempt was started in its own network namespace. Absent means false. */
  has_own_network: Type.Optional(Type.Boolean()),
  /** The attempt's ports on the node's loopback addresses, by their names in the spec. */
  ports: Type.Record(Type.String(), Type.Integer({ minimum: 1, maximum: 65_535 })),
  /** Present if the attempt listens only on other ports than the one that its health check probes. */
  listening: Type.Optional(Listeners),
  /** Human-readable reason why the attempt is not ready. */
  reason: Type.Optional(Type.String({ maxLength: 1024 })),
});
export type Readiness = Static<typeof Readiness>;

/** The name of the task's standard output in a receipt. No output file can have it. */
export const stdoutName = '/dev/stdout';
