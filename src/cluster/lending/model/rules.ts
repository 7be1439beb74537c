import { formatDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { type Static, type TSchema, Type } from '../../../lib/schema.ts';
import { formatSize } from '../../../lib/size.ts';
import { WallMs } from '../../../lib/wall-time.ts';
import type { Resources } from '../../../tasks/model/placement/demand.ts';
import { Hours } from './hours.ts';

/** What happens to the tasks that run on a machine when it is not lent any more. */
export const closingWays = ['finish', 'pause', 'return'] as const;
export type ClosingWay = (typeof closingWays)[number];

/** Null: there is no such rule. */
function orNull<Schema extends TSchema & { readonly type: string }>(schema: Schema) {
  return Type.Unsafe<Static<Schema> | null>({ ...schema, type: [schema.type, 'null'] });
}

/** What can be lent at all, of any machine. */
export const lendable = { cpusMin: 0.1, cpusMax: 65_536, memoryBytesMin: 1 << 20 } as const;

const fields = {
  is_on: Type.Boolean({ description: 'false: not now, whatever else is said' }),
  hours: orNull(
    Type.String({
      minLength: 1,
      maxLength: limits.lendingHoursLengthMax,
      description: 'in its local time: `mon-fri 19:00-07:00, sat-sun`; null: at any time',
    }),
  ),
  mains_only: Type.Boolean({ description: 'not while it runs on its battery' }),
  battery_min: orNull(
    Type.Integer({ minimum: 1, maximum: 100, description: 'least charge, percent' }),
  ),
  temperature_max: orNull(
    Type.Integer({ minimum: 30, maximum: 120, description: 'of its processor, °C' }),
  ),
  idle_ms: orNull(
    Type.Integer({
      minimum: 60_000,
      maximum: 24 * 3_600_000,
      description: 'only when nobody has used the machine for so long',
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
  when_closed: Type.Enum([...closingWays], {
    description:
      'of running tasks: `finish` lets them end, `pause` stops them meanwhile, `return` has them started elsewhere',
  }),
  directories: Type.Unsafe<readonly string[]>(
    Type.Array(
      Type.String({ minLength: 1, maxLength: limits.pathLengthMax, pattern: '^/[^\\u0000]*$' }),
      {
        maxItems: limits.sharedDirectoriesMax,
        description: 'folders that tasks may read; only the owner changes this',
      },
    ),
  ),
  admins: Type.Boolean({
    description: 'may admins of the cluster change these rules, too? Only its owner changes this',
  }),
};

/** The rules of who lends a machine: when, and how much of it. Wire data, and the owner's file. */
export const LendingRules = Type.Object({
  ...fields,
  /** Earlier versions share none. */
  directories: Type.Optional(fields.directories),
  /** When `is_on: false` ends by itself; null: it does not. */
  off_until: orNull(WallMs),
});
export type LendingRules = Static<typeof LendingRules>;

/** What of the rules is to be different. */
export const LendingChange = Type.Object(
  {
    is_on: Type.Optional(fields.is_on),
    off_for_ms: Type.Optional(
      Type.Integer({
        minimum: 60_000,
        maximum: limits.timeoutMsMax,
        description: 'with `is_on: false`: lent again after so long',
      }),
    ),
    hours: Type.Optional(fields.hours),
    mains_only: Type.Optional(fields.mains_only),
    battery_min: Type.Optional(fields.battery_min),
    temperature_max: Type.Optional(fields.temperature_max),
    idle_ms: Type.Optional(fields.idle_ms),
    cpus: Type.Optional(fields.cpus),
    memory_bytes: Type.Optional(fields.memory_bytes),
    when_closed: Type.Optional(fields.when_closed),
    directories: Type.Optional(fields.directories),
    admins: Type.Optional(fields.admins),
  },
  { additionalProperties: false },
);
export type LendingChange = Static<typeof LendingChange>;

/** Lent at any time, as a whole. */
export const freelyLent: LendingRules = {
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
  admins: false,
};

/** How a machine is lent now, as it says itself: travels in `register` and `lending`. */
export const LendingState = Type.Object({
  is_open: Type.Boolean({ description: 'does it take new tasks?' }),
  reasons: Type.Array(Type.String({ maxLength: 512 }), {
    maxItems: 16,
    description: 'why not, in the words of the machine; empty while it does',
  }),
  /** When the clock changes that next; null: nobody can say. */
  next_change_at: orNull(WallMs),
  cpus: Type.Number({
    minimum: 0,
    maximum: lendable.cpusMax,
    description: 'CPUs lent while it does',
  }),
  memory_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
  rules: LendingRules,
});
export type LendingState = Static<typeof LendingState>;

/**
 * The rules with what is to be different. Throws INVALID_ARGUMENT for what makes no sense.
 * @param machine what there is to lend
 */
export function changedRules(
  rules: LendingRules,
  { off_for_ms: offForMs, ...change }: LendingChange,
  wallMs: number,
  machine: Resources,
): LendingRules {
  if (typeof change.hours === 'string') Hours.parse(change.hours);
  refuseTooMuch(change, machine);
  if (offForMs !== undefined && change.is_on !== false) {
    throw new MusterError('INVALID_ARGUMENT', 'only what is switched off comes back by itself', {
      details: `off_for_ms (${formatDuration(offForMs)}) goes with is_on: false`,
    });
  }
  const next = { ...rules, ...change };
  if (change.is_on === undefined) return next;
  return { ...next, off_until: offForMs === undefined ? null : wallMs + offForMs };
}

function refuseTooMuch({ cpus, memory_bytes: memoryBytes }: LendingChange, machine: Resources) {
  const cpusMax = machine.milliCpus / 1000;
  const memoryMax = machine.memoryBytes;
  if (typeof cpus === 'number' && cpus > cpusMax) {
    throw tooMuch(`${cpus} CPUs`, `it has ${cpusMax}`);
  }
  if (typeof memoryBytes === 'number' && memoryBytes > memoryMax) {
    throw tooMuch(`${formatSize(memoryBytes)} of memory`, `it has ${formatSize(memoryMax)}`);
  }
}

function tooMuch(what: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `the machine has no ${what} to lend`, {
    details,
    suggestion: 'lend less, or all of it',
  });
}
