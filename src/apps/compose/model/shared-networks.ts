/**
 * Networks that connect the projects of one owner.
 *
 * All services of a project that has a named or external network join one router per owner, instead of the
 * project's own. There, services and networks have the names that Docker gives them, and the router separates
 * the networks as it does within a project. Admission treats the whole router as one project. A project
 * also moves there when another one joins a network such as `PROJECT_default`.
 */

import type { AccessItem } from '../../../domain/changes/allow.ts';
import { sharedProjectOf } from '../../../domain/runtimes/project-network.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import type { Value } from './loader/value.ts';
import { applyNetworkSettings, readNetworkSettings } from './network-settings.ts';
import type { Scope } from './translate/draft.ts';

function isExternal(definition: Value): boolean {
  const external = definition.get('external');
  return external !== undefined && (external.isMapping || external.boolean() === true);
}

/** The name under which other projects can join a network, or undefined if it is private. */
function sharedNameOf(key: string, definition: Value): string | undefined {
  const external = definition.get('external');
  const name = definition.get('name') ?? (external?.isMapping ? external.get('name') : undefined);
  return name?.text() || (isExternal(definition) ? key : undefined);
}

type ProjectNetwork = NonNullable<ServiceRecord['spec']['project_network']>;
type Stored = Pick<ServiceRecord, 'name' | 'owner' | 'spec' | 'project' | 'member'>;

/**
 * Applies the settings of the project's networks, and moves it to the owner's shared router if it needs that.
 * @param stored All services of the cluster.
 * @returns The networks that the project newly shares with others, in the form of `outsideAccessOf`.
 */
export function shareNetworks(
  { project, drafts, skipped }: Scope,
  owner: string,
  stored: readonly Stored[],
): AccessItem[] {
  const definitions = [...(project.root.get('networks')?.entries() ?? [])];
  const shared = sharedNetworksOf(project);
  const own = stored.filter((one) => one.project?.name === project.name);
  const others = stored.filter((one) => !own.includes(one));
  const joins =
    (name: string) =>
    ({ spec: { project_network: network } }: Stored) =>
      network?.project === sharedProjectOf(owner) && network.networks.includes(name);
  const isJoined = ['default', ...definitions.map(([key]) => key)].some((key) =>
    others.some(joins(`${project.name}_${key}`)),
  );
  const router = shared.length > 0 || isJoined ? sharedProjectOf(owner) : project.name;
  const reconnected = servicesToReconnect({ project }, owner, stored);
  const onEngine = reconnected.find(({ network }) => network.engine);
  onEngine?.at.problem(
    `the project ${onEngine.service.project?.name} uses Docker’s networks, which others cannot join: run sudo muster setup on its node, and deploy it again`,
  );
  for (const { name, member, spec } of own) {
    const key = member?.key ?? name;
    const isOmitted = !drafts.has(key) && project.root.get('services')?.get(key) !== undefined;
    if (isOmitted && (spec.project_network?.project ?? router) !== router)
      project.root.problem(
        `the project’s networks change, which would disconnect ${key}: deploy that service too`,
      );
  }
  const names = new Map(shared.map(({ key, name }) => [key, name]));
  const nameOf = (key: string) => names.get(key) ?? `${project.name}_${key}`;
  const neighbours = [
    ...stored.filter(({ spec }) => spec.project_network?.project === router),
    ...reconnected.map(({ service }) => service),
  ];
  const known = neighbours.flatMap(({ member }) => member?.networks ?? []);
  const settings = definitions.map(([key, at]) => {
    const inherited = isExternal(at) ? known.find(({ name }) => name === nameOf(key)) : undefined;
    return [key, inherited ?? readNetworkSettings(nameOf(key), at)] as const;
  });
  // A service inherits the isolation of a skipped one whose network namespace it shares.
  const all = [...project.services.keys()].flatMap(
    (key) => drafts.get(key) ?? skipped.get(key) ?? [],
  );
  applyNetworkSettings(
    new Map(all.map((draft) => [draft.key, draft])),
    new Map(settings),
    neighbours,
  );
  if (router === project.name) return [];

  for (const { spec } of drafts.values())
    if (spec.project_network)
      spec.project_network = inSharedRouter(spec.project_network, owner, names);
  for (const { name, at } of shared) {
    const exists =
      others.some(joins(name)) ||
      reconnected.some(({ network }) => network.networks.includes(name));
    if (isExternal(at) && !exists)
      at.note(`no other project of ${owner} has joined the network ${name} yet`);
  }
  const joined = new Set(
    [...drafts.values()].flatMap(({ spec }) => spec.project_network?.networks ?? []),
  );
  return [
    ...[...joined]
      .filter((name) => others.some(joins(name)) && !own.some(joins(name)))
      .map((name) => ({ name: `network:${name}`, description: 'a network of other projects' })),
    ...reconnected.map(({ service }) => ({
      name: `network-of:${service.project?.name}`,
      description: 'a network of that project, whose services restart once',
    })),
  ];
}

export function sharedNetworksOf({ root }: Scope['project']) {
  return [...(root.get('networks')?.entries() ?? [])].flatMap(([key, at]) => {
    const name = sharedNameOf(key, at);
    return name === undefined ? [] : { key, name, at };
  });
}

/** @param names The names of the networks that have one, by their keys. */
function inSharedRouter(
  network: ProjectNetwork,
  owner: string,
  names: ReadonlyMap<string, string> = new Map(),
): ProjectNetwork {
  const containerName = (key = '') => `${network.project}-${key}-1`;
  return {
    ...network,
    project: sharedProjectOf(owner),
    names: [...new Set([containerName(network.names[0]), ...network.names])],
    // The resolver searches the networks in this order.
    networks: network.networks
      .toSorted((a, b) => Number(names.has(a)) - Number(names.has(b)))
      .map((key) => names.get(key) ?? `${network.project}_${key}`),
    ...(network.share !== undefined && { share: containerName(network.share) }),
  };
}

/** The services of the owner's other projects that must leave their own router, with their new settings. */
export function servicesToReconnect<Service extends Stored>(
  { project }: Pick<Scope, 'project'>,
  owner: string,
  stored: readonly Service[],
) {
  const separate = stored.flatMap((service) => {
    const network = service.spec.project_network;
    const name = service.project?.name;
    return network && network.project === name && name !== project.name
      ? { service, network: inSharedRouter(network, owner) }
      : [];
  });
  const wanted = sharedNetworksOf(project);
  return [...Map.groupBy(separate, ({ service }) => service.project?.name).values()].flatMap(
    (members) => {
      const { at } =
        wanted.find(({ name }) => members.some(({ network }) => network.networks.includes(name))) ??
        {};
      return at && members.every(({ service }) => service.owner === owner)
        ? members.map((member) => ({ ...member, at }))
        : [];
    },
  );
}
