/**
 * The systemd scope that holds every process that outlives the daemon. It is next to the daemon's unit:
 *
 *     SLICE/muster.service                            the daemon
 *     SLICE/muster-workloads.scope/muster-helpers     the privileged process, and helper programs
 *     SLICE/muster-workloads.scope/muster-ID/…        attempts and servers, with their limits
 *
 * The kernel admits no process to a cgroup that has enabled controllers for its children. If the limits were
 * below muster.service, systemd could not start the next daemon there. systemd removes the scope when its
 * last process exits.
 */
import type { SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { basename, dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { MusterError } from '../errors.ts';
import { startProgram, userEnvironment } from '../system/programs.ts';
import { cgroupOf, isWritable } from './cgroups.ts';

const unitName = 'muster.service';
const scopeName = 'muster-workloads.scope';
/** The leaf for the processes of a delegated cgroup that belong to no group with limits. */
export const helpersLeaf = 'muster-helpers';

/** Returns the scope's directory, which may not exist yet. Undefined outside the daemon's unit. */
export function scopeBeside(ownGroup = cgroupOf('self')): string | undefined {
  if (ownGroup === undefined || basename(ownGroup) !== unitName) return undefined;
  return join(dirname(ownGroup), scopeName);
}

/**
 * Joins or creates the scope, prints a line, and stays until stdin closes. The state is checked after
 * joining, because systemd may just have found the scope empty.
 */
const holderScript = `
if echo 0 2>/dev/null >"$leaf/cgroup.procs" && systemctl "$manager" --quiet is-active ${scopeName}; then
  echo; exec cat
fi
exec systemd-run "$manager" --quiet --collect --scope --unit=${scopeName} --slice="$slice" \\
  --description='Muster workloads' -p Delegate=yes -p TasksMax=infinity -p Before=${unitName} \\
  sh -c 'eval "$(printenv enter)"'`;
/** This is not an argument of systemd-run, because only some versions expand variables in those. */
const enterScript = 'mkdir -p "$leaf" && echo 0 >"$leaf/cgroup.procs" && echo && exec cat';

/**
 * Makes the scope exist until the result is disposed of or this process exits. Resolves with undefined
 * outside the unit, and in a daemon that has dropped root's privileges. Rejects with UNAVAILABLE.
 */
export async function holdWorkloadScope(): Promise<AsyncDisposable | undefined> {
  const scope = scopeBeside();
  if (scope === undefined || !isWritable(dirname(scope))) return undefined;
  const manager = /\/user@\d+\.service\//.test(scope) ? '--user' : '--system';
  const { NOTIFY_SOCKET: _, ...env } = userEnvironment();
  const leaf = join(scope, helpersLeaf);
  const slice = basename(dirname(scope));
  const holder = startProgram('/bin/sh', ['-c', holderScript], {
    cwd: '/',
    env: { ...env, leaf, manager, slice, enter: enterScript },
  });
  const exited = once(holder, 'exit');
  const errors = text(holder.stderr).catch(() => '');
  if (await Promise.race([once(holder.stdout, 'data'), exited.then(() => false)])) {
    return {
      async [Symbol.asyncDispose]() {
        holder.kill('SIGKILL');
        await exited;
      },
    };
  }
  throw new MusterError('UNAVAILABLE', `cannot start the systemd unit ${scopeName}`, {
    details: (await errors).trim(),
    suggestion: `see: journalctl ${manager} -u ${scopeName}`,
  });
}

/**
 * Like `startProgram`, for a program that outlives the daemon. It gets its own session, and leaves the
 * daemon's cgroup before it can fork.
 */
// The overloads only derive the types of the streams from the options, which pass unchanged.
export const startSurvivor = ((program: string, args: readonly string[], given?: SpawnOptions) => {
  const options = { ...given, detached: true };
  const scope = scopeBeside();
  const file = scope && join(scope, helpersLeaf, 'cgroup.procs');
  if (!file || !isWritable(file)) return startProgram(program, args, options);
  const script = 'echo 0 >"$0" && exec "$@"';
  return startProgram('/bin/sh', ['-c', script, file, program, ...args], options);
}) as typeof startProgram;
