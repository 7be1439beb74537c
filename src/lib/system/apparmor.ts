/** Starts programs under the AppArmor profile of the node's unit. See ../apparmor-profile.ts. */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { bubblewrapCopy, profileName } from '../apparmor-profile.ts';
import { readControl } from '../linux/cgroups.ts';
import { findProgram, runProgram } from './programs.ts';

/** Whether the machine has one of the restrictions. Requires root. */
export function restrictsSandboxes(): boolean {
  const loaded = readControl('/sys/kernel/security/apparmor', 'profiles');
  // Ubuntu 22.04 can have the kernel's setting, but its AppArmor 3 neither uses it nor parses the profile.
  if (!loaded || !existsSync('/etc/apparmor.d/abi/4.0')) return false;
  const setting = readControl('/proc/sys/kernel', 'apparmor_restrict_unprivileged_userns');
  return setting !== undefined || /^bwrap /m.test(loaded);
}

/** Whether this process runs under the profile of the unit. */
export function hasNodeProfile(): boolean {
  return readControl('/proc/self/attr', 'current')?.startsWith(`${profileName} (`) ?? false;
}

/** Outside the unit, only the original can create user namespaces. */
export function findBubblewrap(path?: string): string | undefined {
  const copy = hasNodeProfile() ? findProgram('bwrap', dirname(bubblewrapCopy)) : undefined;
  return copy ?? findProgram('bwrap', path);
}

/**
 * Returns a command that runs a shell outside the unit's profile, because the profiles of Docker and Podman
 * accept signals only from a process without one.
 */
function unconfinedShell(...args: string[]): [program: string, args: string[]] {
  return hasNodeProfile()
    ? ['aa-exec', ['--profile=unconfined', '--', 'sh', ...args]]
    : ['sh', args];
}

/** Rejects if a process exists but cannot be signalled. */
export async function signalUnconfined(
  pids: readonly number[],
  signal: NodeJS.Signals,
): Promise<void> {
  if (pids.length === 0) return;
  const script = 'for pid; do kill -s "$0" "$pid" || [ ! -e "/proc/$pid" ] || exit; done';
  await runProgram(
    ...unconfinedShell('-c', script, signal.slice('SIG'.length), ...pids.map(String)),
  );
}
