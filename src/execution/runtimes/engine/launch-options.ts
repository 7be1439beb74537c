/** The handling of `Launch.container` that the OCI runtime and the container engines share. */

import { networkInterfaces } from 'node:os';
import { clusterCaPath } from '../../../domain/tasks/mount-points.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Launch } from '../../ports.ts';
import { checkContainerOptions, hostGateway } from './model/check-options.ts';
import { privilegedReasons } from './model/privileges.ts';

/** Whether the launch needs a managed machine, and runs as root on the host. */
export function isPrivileged(launch: Pick<Launch, 'container' | 'privileged'>): boolean {
  return launch.privileged === true || privilegedReasons(launch).length > 0;
}

/** Throws INVALID_ARGUMENT if a container setting is invalid. */
export function assertContainerOptions({ container, network }: Launch): void {
  const problem =
    container && checkContainerOptions(container, { isHostNetwork: network === 'host' });
  if (!problem) return;
  throw new MusterError('INVALID_ARGUMENT', `the container setting ${problem.field} is not valid`, {
    details: problem.details,
  });
}

/**
 * Returns `extra_hosts` as pairs of name and address. `host-gateway` becomes an address of the node
 * other than loopback, which a container with its own network cannot reach.
 */
export function extraHostsOf({ container, network }: Launch): (readonly [string, string])[] {
  const nodeAddress = () =>
    Object.values(network === 'host' ? {} : networkInterfaces())
      .flat()
      .find((each) => each?.family === 'IPv4' && !each.internal)?.address ?? '127.0.0.1';
  return Object.entries(container?.extra_hosts ?? {}).flatMap(([name, addresses]) =>
    addresses.map((address) => [name, address === hostGateway ? nodeAddress() : address] as const),
  );
}

/** Whether a container gets `clusterCaPath`. Its mount point must not be created in another mount. */
export function mountsCa({ cluster, mounts, volumes, files = [], container }: Launch): boolean {
  const hostPaths = container?.host_paths?.map(({ target }) => target) ?? [];
  const targets = [...Object.keys({ ...mounts, ...volumes }), ...files, ...hostPaths];
  return cluster !== undefined && !targets.some((it) => it === '/etc' || it === clusterCaPath);
}
