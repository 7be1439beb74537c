/** The ports that services publish on the gateways, and the conflicts between them. */

import { publicPortNames, publishAddressOf } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { canonicalAddress, isLoopback } from '../../../lib/ip-address.ts';
import { lookUp } from '../../../lib/pick.ts';
import { gatewayLimits } from '../../gateway/limits.ts';
import { type PublishedPort, portText } from '../../gateway/model/routes.ts';
import type { ServiceRecord } from './service.ts';

/** The gateway ports that a spec publishes, each with the name of the task port that it forwards to. */
export function publishedPortsOf({
  ports = {},
}: TaskSpec): readonly (PublishedPort & { readonly name: string })[] {
  return Object.entries(ports).flatMap(([name, port]) => {
    if (port.publish === undefined) return [];
    const address = publishAddressOf(port);
    const protocol = port.protocol === 'udp' && { protocol: port.protocol };
    return { name, port: port.publish, ...protocol, ...(address !== undefined && { address }) };
  });
}

/** Throws if a port of the spec is already published, or if the cluster would have too many. */
export function checkPublishedPorts(
  spec: TaskSpec,
  others: readonly {
    readonly name: string;
    readonly spec: TaskSpec;
    readonly directPort?: number;
  }[],
): void {
  const own = publishedPortsOf(spec);
  if (own.length === 0) return;
  const taken = others.flatMap(({ name, spec: other }) =>
    publishedPortsOf(other).map((port) => ({ ...port, name })),
  );
  for (const port of own) {
    const conflict =
      taken.find((other) => overlap(port, other)) ??
      others.find((other) => !port.protocol && servedDirectPort(other, false) === port.port);
    if (conflict !== undefined) {
      throw new MusterError('CONFLICT', `port ${portText(port)} is already published`, {
        details: `the port forwards to ${conflict.name}`,
        suggestion: 'publish a different port, or stop that service if it is yours',
      });
    }
    taken.push({ ...port, name: 'another port of this service' });
  }
  if (taken.length > gatewayLimits.publishedPortsMax) {
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many published ports', {
      details: `the cluster would have ${taken.length}; the limit is ${gatewayLimits.publishedPortsMax}`,
      suggestion: 'publish a smaller range, or use the host network',
    });
  }
}

const hasEnded = ({ isStopped, isEach, exits = [], replicas }: ServiceRecord) =>
  isStopped || (!isEach && exits.length >= Math.max(1, replicas));

/**
 * As in Docker, a service that has ended leaves its ports to others. Only its owner can take them, because
 * clients would send their passwords there. The services of a project start together.
 */
export function maySharePorts(a: ServiceRecord, b: ServiceRecord): boolean {
  const areInOneProject = a.project !== undefined && a.project.name === b.project?.name;
  return a.ownerId === b.ownerId && !areInOneProject && (hasEnded(a) || hasEnded(b));
}

/** The published ports that lead to the service. One that has ended loses those that another also has. */
export function routedPortsOf(service: ServiceRecord, all: readonly ServiceRecord[]) {
  const others = hasEnded(service) ? all.filter(({ name }) => name !== service.name) : [];
  const taken = others.flatMap(({ spec }) => publishedPortsOf(spec));
  return publishedPortsOf(service.spec).filter((port) => !taken.some((it) => overlap(port, it)));
}

function overlap(a: PublishedPort, b: PublishedPort): boolean {
  const isSameAddress = !a.address || !b.address || a.address === b.address;
  return a.port === b.port && a.protocol === b.protocol && isSameAddress;
}

/** Throws if a port is published on an address that no node has. */
export function checkPublishAddresses(spec: TaskSpec, nodeAddresses: readonly string[]): void {
  const known = new Set(nodeAddresses.map(canonicalAddress));
  for (const { address, ...port } of publishedPortsOf(spec)) {
    if (address === undefined || isLoopback(address) || known.has(address)) continue;
    throw new MusterError(
      'INVALID_ARGUMENT',
      `cannot publish port ${portText(port)} on ${address}`,
      {
        details: 'no connected node has this address',
        suggestion:
          'use an address from `muster nodes show NODE` or 127.0.0.1, or omit the address',
      },
    );
  }
}

/** Whether the named port leads to the same socket as the service's gateway route. */
export function isRoutedPort(spec: TaskSpec, name: string): boolean {
  const [routedName] = publicPortNames(spec);
  const port = spec.ports?.[name];
  const routed = lookUp(spec.ports, routedName);
  const isSameNumber = port?.number !== undefined && port.number === routed?.number;
  return name === routedName || (isSameNumber && port.protocol !== 'udp');
}

/** The direct port, unless the service requires sign-in, has no route, or publishes that port itself. */
export function servedDirectPort(
  { spec, directPort }: { readonly spec: TaskSpec; readonly directPort?: number },
  hasSignIn: boolean,
): number | undefined {
  const isPublished = publishedPortsOf(spec).some(({ name }) => isRoutedPort(spec, name));
  return hasSignIn || isPublished || publicPortNames(spec).length === 0 ? undefined : directPort;
}

/** The published ports of a service, and its direct port. */
export function gatewayPortsOf(
  service: ServiceRecord,
): readonly (PublishedPort & { readonly isDirect?: true })[] {
  const port = servedDirectPort(service, Boolean(service.gateway?.auth));
  const published = publishedPortsOf(service.spec);
  return port === undefined ? published : [...published, { port, isDirect: true }];
}

/** Returns one warning for each kind of firewall that may block the spec's published ports. */
export function firewallWarnings(
  spec: TaskSpec,
  nodes: readonly { readonly name: string; readonly tags: Iterable<string> }[],
): string[] {
  const ports = publishedPortsOf(spec)
    .filter(({ address }) => address === undefined || !isLoopback(address))
    .map(({ port, protocol }) => `${port}/${protocol ?? 'tcp'}`);
  const [first] = ports;
  if (first === undefined) return [];
  const some = (all: readonly string[]) =>
    all.slice(0, 5).join(', ') + (all.length > 5 ? ', …' : '');
  const commands = {
    ufw: `sudo ufw allow ${first}`,
    firewalld: `sudo firewall-cmd --permanent --add-port=${first} && sudo firewall-cmd --reload`,
  };
  return Object.entries(commands).flatMap(([firewall, command]) => {
    const affected = nodes.filter(({ tags }) => [...tags].includes(firewall));
    const groups = Map.groupBy(affected, ({ tags }) => [...tags].includes('opens-ports'));
    return [...groups].map(([opensPorts, group]) => {
      const effect = opensPorts
        ? `admits only the local networks to ${some(ports)}`
        : `may block ${some(ports)} until sudo muster setup admits the local networks`;
      return `${firewall} on ${some(group.map(({ name }) => name))} ${effect}; to open a port to every network, run there: ${command}`;
    });
  });
}
