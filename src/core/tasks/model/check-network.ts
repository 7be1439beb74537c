/** Validates the project network and the port options of a task spec. */
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { firstTcpPortName } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isReservedAddress } from '../../../execution/network/projects/model/router-rules.ts';
import { canonicalAddress } from '../../../lib/ip-address.ts';

type Violation = { readonly field: string; readonly details: string } | undefined;

export function checkProjectNetwork(spec: TaskSpec): Violation {
  const details = spec.project_network && projectNetworkProblem(spec, spec.project_network);
  return details === undefined ? undefined : { field: 'project_network', details };
}

function projectNetworkProblem(
  { host_network: isHost, isolation, links, image, container = {} }: TaskSpec,
  {
    project,
    names,
    networks,
    share,
    engine,
    addresses = [],
  }: NonNullable<TaskSpec['project_network']>,
): string | undefined {
  if (isHost)
    return 'a task on the host network cannot join a project network; remove one of the two';
  if (isolation === 'none' || isolation === 'limits')
    return `a project network needs a network namespace, which isolation ${isolation} does not provide`;
  if (links !== undefined)
    return 'a member of a project network cannot have links; add the linked service to the project';
  if (engine && (image === undefined || addresses.length > 0))
    return 'Docker’s networks need an image, and have no fixed addresses; remove engine';
  const reserved = addresses.find(isReservedAddress);
  if (reserved !== undefined) return `the address ${reserved} is reserved; choose another subnet`;
  if (share !== undefined && addresses.length > 0)
    return `addresses cannot be combined with share; set them on the service ${share}`;
  if (share === names[0]) return `the service ${share} cannot share its own network`;
  const ofOwner = (['hostname', 'dns', 'dns_search', 'dns_options', 'extra_hosts'] as const).find(
    (name) => container[name] !== undefined,
  );
  if (share !== undefined && ofOwner !== undefined)
    return `container.${ofOwner} cannot be combined with share; set it on the service ${share}`;
  if (container.dns?.length && container.dns.every((address) => address.includes(':')))
    return 'project networks have no IPv6; add an IPv4 address to container.dns';
  if (share === undefined && networks.length === 0) return 'set at least one network, or set share';
  const { length } = [project, ...names, ...networks].join('');
  if (length <= driverLimits.networkNamesLengthMax) return undefined;
  return `the names have ${length} characters in total; the limit is ${driverLimits.networkNamesLengthMax}`;
}

export function checkPortOptions(spec: TaskSpec): Violation {
  for (const [name, { publish, publish_address: address }] of Object.entries(spec.ports ?? {})) {
    if (address === undefined) continue;
    const field = `ports/${name}/publish_address`;
    if (publish === undefined) return { field, details: 'an address requires a port in `publish`' };
    if (canonicalAddress(address) === undefined)
      return {
        field,
        details: `${JSON.stringify(address)} is not an IP address such as 127.0.0.1`,
      };
  }
  if (spec.health?.http === undefined || !spec.ports || firstTcpPortName(spec)) return undefined;
  return {
    field: 'health/http',
    details: 'an HTTP health check needs a TCP port; add one to ports',
  };
}
