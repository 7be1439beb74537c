/** Reads what a container takes from its host: devices, capabilities and network settings. */

import { lstatSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { clusterCaPath } from '../../../domain/tasks/mount-points.ts';
import { MusterError } from '../../../lib/errors.ts';
import { deviceNumbers } from '../../exec-driver/host/device-numbers.ts';
import { renderHosts } from '../../model/hosts-file.ts';
import { hostEntriesOf, readNodeFile } from '../../network/host-names.ts';
import { egress } from '../../network/model.ts';
import type { Launch } from '../../ports.ts';
import { mountsCa } from '../engine/launch-options.ts';
import { allCapabilities } from '../engine/model/privileges.ts';
import { resolverText } from './model/network-files.ts';
import type { ContainerDevice } from './runtime-config.ts';

/** The entries of /dev that every container has its own version of. */
const ownEntries = ['console', 'fd', 'mqueue', 'ptmx', 'pts', 'shm'].map((name) => `/dev/${name}`);

/** Returns the device at `host`, or the devices below it if it is a directory. */
function devicesAt(host: string, path: string, access: string, isTop = true): ContainerDevice[] {
  const stats = (isTop ? statSync : lstatSync)(host, { throwIfNoEntry: false });
  if (!stats || ownEntries.includes(host)) return [];
  if (stats.isDirectory()) {
    return readdirSync(host).flatMap((name) =>
      devicesAt(join(host, name), join(path, name), access, false),
    );
  }
  if (!stats.isCharacterDevice() && !stats.isBlockDevice()) return [];
  const { uid, gid, mode, rdev } = stats;
  const type = stats.isBlockDevice() ? 'b' : 'c';
  return [{ path, type, ...deviceNumbers(rdev), fileMode: mode & 0o777, uid, gid, access }];
}

/** Throws NOT_FOUND if a requested device does not exist. */
export function hostDevices({ container = {}, devices: gpus = [] }: Launch): ContainerDevice[] {
  const requested = (container.devices ?? []).flatMap((device) => {
    const found = devicesAt(device.host, device.container, device.permissions ?? 'rwm');
    if (found.length > 0) return found;
    throw new MusterError('NOT_FOUND', `the node has no device ${device.host}`, {
      details: 'connect the device, or choose the node that has it with --on',
    });
  });
  const others = container.privileged
    ? devicesAt('/dev', '/dev', 'rwm')
    : gpus.flatMap((gpu) => devicesAt(gpu, gpu, 'rwm').filter(({ path }) => path === gpu));
  return [...new Map([...others, ...requested].map((it) => [it.path, it])).values()];
}

/** Returns the capabilities in this process's bounding set. */
export function hostCapabilities(): string[] {
  const [, bits = '0'] =
    /^CapBnd:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'latin1')) ?? [];
  return allCapabilities.filter((_, index) => (BigInt(`0x${bits}`) >> BigInt(index)) & 1n);
}

/** Returns the generated files of the container's /etc, by name. */
export function networkFilesOf(launch: Launch, hostname: string): Readonly<Record<string, string>> {
  const { network, cluster, container = {} } = launch;
  const ofHost: typeof readNodeFile = (path) =>
    network === 'host' ? readNodeFile(path) : undefined;
  const resolver =
    network === 'outbound' ? `nameserver ${egress.resolver}\n` : ofHost('/etc/resolv.conf');
  return {
    hostname: `${hostname}\n`,
    hosts: renderHosts(hostname, hostEntriesOf(launch), ofHost('/etc/hosts')),
    'resolv.conf': resolverText(resolver ?? '', container),
    ...(cluster && mountsCa(launch) && { [basename(clusterCaPath)]: cluster.caPem }),
  };
}

/**
 * The cgroup v1 hierarchies in which an attempt has no group of its own, and would see those of others. They
 * are mounted and then hidden, because Java ignores all limits if `cpuset` or `cpuacct` is not mounted.
 */
export function foreignCgroups(joinFiles: readonly string[]): string[] {
  return readdirSync('/sys/fs/cgroup', { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => `/sys/fs/cgroup/${name}`)
    .filter((path) => !joinFiles.some((file) => file.startsWith(`${path}/`)));
}
