/** Adapts the container settings of a project's member to its network namespace. */
import type { ContainerOptions } from '../../../../domain/runtimes/container-options.ts';
import { projectResolver } from './topology.ts';

/** Selects the project's resolver, and resolves the container's host name to the member's address. */
export function withResolver(options: ContainerOptions, address: string): ContainerOptions {
  const { hostname, extra_hosts: hosts } = options;
  const own = hostname !== undefined && { [hostname]: [address] };
  return { ...options, dns: [projectResolver], extra_hosts: { ...own, ...hosts } };
}

/** Separates the settings that Docker accepts only for the container that owns a network namespace. */
export function splitNetworkOptions(options: ContainerOptions = {}): {
  readonly network: ContainerOptions;
  readonly others: ContainerOptions;
} {
  const { hostname, dns, dns_search, dns_options, extra_hosts, sysctls = {}, ...others } = options;
  const sysctlsOf = (isNetwork: boolean) =>
    Object.fromEntries(
      Object.entries(sysctls).filter(([name]) => name.startsWith('net.') === isNetwork),
    );
  return {
    network: {
      ...(hostname !== undefined && { hostname }),
      ...(dns && { dns }),
      ...(dns_search && { dns_search }),
      ...(dns_options && { dns_options }),
      ...(extra_hosts && { extra_hosts }),
      sysctls: sysctlsOf(true),
    },
    others: { ...others, sysctls: sysctlsOf(false) },
  };
}
