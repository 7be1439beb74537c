/**
 * Freezes and kills a cgroup v2 group. Unlike signals, this covers processes that are forking, SIGCONT
 * does not undo it, and AppArmor does not mediate it. It needs Linux 5.2, but no controller.
 *
 * The freezer of cgroup v1 is not used, because SIGKILL does not end a process that it has frozen.
 */
import { randomUUID } from 'node:crypto';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { signalTogether } from '../system/process-table.ts';
import { cgroupOf, isWritable, membersOf, readControl } from './cgroups.ts';

/**
 * Returns a new name for a cgroup of the attempt. An attempt can be launched again, as after an init
 * command, while its previous group is still being removed.
 */
export function newGroupName(attemptName: string): string {
  return `attempt-${attemptName}-${randomUUID().slice(0, 8)}`;
}

const attemptGroup = /^attempt-.+-[0-9a-f]{8}$/;
/** Docker and Podman name a group after the id of its container. */
const engineGroup = /[0-9a-f]{64}/;

/** Returns the directory of the workload's group that contains a process, if it can be frozen. */
export function freezerOf(pid: number): string | undefined {
  const parts = cgroupOf(pid)?.split('/') ?? [];
  // The node itself may run in a container.
  const own = cgroupOf('self')?.split('/') ?? [];
  const isNamed = (pattern: RegExp) => (part: string) => pattern.test(part) && !own.includes(part);
  // The group that runc creates for a privileged container can be inside that of its attempt.
  const depth =
    parts.findLastIndex(isNamed(attemptGroup)) + 1 || parts.findIndex(isNamed(engineGroup)) + 1;
  const directory = parts.slice(0, depth).join('/');
  return depth > 0 && isWritable(join(directory, 'cgroup.freeze')) ? directory : undefined;
}

/**
 * Freezes or thaws a group. A frozen process runs no further code of its own, but may still be completing a
 * system call.
 *
 * @throws The OS error, unless the group has been removed.
 */
export function setFrozen(directory: string, isFrozen: boolean): void {
  writeControl(directory, 'cgroup.freeze', isFrozen ? '1' : '0');
}

/** Whether the group has a process that is not frozen, or is still in a system call. */
export function isRunning(directory: string): boolean {
  return readControl(directory, 'cgroup.events')?.includes('frozen 0') ?? false;
}

/**
 * Sends SIGKILL to every process in the group, whether or not it is frozen.
 *
 * @throws The OS error, unless the group has been removed.
 */
export function sendKill(directory: string): void {
  // Linux 5.14 added this file.
  if (existsSync(join(directory, 'cgroup.kill'))) writeControl(directory, 'cgroup.kill', '1');
  else signalTogether(membersOf(directory), 'SIGKILL');
}

function writeControl(directory: string, name: string, value: string): void {
  try {
    writeFileSync(join(directory, name), value);
  } catch (error) {
    if (existsSync(directory)) throw error;
  }
}
