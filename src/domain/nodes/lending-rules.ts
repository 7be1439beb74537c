/** Schemas of the lending rules and state. */

import { type Static, type TSchema, Type } from '../../lib/schema.ts';
import { WallMs } from '../../lib/wall-time.ts';
import { clusterLimits } from '../cluster/limits.ts';
import { taskLimits } from '../tasks/limits.ts';
import { type Serving, shareNamePattern, shareUserPattern } from './shares.ts';

/** What happens to running tasks when lending stops, from the most lenient to the strictest. */
export const closeActions = ['finish', 'pause', 'return'] as const;
export type CloseAction = (typeof closeActions)[number];

/** Makes a rule nullable. Null means that the rule is not set. */
function orNull<Schema extends TSchema & { readonly type: string }>(schema: Schema) {
  return Type.Unsafe<Static<Schema> | null>({ ...schema, type: [schema.type, 'null'] });
}

/** Bounds on the resources that any machine can lend. */
export const lendable = { cpusMin: 0.1, cpusMax: 65_536, memoryBytesMin: 1 << 20 } as const;

/** The ranges of the numeric rules, which both the API and the CLI check. */
export const ruleRanges = {
  battery: { min: 1, max: 100 },
  temperature: { min: 30, max: 120 },
  idle: { minMs: 60_000, maxMs: 24 * 3_600_000 },
  sleepAfter: { minMs: 10_000, maxMs: 24 * 3_600_000 },
} as const;

export const HostPath = Type.String({
  minLength: 1,
  maxLength: taskLimits.pathLengthMax,
  pattern: '^/[^\\u0000]*$',
});
const directoryList = (
  description: string,
  maxItems: number = clusterLimits.sharedDirectoriesMax,
) => Type.Unsafe<readonly string[]>(Type.Array(HostPath, { maxItems, description }));

export const projectNamePattern = '^[a-z0-9][a-z0-9_-]{0,127}$';

export const ruleFields = {
  is_on: Type.Boolean({ description: 'false turns lending off, regardless of the other rules' }),
  hours: orNull(
    Type.String({
      minLength: 1,
      maxLength: clusterLimits.lendingHoursLengthMax,
      description:
        'weekly hours in local time, such as `mon-fri 19:00-07:00, sat-sun`; null: always',
    }),
  ),
  mains_only: Type.Boolean({ description: 'lend only on mains power' }),
  battery_min: orNull(
    Type.Integer({
      minimum: ruleRanges.battery.min,
      maximum: ruleRanges.battery.max,
      description: 'minimum battery charge in percent',
    }),
  ),
  temperature_max: orNull(
    Type.Integer({
      minimum: ruleRanges.temperature.min,
      maximum: ruleRanges.temperature.max,
      description: 'maximum CPU temperature in °C',
    }),
  ),
  idle_ms: orNull(
    Type.Integer({
      minimum: ruleRanges.idle.minMs,
      maximum: ruleRanges.idle.maxMs,
      description: 'lend only after this long without user activity',
    }),
  ),
  sleep_after_ms: orNull(
    Type.Integer({
      minimum: ruleRanges.sleepAfter.minMs,
      maximum: ruleRanges.sleepAfter.maxMs,
      description: 'suspend the machine after this long without work or user activity; null: never',
    }),
  ),
  cpus: orNull(
    Type.Number({
      minimum: lendable.cpusMin,
      maximum: lendable.cpusMax,
      description: 'CPUs lent; null: all',
    }),
  ),
  memory_bytes: orNull(
    Type.Integer({
      minimum: lendable.memoryBytesMin,
      maximum: Number.MAX_SAFE_INTEGER,
      description: 'memory lent; null: all',
    }),
  ),
  when_closed: Type.Enum([...closeActions], {
    description:
      'running tasks either complete (`finish`), are suspended (`pause`) or are rescheduled (`return`)',
  }),
  directories: directoryList('directories that tasks may read'),
  writable_directories: directoryList('those of `directories` that tasks may also write to'),
  open_directories: directoryList('those of `directories` that contain no home directory'),
  single_writer_directories: directoryList(
    'those of `writable_directories` in which only one task at a time may write to a path',
  ),
  no_locks_directories: directoryList(
    'those of `writable_directories` in which writers may run together even if locks are unreliable',
  ),
  directory_inodes: Type.Record(HostPath, Type.String({ maxLength: 64 }), {
    additionalProperties: false,
    maxProperties: clusterLimits.sharedDirectoriesMax,
    description: 'identifies each of `writable_directories`, so that a substitute is detected',
  }),
  named_directories: Type.Record(Type.String({ pattern: shareNamePattern }), HostPath, {
    additionalProperties: false,
    maxProperties: clusterLimits.sharedDirectoriesMax,
    description:
      'maps the name of a file system that several nodes share to its entry in `directories`',
  }),
  served_directories: Type.Record(
    HostPath,
    Type.Unsafe<Serving>(
      Type.Object({
        inner_mount: Type.Optional(HostPath),
        obstacle: Type.Optional(
          Type.Object(
            { reason: Type.String({ maxLength: 512 }), writes_only: Type.Boolean() },
            { description: 'why other nodes cannot mount it, or cannot write to it' },
          ),
        ),
        users: Type.Optional(
          Type.Array(Type.String({ pattern: shareUserPattern }), {
            minItems: 1,
            maxItems: 64,
            description: 'the only users and API keys whose work may mount it',
          }),
        ),
      }),
    ),
    {
      additionalProperties: false,
      maxProperties: clusterLimits.sharedDirectoriesMax,
      description: 'those of the named directories that other nodes can mount',
    },
  ),
};

/**
 * The owner's rules for when and how much of a machine is lent. Sent on the wire and stored on
 * disk.
 */
export const LendingRules = Type.Object({
  ...ruleFields,
  /** Absent until the owner first shares a directory. */
  directories: Type.Optional(ruleFields.directories),
  writable_directories: Type.Optional(ruleFields.writable_directories),
  open_directories: Type.Optional(ruleFields.open_directories),
  single_writer_directories: Type.Optional(ruleFields.single_writer_directories),
  no_locks_directories: Type.Optional(ruleFields.no_locks_directories),
  directory_inodes: Type.Optional(ruleFields.directory_inodes),
  named_directories: Type.Optional(ruleFields.named_directories),
  served_directories: Type.Optional(ruleFields.served_directories),
  sleep_after_ms: Type.Optional(ruleFields.sleep_after_ms),
  /** When lending resumes after a timed pause (`is_on: false`). Null if no end time is set. */
  off_until: orNull(WallMs),
});
export type LendingRules = Static<typeof LendingRules>;

/** Rules that lend the whole machine at all times. */
export const unrestrictedLending: LendingRules = {
  is_on: true,
  off_until: null,
  hours: null,
  mains_only: false,
  battery_min: null,
  temperature_max: null,
  idle_ms: null,
  cpus: null,
  memory_bytes: null,
  when_closed: 'finish',
};

/** The lending state that a node reports in its `register` and `lending` messages. */
export const LendingState = Type.Object({
  is_lent: Type.Optional(
    Type.Boolean({ description: 'set on a lent machine, whose rules only its owner can change' }),
  ),
  is_open: Type.Boolean({ description: 'whether the node accepts new tasks' }),
  reasons: Type.Array(Type.String({ maxLength: 512 }), {
    maxItems: 16,
    description: 'why the node does not accept tasks; empty if it does',
  }),
  /** Time of the next scheduled change to `is_open`, or null if unknown. */
  next_change_at: orNull(WallMs),
  cpus: Type.Number({
    minimum: 0,
    maximum: lendable.cpusMax,
    description: 'CPUs lent while the node accepts tasks',
  }),
  memory_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
  rules: LendingRules,
});
export type LendingState = Static<typeof LendingState>;

/** The lowest cap. Below it, concurrent transfers could be idle for long enough to time out. */
export const transferBytesPerSecondMin = 16 << 10;
