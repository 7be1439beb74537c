/** Selects the host names that an attempt resolves without DNS. */
import { existsSync, readFileSync } from 'node:fs';
import { type HostEntry, linkEntries, mergeHosts, serviceEntries } from '../model/hosts-file.ts';
import type { Launch } from '../ports.ts';
import { extraHostsOf } from '../runtimes/engine/launch-options.ts';
import { hostsOf } from './network-namespaces.ts';

/** @param links The addresses of the linked services, as the program sees them. */
export function hostEntriesOf(
  launch: Launch,
  links: readonly HostEntry[] = hostsOf(launch.links ?? {}),
): readonly HostEntry[] {
  const { peers, cluster, project } = launch;
  // The resolver of a project has the current names, which an entry would hide.
  const services = project && !project.engine ? undefined : cluster?.serviceHosts;
  return mergeHosts(
    extraHostsOf(launch),
    Object.entries(peers?.hosts ?? {}),
    linkEntries(links),
    services ? serviceEntries(services, readNodeFile('/etc/hosts')) : [],
  );
}

export function readNodeFile(path: '/etc/hosts' | '/etc/resolv.conf'): string | undefined {
  return existsSync(path) ? readFileSync(path, 'utf8') : undefined;
}
