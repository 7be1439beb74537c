/** The schema and validation of a change to the lending rules. */

import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { type Static, Type } from '../../lib/schema.ts';
import { formatSize } from '../../lib/size.ts';
import { taskLimits } from '../tasks/limits.ts';
import { Hours } from './hours.ts';
import { ruleFields as fields, type LendingRules } from './lending-rules.ts';
import type { Resources } from './resources.ts';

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
    directories: Type.Optional(fields.directories),
    writable_directories: Type.Optional(fields.writable_directories),
    single_writer_directories: Type.Optional(fields.single_writer_directories),
    no_locks_directories: Type.Optional(fields.no_locks_directories),
    named_directories: Type.Optional(fields.named_directories),
    served_directories: Type.Optional(fields.served_directories),
    privileged: Type.Optional(fields.privileged),
    confirmed_projects: Type.Optional(fields.confirmed_projects),
    project_paths: Type.Optional(fields.project_paths),
    admins: Type.Optional(fields.admins),
  },
  { additionalProperties: false },
);
export type LendingChange = Static<typeof LendingChange>;

/**
 * Applies a change to the rules. Throws INVALID_ARGUMENT if the change is invalid.
 * @param machine The machine's total resources.
 */
export function changedRules(
  rules: LendingRules,
  { off_for_ms: offForMs, ...change }: LendingChange,
  wallMs: number,
  machine: Resources,
): LendingRules {
  if (typeof change.hours === 'string') Hours.parse(change.hours);
  checkCapacity(change, machine);
  if (offForMs !== undefined && change.is_on !== false) {
    throw new MusterError('INVALID_ARGUMENT', 'a duration applies only when turning lending off', {
      details: `off_for_ms (${formatDuration(offForMs)}) requires is_on: false`,
    });
  }
  const next = {
    ...rules,
    ...change,
    ...(change.privileged === false && { confirmed_projects: {} }),
  };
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
