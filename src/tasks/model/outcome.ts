import { limits } from '../../lib/limits.ts';
import { type Static, Type } from '../../lib/schema.ts';
import { OutputFile } from './spec.ts';

const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

/** What an attempt used. Absent numbers were not measured on that node. */
export const Usage = Type.Object({
  cpu_ms: Type.Optional(Type.Number({ minimum: 0 })),
  memory_peak_bytes: Type.Optional(Type.Number({ minimum: 0 })),
  /** Processes of it that the kernel killed for want of memory. */
  oom_kills: Type.Optional(Count),
  /** Its whole standard input, of which it has read nothing. */
  stdin_unread_bytes: Type.Optional(Count),
});
export type Usage = Static<typeof Usage>;

/** The end of one output stream, as it travels with the result. */
export const OutputTail = Type.Object({
  /** Bytes the attempt wrote to the stream in all. */
  size_bytes: Count,
  /** The last bytes (at most `limits.outputTailBytesMax`), base64. */
  tail_base64: Type.String({ maxLength: 2 * limits.outputTailBytesMax }),
});
export type OutputTail = Static<typeof OutputTail>;

/** How an attempt ended, in the words of the node that ran it. Wire data: travels in `task_result`. */
export const AttemptOutcome = Type.Object({
  /** Exit status 0–255; null when it never ran or was ended by a signal. */
  exit_code: Type.Union([Type.Integer({ minimum: 0, maximum: 255 }), Type.Null()]),
  /** Name of the signal that ended it, e.g. SIGKILL. */
  signal: Type.Optional(Type.String({ maxLength: 16 })),
  /** Why, when the exit status alone does not say: `OOM killed: …`, `timed out after 1m`. */
  reason: Type.Optional(Type.String({ maxLength: 4096 })),
  execution_ms: Type.Number({ minimum: 0 }),
  /** Isolation level that was really reached, 0–4. */
  isolation_level: Type.Optional(Type.Integer({ minimum: 0, maximum: 4 })),
  stdout: Type.Optional(OutputTail),
  stderr: Type.Optional(OutputTail),
  outputs: Type.Optional(Type.Array(OutputFile, { maxItems: limits.outputsListedMax })),
  /** The command came to a good end, and only files are missing: it is not run again for those. */
  lacks_outputs: Type.Optional(Type.Boolean()),
  usage: Type.Optional(Usage),
});
export type AttemptOutcome = Static<typeof AttemptOutcome>;

/** Files that a node keeps of an ended attempt. Wire data: answers `retained_list_request`. */
export const KeptFiles = Type.Object({
  /** The first of them, as many as there is room for. */
  files: Type.Array(
    Type.Object({ path: Type.String({ maxLength: limits.pathLengthMax }), size_bytes: Count }),
    { maxItems: limits.outputsListedMax },
  ),
  files_total: Count,
  /** What is sent when they are asked for. */
  stream_bytes: Count,
});
export type KeptFiles = Static<typeof KeptFiles>;

/** Only the facts, without the output. */
export function withoutTails(outcome: AttemptOutcome): AttemptOutcome {
  const { stdout: _stdout, stderr: _stderr, ...rest } = outcome;
  return rest;
}

/** What an attempt came to, in its own last words. */
export function lastWords({ exit_code: exitCode, signal, stderr, stdout }: AttemptOutcome): string {
  const tail = Buffer.from((stderr?.tail_base64 || stdout?.tail_base64) ?? '', 'base64');
  const [line = ''] = tail.toString().trimEnd().split('\n').slice(-1);
  const how = exitCode === null ? `was ended by ${signal}` : `ended with status ${exitCode}`;
  return line === '' ? `it ${how}` : `it ${how}: ${line.slice(-200)}`;
}

/** How an attempt that others use is doing, as its node finds by asking it. */
export const Readiness = Type.Object({
  is_ready: Type.Boolean(),
  /** Its ports on the loopback addresses of its node, by their names in the spec. */
  ports: Type.Record(Type.String(), Type.Integer({ minimum: 1, maximum: 65_535 })),
  /** Why it is not ready, for people. */
  reason: Type.Optional(Type.String({ maxLength: 1024 })),
});
export type Readiness = Static<typeof Readiness>;
