/** The schema and validation of a change to the lending rules. */

import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { optional, type Static, Type } from '../../lib/schema.ts';
import { formatSize } from '../../lib/size.ts';
import { taskLimits } from '../tasks/limits.ts';
import { Hours } from './hours.ts';
import { ruleFields as fields, HostPath, type LendingRules } from './lending-rules.ts';
import type { Resources } from './resources.ts';
import { type Shares, shareNamePattern, shareUserPattern, unixOwnerPattern } from './shares.ts';

const ShareRequest = Type.Object(
  {
    path: HostPath,
    ...optional({
      write: Type.Boolean(),
      chown: Type.String({
        pattern: unixOwnerPattern,
        description: 'with `write`, the `USER[:GROUP]` that gets the directory if root owns it',
      }),
      no_locks: Type.Boolean({ description: 'allow writers that cannot lock each other out' }),
      name: Type.String({ pattern: shareNamePattern }),
      serve: Type.Boolean({ description: 'let other nodes mount the directory by its name' }),
      users: Type.Unsafe<readonly string[]>(
        Type.Array(Type.String({ pattern: shareUserPattern }), {
          minItems: 1,
          maxItems: 64,
          description: 'with `serve`, the only users and API keys whose work may mount it',
        }),
      ),
    }),
  },
  { additionalProperties: false, description: 'a directory to share with exactly these settings' },
);
export type ShareRequest = Static<typeof ShareRequest>;

/** The request that shares a directory again with its present settings. */
export function shareRequestOf(shares: Shares, path: string): ShareRequest {
  const [name] = Object.entries(shares.named_directories ?? {}).find(([, it]) => it === path) ?? [];
  const serving = shares.served_directories?.[path];
  return {
    path,
    write: shares.writable_directories?.includes(path) ?? false,
    no_locks: shares.no_locks_directories?.includes(path) ?? false,
    ...(name !== undefined && { name }),
    ...(serving && { serve: true }),
    ...(serving?.users && { users: serving.users }),
  };
}

/** The settings that a share has before a change and lacks after it, as the flags of `shares create`. */
export function droppedShareFlags(before: ShareRequest, after: ShareRequest): readonly string[] {
  const flagsOf = ({ name, serve, users = [], write }: ShareRequest) => [
    ...(name === undefined ? [] : [`--as ${name}`]),
    ...(serve ? ['--serve'] : []),
    ...users.map((user) => `--user ${user}`),
    ...(write ? ['--write'] : []),
  ];
  return flagsOf(before).filter((flag) => !flagsOf(after).includes(flag));
}

/** A partial update of the rules. */
export const LendingChange = Type.Object(
  {
    is_on: Type.Optional(fields.is_on),
    off_for_ms: Type.Optional(
      Type.Integer({
        minimum: 60_000,
        maximum: taskLimits.timeoutMsMax,
        description: 'with `is_on: false`, resume lending after this duration',
      }),
    ),
    hours: Type.Optional(fields.hours),
    mains_only: Type.Optional(fields.mains_only),
    battery_min: Type.Optional(fields.battery_min),
    temperature_max: Type.Optional(fields.temperature_max),
    idle_ms: Type.Optional(fields.idle_ms),
    sleep_after_ms: Type.Optional(fields.sleep_after_ms),
    cpus: Type.Optional(fields.cpus),
    memory_bytes: Type.Optional(fields.memory_bytes),
    when_closed: Type.Optional(fields.when_closed),
    share: Type.Optional(ShareRequest),
    unshare: Type.Optional(
      Type.String({ ...HostPath, description: 'a directory to stop sharing' }),
    ),
    lent: Type.Optional(
      Type.Literal(true, {
        description: 'make the machine lent; only a new invitation reverses this',
      }),
    ),
  },
  { additionalProperties: false },
);
export type LendingChange = Static<typeof LendingChange>;

/**
 * Applies a change to the rules, apart from the shares. Throws INVALID_ARGUMENT if the change is invalid.
 * @param machine The machine's total resources.
 */
export function changedRules<Rules extends Partial<LendingRules>>(
  rules: Rules,
  { off_for_ms: offForMs, share: _share, unshare: _unshare, lent: _lent, ...change }: LendingChange,
  wallMs: number,
  machine: Resources,
): Rules {
  if (typeof change.hours === 'string') Hours.parse(change.hours);
  checkCapacity(change, machine);
  if (offForMs !== undefined && change.is_on !== false) {
    throw new MusterError('INVALID_ARGUMENT', 'a duration applies only when turning lending off', {
      details: `off_for_ms (${formatDuration(offForMs)}) requires is_on: false`,
    });
  }
  const next = { ...rules, ...change };
  if (change.is_on === undefined) return next;
  return { ...next, off_until: offForMs === undefined ? null : wallMs + offForMs };
}

function checkCapacity({ cpus, memory_bytes: memoryBytes }: LendingChange, machine: Resources) {
  const cpusMax = machine.milliCpus / 1000;
  const memoryMax = machine.memoryBytes;
  if (typeof cpus === 'number' && cpus > cpusMax) {
    throw capacityError(`${cpus} CPUs`, `the machine has ${cpusMax} CPUs`);
  }
  if (typeof memoryBytes === 'number' && memoryBytes > memoryMax) {
    throw capacityError(
      `${formatSize(memoryBytes)} of memory`,
      `the machine has ${formatSize(memoryMax)}`,
    );
  }
}

function capacityError(what: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `the machine does not have ${what} to lend`, {
    details,
    suggestion: 'lend a smaller amount, or all of it',
  });
}

/** The error for an admin who changes the rules of a lent machine. */
export function lentMachineError(): MusterError {
  return new MusterError(
    'PERMISSION_DENIED',
    'the machine is lent, so only its owner can change its rules',
    {
      suggestion: 'its owner can run this command there, with sudo and without --node',
    },
  );
}
