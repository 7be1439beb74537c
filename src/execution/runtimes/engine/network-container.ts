/**
 * The placeholder container that provides the network namespace of a project's member under Docker, like
 * the pause container of a Kubernetes pod. Docker can join only the namespace of another container.
 * With `project_network.engine`, it is connected to Docker's bridges instead of the project's router.
 */
import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import type { ProjectNetwork } from '../../../domain/runtimes/project-network.ts';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { clientAddress } from '../../network/model.ts';
import {
  splitNetworkOptions,
  withResolver,
} from '../../network/projects/model/container-network.ts';
import { dockerNamesOf } from '../../network/projects/model/topology.ts';
import type { Launch } from '../../ports.ts';
import { directoryLabel, readerId } from './create-arguments.ts';
import type { BridgeLink, Engine } from './engine.ts';
import { optionArguments } from './option-arguments.ts';

/** An empty image. The container runs the host's `sleep`, so nothing has to be downloaded. */
const image = 'muster-network:empty';
const hostDirectories = ['/usr', '/bin', '/lib', '/lib64', '/nix'];
const emptyTarBytes = 1024;

/** Returns the options of a container that runs programs of the host. */
function hostProgramOptions({ directory }: Launch, more: readonly string[] = []): string[] {
  const mounts = [...hostDirectories, ...more].filter((path) => Directory.exists(path));
  return [
    ...['--label', `${directoryLabel}=${directory}`, '--log-driver', 'none'],
    ...mounts.flatMap((path) => ['--volume', `${path}:${path}:ro`]),
  ];
}

/** @param node The driver's directory, which tells the nodes on one machine apart. */
export function bridgesOf(node: string, { project, networks, engine }: ProjectNetwork): string[] {
  const nameOf = (name: string) => hash('sha256', `${node}/${project}/${name}`).slice(0, 16);
  return engine ? networks.map((name) => `muster-${nameOf(name)}`) : [];
}

/**
 * Starts the container, and resolves with the pid of its init process and its address. After a failure, the
 * caller removes the container.
 * @param address The member's address, unless Docker assigns one.
 */
export async function startNetworkContainer(
  engine: Engine,
  {
    name,
    node,
    shimOptions,
  }: { readonly name: string; readonly node: string; readonly shimOptions: readonly string[] },
  launch: Launch,
  address: string,
): Promise<{ readonly pid: number; readonly address: string }> {
  if ((await engine.inspect('image', image)) === null)
    await engine.request(['import', '-', image], 0, Readable.from([Buffer.alloc(emptyTarBytes)]));
  // Remove any container of this name that is left from before a reboot.
  await engine.remove(name);
  const { project, container = {} } = launch;
  const bridges = project ? bridgesOf(node, project) : [];
  const label = `--label=${directoryLabel}=${node}`;
  for (const bridge of bridges)
    if (!(await succeeds(engine.request(['network', 'inspect', bridge]))))
      await engine.request(['network', 'create', '--ipv6=false', label, bridge]);
  const names = project?.engine ? [...project.names, ...dockerNamesOf(project)] : [];
  // Docker would forward queries from the host's network, past the firewall.
  const offline = project?.internal && { dns: [clientAddress.ipv4] };
  const { network } = splitNetworkOptions(
    project?.engine ? { ...offline, ...container } : withResolver(container, address),
  );
  await engine.request([
    ...['run', '--detach', '--name', name, '--user', `${readerId}:${readerId}`],
    ...shimOptions,
    ...['--network', bridges[0] ?? 'none', ...names.map((it) => `--network-alias=${it}`)],
    ...hostProgramOptions(launch),
    // Docker gives this container's host name, hosts file and resolv.conf to those that join it.
    ...optionArguments({
      ...launch,
      container: { ...network, cap_drop: ['ALL'], no_new_privileges: true },
    }),
    ...[image, '/usr/bin/env', 'sleep', String(2 ** 31 - 1)],
  ]);
  const aliases = names.map((it) => `--alias=${it}`);
  for (const bridge of bridges.slice(1))
    await engine.request(['network', 'connect', ...aliases, bridge, name]);
  const found = await engine.inspect('container', name);
  if (!found?.State.Pid)
    throw new MusterError('UNAVAILABLE', 'the network container of the attempt exited');
  const links = bridges.flatMap((bridge) => found.NetworkSettings?.Networks[bridge] ?? []);
  if (project?.engine)
    await engine.request([
      ...['run', '--rm', `--network=container:${name}`, '--cap-add=NET_ADMIN', '--tmpfs=/run'],
      ...hostProgramOptions(launch, ['/sbin', '/etc/alternatives']),
      ...[image, '/bin/sh', '-ec', firewallScript(links, project.internal)],
    ]);
  return { pid: found.State.Pid, address: links[0]?.IPAddress ?? address };
}

/** Admits only the other members. Docker alone would let every process of the host reach every port. */
function firewallScript(links: readonly BridgeLink[], isInternal = false): string {
  const peersOnly = (chain: string, side: string) => [
    ...links.flatMap(({ Gateway, IPAddress, IPPrefixLen }) => [
      `${chain} ${side} ${Gateway} -j DROP`,
      `${chain} ${side} ${IPAddress}/${IPPrefixLen} -j ACCEPT`,
    ]),
    `${chain} -j DROP`,
  ];
  const rules = [
    'INPUT -i lo -j ACCEPT',
    'INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT',
    ...peersOnly('INPUT', '-s'),
    ...(isInternal ? ['OUTPUT -o lo -j ACCEPT', ...peersOnly('OUTPUT', '-d')] : []),
  ];
  // A service's sysctls can enable IPv6, whose link-local addresses would bypass these rules.
  const ipv6 = `if grep -qs 0 /proc/sys/net/ipv6/conf/eth*/disable_ipv6; then
    ip6tables -A INPUT -i eth+ -j DROP; ip6tables -A OUTPUT -o eth+ -j DROP; fi`;
  return [...rules.map((rule) => `iptables -A ${rule}`), ipv6].join('\n');
}
