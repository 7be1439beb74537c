/**
 * The addresses in a project network, and one node's view of the project.
 *
 * Every project has the same subnet, because projects are not routed to each other. Addresses are hashes, so
 * they survive restarts. Only the addresses in use lead to the project, so other hosts in it stay reachable.
 */
import {
  type ProjectNetwork,
  type ProjectRoute,
  type RoutedMember,
  sharedProjectPrefix,
} from '../../../../domain/runtimes/project-network.ts';

/** The address of the DNS resolver in every member's network namespace, as in Docker. */
export const projectResolver = '127.0.0.11';
/**
 * The port on which the resolver listens. Queries for port 53 are redirected to it, so that a member can
 * run a DNS server of its own. It lies above the kernel's range of ephemeral ports.
 */
export const resolverPort = 61_053;

const prefix = '10.197';
export const projectPrefixLength = 16;
export const projectSubnet = `${prefix}.0.0/${projectPrefixLength}`;
/** The router's address on the link to each member. */
export const routerAddress = `${prefix}.0.1`;

/** The values of the third byte for each kind of address. */
const blocks = {
  service: { first: 1, count: 95 },
  task: { first: 96, count: 32 },
  replica: { first: 128, count: 128 },
};
type Block = (typeof blocks)[keyof typeof blocks];
type Taken = Pick<ReadonlySet<string>, 'has'>;

/** The virtual address of a service. Each node translates it for its own members, so nodes need not agree. */
export function serviceAddress(
  service: Pick<ProjectNetwork, 'project' | 'names'>,
  taken?: Taken,
): string {
  return hashedAddress(blocks.service, serviceKey(service), taken);
}

/** Identifies a service among those of all projects. */
export function serviceKey({ project, names }: Pick<ProjectNetwork, 'project' | 'names'>): string {
  return `${project}/${names[0]?.toLowerCase()}`;
}

/** The address of a replica's interface. The controller chooses task ids whose addresses differ. */
export function replicaAddress(taskId: string): string {
  return hashedAddress(blocks.replica, taskId);
}

/** The address of another task's interface, which only the members on its node see. */
export function taskAddress(taskId: string, taken: Taken): string {
  return hashedAddress(blocks.task, taskId, taken);
}

/** Skips addresses that are taken. Avoids 0 and 255 in the last byte, which some programs reject. */
function hashedAddress({ first, count }: Block, text: string, taken?: Taken): string {
  const hash = hashOf(text);
  const size = count * 254;
  for (let step = 0; ; step++) {
    const index = (hash + step) % size;
    const address = `${prefix}.${first + Math.floor(index / 254)}.${1 + (index % 254)}`;
    if (!taken?.has(address) || step === size) return address;
  }
}

/** FNV-1a with the finaliser of MurmurHash3. Changing it would split the projects of a mixed cluster. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/** A member whose network namespace is on this node. */
export interface LocalMember extends ProjectNetwork {
  readonly address: string;
}

export interface Member {
  readonly address: string;
  readonly isReady: boolean;
  /** Absent for a member on this node. */
  readonly remote?: RoutedMember;
}

export interface ProjectService {
  readonly address: string;
  /** In lower case. */
  readonly names: readonly string[];
  readonly networks: readonly string[];
  /** The fixed addresses, which lead to the members as `address` does. */
  readonly addresses?: readonly string[];
  /** Names that only the resolver derives, in lower case. */
  readonly derivedNames?: readonly string[];
  readonly members: readonly Member[];
}

/** The routing table as a node uses it. */
export interface NodeRoutes {
  readonly nodeId: string;
  readonly routes: readonly ProjectRoute[];
}

/**
 * Returns the services of a project. For this node, the namespaces that exist count instead of the table,
 * which is out of date while an attempt starts or the controller is unreachable.
 */
export function servicesOf(
  project: string,
  { nodeId, routes }: NodeRoutes,
  locals: readonly LocalMember[],
): readonly ProjectService[] {
  const unlisted = new Map(
    locals.filter((one) => one.project === project).map((one) => [one.address, one]),
  );
  const services = new Map<string, ProjectService>();
  const taken = new Set<string>();
  const add = (entry: ProjectRoute | LocalMember, members: readonly Member[]) => {
    const known = services.get(serviceKey(entry));
    // The table lists the oldest service first, so a new one never takes the address of another.
    const address = known?.address ?? serviceAddress(entry, taken);
    taken.add(address);
    services.set(serviceKey(entry), {
      address,
      names: known?.names ?? entry.names.map((name) => name.toLowerCase()),
      networks: known?.networks ?? entry.networks,
      addresses: known?.addresses ?? entry.addresses ?? [],
      derivedNames: known?.derivedNames ?? dockerNamesOf(entry),
      members: [...(known?.members ?? []), ...members],
    });
  };
  const seen = new Set<string>();
  for (const route of routes.filter((one) => one.project === project)) {
    const members = route.members.flatMap((member): Member[] => {
      const found = {
        address: member.address ?? replicaAddress(member.task_id),
        isReady: member.is_ready,
      };
      if (member.node_id === nodeId) return unlisted.delete(found.address) ? [found] : [];
      const isDuplicate =
        locals.some((one) => one.project === project && one.address === found.address) ||
        seen.has(found.address);
      seen.add(found.address);
      return isDuplicate || member.gateway === undefined ? [] : [{ ...found, remote: member }];
    });
    add(route, members);
  }
  for (const local of unlisted.values()) add(local, [{ address: local.address, isReady: false }]);
  return [...services.values()];
}

/** The name of a service's first container under Docker Compose, and `NAME.NETWORK`. */
export function dockerNamesOf({
  project,
  names,
  networks,
}: ProjectRoute | ProjectNetwork): string[] {
  // The names and networks in a shared router already have Docker's form.
  const isShared = project.startsWith(sharedProjectPrefix);
  const all = isShared ? names : [...names, `${project}-${names[0]}-1`];
  const domains = networks.map((network) => (isShared ? network : `${project}_${network}`));
  return all
    .flatMap((name) => [name, ...domains.map((one) => `${name}.${one}`)])
    .map((name) => name.toLowerCase());
}

/**
 * The members that receive connections to the service's address: the ready ones, or else all. The
 * members of a cluster often have to reach each other in order to become ready.
 */
export function backendsOf({ members }: ProjectService): readonly Member[] {
  const ready = members.filter(({ isReady }) => isReady);
  return ready.length > 0 ? ready : members;
}

/**
 * Resolves a name for the member with this address. Returns an empty list for a name that it cannot
 * see. The member's own names resolve to its own address, so that it can listen on them. Only the first of
 * its networks that has the name counts, so a service of another project cannot replace one of its own.
 */
export function resolveName(
  services: readonly ProjectService[],
  from: string,
  name: string,
): readonly string[] {
  const own = services.find(({ members }) => members.some(({ address }) => address === from));
  const named = services.filter(
    (one) => one.names.includes(name) || one.derivedNames?.includes(name),
  );
  const network = own?.networks.find((it) => named.some((one) => one.networks.includes(it))) ?? '';
  return named
    .filter(({ networks }) => networks.includes(network))
    .map((service) => (service === own ? from : (service.addresses?.[0] ?? service.address)));
}
