/**
 * Checks the daemon's requests against the machine owner's settings. The daemon applies the same rules
 * earlier and with better errors, so a request fails here only if the daemon is faulty or compromised.
 */

import { basename, dirname, join } from 'node:path';
import type { SharedDirectories } from '../../core/nodes/inventory/ports.ts';
import { allowedLevels } from '../../core/worker/model/isolation-settings.ts';
import { isSystemPath } from '../../domain/nodes/shares.ts';
import { isSandboxed } from '../../domain/runtimes/isolation.ts';
import { hostNetworkRefusal, hostNetworkRuleOf } from '../../domain/runtimes/network-mode.ts';
import type { AttemptKey, Launch } from '../../execution/ports.ts';
import { isPrivileged } from '../../execution/runtimes/engine/launch-options.ts';
import { MusterError } from '../../lib/errors.ts';
import { type Config, textOf } from '../../platform/config/model/config.ts';

/** The device files of NVIDIA, AMD, Intel and Jetson GPUs, and of WSL. */
const gpuDevice =
  /^\/dev\/(nvidia[\w-]*|nvmap|nvhost-[\w-]+|nvgpu\/igpu\d+|host1x-fence|kfd|dxg|dri\/renderD\d+)$/;

/** Throws PERMISSION_DENIED unless the path is that of a running or finished attempt. */
export function assertAttemptDirectory(attemptsDirectory: string, directory: string): void {
  const parents = ['active', 'ended'].map((state) => join(attemptsDirectory, state));
  const name = basename(directory);
  const isCanonical = directory === join(dirname(directory), name);
  if (isCanonical && parents.includes(dirname(directory)) && /^[\w-]+\.\d+$/.test(name)) return;
  throw denied('the path is not an attempt directory', directory);
}

/** Throws PERMISSION_DENIED unless the directory belongs to this running attempt. */
export function assertOwnDirectory(
  attemptsDirectory: string,
  { key, directory }: { readonly key: AttemptKey; readonly directory: string },
): void {
  if (directory === join(attemptsDirectory, 'active', `${key.taskId}.${key.attempt}`)) return;
  throw denied('the directory does not belong to the attempt', directory);
}

/** Throws PERMISSION_DENIED. The driver itself enforces `worker.isolation_max`. */
export function assertLaunchAllowed(config: Config, launch: Launch, isLent = false): void {
  const { isolationLevel, network, volumes, caches, devices = [] } = launch;
  if (isLent && (isPrivileged(launch) || isolationLevel === 'container'))
    throw denied('a lent machine allows neither privileges nor a container engine', isolationLevel);
  const capabilities = { isolationLevels: [isolationLevel], ownUid: true };
  if (allowedLevels(capabilities, config['worker.isolation_min'].text, isLent).length === 0)
    throw denied('worker.isolation_min forbids this isolation level', isolationLevel);
  if (network === 'host' || !isSandboxed(isolationLevel)) {
    // Assume the admin role. Only the daemon knows users' roles, and a compromised one could
    // claim any role, so only the `forbid` rule can be enforced here.
    const refusal = hostNetworkRefusal(
      hostNetworkRuleOf(textOf(config, 'worker.host_network')),
      true,
    );
    if (refusal !== null) throw denied(refusal, network);
  }
  if ((volumes ?? caches) !== undefined && !isSandboxed(isolationLevel))
    throw denied('volumes and caches require a sandbox', isolationLevel);
  assertGpuDevices(devices);
}

export function assertGpuDevices(devices: readonly string[]): void {
  const device = devices.find((path) => !gpuDevice.test(path));
  if (device !== undefined) throw denied('the device is not a GPU', device);
}

/** Rejects if a symbolic link has replaced a path that an admin approved for a privileged container. */
export async function assertRealHostPaths(
  { hasHostAccess, container }: Launch,
  directories: Pick<SharedDirectories, 'inspect'>,
): Promise<void> {
  for (const { source } of hasHostAccess ? (container?.host_paths ?? []) : []) {
    // The system has links of its own, such as /var/run.
    if (isSystemPath(source, true)) continue;
    const { real } = await directories.inspect(source);
    if (real !== source)
      throw denied(`a symbolic link leads to ${real}; deploy the project again`, source);
  }
}

function denied(reason: string, value: string): MusterError {
  return new MusterError(
    'PERMISSION_DENIED',
    `the privileged process rejected a request: ${reason}`,
    {
      details: JSON.stringify(value.slice(0, 200)),
    },
  );
}
