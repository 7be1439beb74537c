import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { arch, hostname, networkInterfaces, platform } from 'node:os';
import { join } from 'node:path';
import { limits } from '../../../lib/limits.ts';
import { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Whereabouts } from '../../../lib/ports/network.ts';
import { type Config, textOf } from '../../../platform/config/model/config.ts';
import { innerNames, interfaceDirectory } from '../../discovery/interface-files.ts';
import { isPrivateDomain } from '../../pki/model/certificates.ts';
import { isPermittedAddress } from '../../pki/x509/name-constraints.ts';
import { isTermux } from '../model/platform-detection.ts';
import type { MachineProfile, SystemMetrics } from '../model/schemas.ts';
import type { Probe } from '../ports.ts';
import { LiveMetrics, readDiskSpace } from './live-metrics.ts';
import { readMachineProfile } from './machine-profile.ts';
import { SensorFiles } from './sensor-files.ts';

export interface HostProbeDeps {
  /** The folder on whose disk tasks work. */
  readonly directory: string;
  readonly clock: Clock;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Default: those of this machine. */
  readonly files?: KernelFiles;
}

/** This machine, by the kernel's files where there are such, and by what Node knows elsewhere. */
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

  deviceInfo() {
    return { hostname: hostname(), platform: platform(), architecture: arch() };
  }

  machine(): MachineProfile {
    if (!this.#machine) throw new Error('the probe is started before it is asked');
    return this.#machine;
  }

  async diskFreeBytes(): Promise<number> {
    return (await readDiskSpace(this.#deps.directory)).freeBytes;
  }

  metrics(): Promise<SystemMetrics> {
    return this.#live.sample();
  }
}

/**
 * Addresses that other machines may reach, one per interface and family. A host of many containers has
 * hundreds of bridges: cards and what stands on them come first.
 * @param directory where Linux tells of interfaces
 */
export function externalAddresses(
  interfaces = networkInterfaces(),
  directory = interfaceDirectory,
): { name: string; address: string }[] {
  const found = Object.entries(interfaces).map(([name, addresses = []]) => {
    const outer = addresses.filter(({ internal, scopeid = 0 }) => !internal && scopeid === 0);
    const rank = leadsOut(join(directory, name)) ? 0 : innerNames.test(name) ? 2 : 1;
    return { rank, addresses: outer.map(({ address }) => ({ name, address })) };
  });
  return found
    .toSorted((a, b) => a.rank - b.rank)
    .flatMap(({ addresses }) => addresses)
    .slice(0, limits.devicesPerNodeMax);
}

/** Is it a card, or something on one, as a bond or the bridge of virtual machines? */
function leadsOut(directory: string): boolean {
  if (existsSync(join(directory, 'device'))) return true;
  if (!existsSync(directory)) return false;
  const lower = readdirSync(directory).filter((name) => name.startsWith('lower_'));
  return lower.some((name) => existsSync(join(directory, name, 'device')));
}

/** As the system shows it, and the settings say. */
export function whereaboutsOf(config: Config): Whereabouts {
  const bind = textOf(config, 'bind');
  const isWildcard = bind === '0.0.0.0' || bind === '::';
  const interfaces = () =>
    externalAddresses().filter(({ address }) => bind !== '0.0.0.0' || !address.includes(':'));
  const reachable = () => (isWildcard ? bestFirst(interfaces()) : [bind]);
  return {
    reachable,
    advertised() {
      const addresses = reachable();
      return addresses.length > 0 ? addresses : ['127.0.0.1'];
    },
    vouchable() {
      // Those that others reach first, should there be too many. Browsers come by IPv6, too.
      const all = isWildcard ? externalAddresses().map(({ address }) => address) : [];
      const addresses = new Set([...reachable(), ...all]);
      return [...addresses].filter(isPermittedAddress).slice(0, limits.nodeAddressesMax);
    },
    interfaces: externalAddresses,
    domain: () => config.domain.text ?? networkDomain(),
    hostName: hostname(),
    self: isWildcard ? (bind === '::' ? '::1' : '127.0.0.1') : bind,
  };
}

/** IPv4 before IPv6, real interfaces before those of containers. */
function bestFirst(all: ReturnType<typeof externalAddresses>): readonly string[] {
  const outer = all.filter(({ name }) => !innerNames.test(name));
  const chosen = (outer.length > 0 ? outer : all).map(({ address }) => address);
  return chosen.toSorted((a, b) => Number(a.includes(':')) - Number(b.includes(':')));
}

/**
 * What the network around calls itself: its router tells that with the address, and the resolver keeps it.
 * Null where it says nothing, or a domain of the internet, which is not the network's alone.
 */
export function networkDomain(resolverFile = '/etc/resolv.conf', host = hostname()): string | null {
  let settings = '';
  try {
    settings = readFileSync(resolverFile, 'utf8');
  } catch {
    // Phones have none.
  }
  const told = [...settings.matchAll(/^(?:search|domain)\s+(.*)$/gm)].flatMap(([, domains = '']) =>
    domains.trim().toLowerCase().split(/\s+/),
  );
  const domains = [...told, host.toLowerCase().replace(/^[^.]*\.?/, '')];
  return domains.map((domain) => domain.replace(/\.$/, '')).find(isPrivateDomain) ?? null;
}
