/**
 * The `Probe` adapter for the real host, and discovery of its local addresses and network domain.
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { arch, hostname, networkInterfaces, platform } from 'node:os';
import { join } from 'node:path';
import {
  interfaceDirectory,
  virtualInterfaceNames,
} from '../../../../cluster/membership/discovery/interface-files.ts';
import { isPermittedAddress } from '../../../../cluster/membership/pki/x509/name-constraints.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { MachineProfile, SystemMetrics } from '../../../../domain/nodes/inventory.ts';
import { isPrivateDomain } from '../../../../lib/domain-name.ts';
import { countOf } from '../../../../lib/linux/cgroups.ts';
import { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { readProcessLimits } from '../../../../lib/linux/process-limits.ts';
import { servesAddress } from '../../../../lib/net/listen-address.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { LocalAddresses } from '../../../../lib/ports/network.ts';
import { type Config, textOf } from '../../../../platform/config/model/config.ts';
import { isTermux } from '../model/platform-detection.ts';
import type { Probe } from '../ports.ts';
import { readSoftwareChangedAt } from './installed-software.ts';
import { LiveMetrics, memoryNow, readDiskSpace } from './live-metrics.ts';
import { readMachineProfile } from './machine-profile.ts';
import { SensorFiles } from './sensor-files.ts';

export interface HostProbeDeps {
  /** A directory on the disk that tasks use. */
  readonly directory: string;
  readonly clock: Clock;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Defaults to the real kernel files. */
  readonly files?: KernelFiles;
}

/**
 * Probes the host through kernel files, and falls back to Node's `os` module where they are
 * missing.
 */
export class HostProbe implements Probe {
  readonly #deps: HostProbeDeps;
  readonly #files: KernelFiles;
  readonly #sensors: SensorFiles;
  readonly #live: LiveMetrics;
  #machine: MachineProfile | null = null;

  constructor(deps: HostProbeDeps) {
    const { directory, clock, env, files = new KernelFiles() } = deps;
    this.#deps = deps;
    this.#files = files;
    this.#sensors = new SensorFiles(files, isTermux(env));
    this.#live = new LiveMetrics({ files, sensors: this.#sensors, clock, directory });
  }

  async start(): Promise<void> {
    this.#machine = await readMachineProfile(this.#files, this.#deps.env['PATH'] ?? '');
    await this.#sensors.start();
  }

  stop(): void {
    this.#files.close();
  }

  softwareChangedAt(): Promise<number> {
    return readSoftwareChangedAt();
  }

  deviceInfo() {
    return { hostname: hostname(), platform: platform(), architecture: arch() };
  }

  machine(): MachineProfile {
    if (!this.#machine) throw new Error('the probe must be started before its profile is read');
    return this.#machine;
  }

  async diskFreeBytes(): Promise<number> {
    return (await readDiskSpace(this.#deps.directory)).freeBytes;
  }

  cpuQuota(): number {
    return readProcessLimits((path) => this.#files.readPolled(path)).cpus;
  }

  memory() {
    const memory = memoryNow(this.#files);
    const oomKills = countOf(this.#files.readPolled('proc/vmstat') ?? '', 'oom_kill');
    return memory && { ...memory, oomKills };
  }

  metrics(): Promise<SystemMetrics> {
    return this.#live.sample();
  }
}

/**
 * Lists the addresses that other machines may be able to reach. Physical interfaces and those built
 * on them come first, because a container host can have hundreds of bridges.
 * @param directory The sysfs directory of network interfaces.
 */
export function externalAddresses(
  interfaces = networkInterfaces(),
  directory = interfaceDirectory,
): { name: string; address: string }[] {
  const found = Object.entries(interfaces).map(([name, addresses = []]) => {
    const external = addresses.filter(({ internal, scopeid = 0 }) => !internal && scopeid === 0);
    const rank = isBackedByHardware(join(directory, name))
      ? 0
      : virtualInterfaceNames.test(name)
        ? 2
        : 1;
    return { rank, addresses: external.map(({ address }) => ({ name, address })) };
  });
  return found
    .toSorted((a, b) => a.rank - b.rank)
    .flatMap(({ addresses }) => addresses)
    .slice(0, clusterLimits.devicesPerNodeMax);
}

/** Returns true for a physical interface, or for one built on it, such as a bond or a VM bridge. */
function isBackedByHardware(directory: string): boolean {
  if (existsSync(join(directory, 'device'))) return true;
  if (!existsSync(directory)) return false;
  const lower = readdirSync(directory).filter((name) => name.startsWith('lower_'));
  return lower.some((name) => existsSync(join(directory, name, 'device')));
}

/** The interfaces of OpenVPN, WireGuard, Tailscale and ZeroTier. */
const vpnInterfaceNames = /^(tun|tap|utun|wg|tailscale|zt)/;

/** Determines the local addresses, host name and domain from the system and the configuration. */
export function localAddressesOf(config: Config): LocalAddresses {
  const bind = textOf(config, 'bind');
  const isWildcard = bind === '0.0.0.0' || bind === '::';
  // The virtual IP moves between nodes, so it identifies none of them.
  const own = () =>
    externalAddresses().filter(({ address }) => address !== config['gateway.virtual_ip'].text);
  const interfaces = () => {
    const served = own().filter(({ address }) => servesAddress(bind, address));
    const ipv4 = served.filter(({ address }) => !address.includes(':'));
    // Private IPv6 addresses often rotate, so by default they name only a node that has no other.
    return bind === '0.0.0.0' && ipv4.length > 0 ? ipv4 : served;
  };
  const reachable = () => (isWildcard ? bestFirst(interfaces()) : [bind]);
  return {
    reachable,
    advertised() {
      const vpns = isWildcard
        ? interfaces().filter(({ name }) => vpnInterfaceNames.test(name))
        : [];
      const addresses = new Set([...reachable(), ...vpns.map(({ address }) => address)]);
      return addresses.size > 0 ? [...addresses] : ['127.0.0.1'];
    },
    certifiable() {
      // Put reachable addresses first in case the list is truncated. Include IPv6, which browsers
      // also use.
      const all = isWildcard ? own().map(({ address }) => address) : [];
      const addresses = new Set([...reachable(), ...all]);
      return [...addresses].filter(isPermittedAddress).slice(0, clusterLimits.nodeAddressesMax);
    },
    interfaces: own,
    domain: () => config.domain.text ?? networkDomain(),
    hostName: hostname(),
    self: isWildcard ? (bind === '::' ? '::1' : '127.0.0.1') : bind,
  };
}

/** Sorts IPv4 before IPv6, and omits container interfaces if there are any others. */
function bestFirst(all: ReturnType<typeof externalAddresses>): readonly string[] {
  const external = all.filter(({ name }) => !virtualInterfaceNames.test(name));
  const chosen = (external.length > 0 ? external : all).map(({ address }) => address);
  return chosen.toSorted((a, b) => Number(a.includes(':')) - Number(b.includes(':')));
}

/**
 * Returns the local network's domain, which usually comes from DHCP through resolv.conf. Returns
 * null unless there is a private-use domain such as `lan`, because a public one may not belong to
 * this network.
 */
export function networkDomain(resolverFile = '/etc/resolv.conf', host = hostname()): string | null {
  let settings = '';
  try {
    settings = readFileSync(resolverFile, 'utf8');
  } catch {
    // Phones have no resolv.conf.
  }
  const searchDomains = [...settings.matchAll(/^(?:search|domain)\s+(.*)$/gm)].flatMap(
    ([, domains = '']) => domains.trim().toLowerCase().split(/\s+/),
  );
  const domains = [...searchDomains, host.toLowerCase().replace(/^[^.]*\.?/, '')];
  return domains.map((domain) => domain.replace(/\.$/, '')).find(isPrivateDomain) ?? null;
}
