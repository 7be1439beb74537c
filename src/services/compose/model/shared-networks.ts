/**
 * Networks that connect the projects of one owner.
 *
 * All services of a project that has a named or external network join one router per owner, instead of the
 * project's own. There, services and networks have the names that Docker gives them, and the router separates
 * the networks as it does within a project. Admission treats the whole router as one project.
 */
import { sharedProjectPrefix } from '../../../domain/runtimes/project-network.ts';
import type { ServiceRecord } from '../../model/service.ts';
import type { Value } from './loader/value.ts';
import { applyNetworkSettings, readNetworkSettings } from './network-settings.ts';
import type { Scope } from './translate/draft.ts';

/** The `project` of the owner's shared router. Different owners never get the same name. */
export function sharedProjectOf(owner: string): string {
  return (
    sharedProjectPrefix +
    owner.replace(/[^A-Za-z0-9-]/g, (char) => (char === ':' ? '.' : `_${char.charCodeAt(0)}_`))
  );
}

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

type Stored = Pick<ServiceRecord, 'name' | 'owner' | 'spec' | 'project' | 'member'>;

/**
 * Applies the settings of the project's networks, and moves it to the owner's shared router if it needs that.
 * @param stored All services of the cluster.
 * @returns The networks that the project newly shares with others, in the form of `outsideAccessOf`.
 */
export function shareNetworks(
  { project, drafts }: Scope,
  owner: string,
  stored: readonly Stored[],
): string[] {
  const definitions = [...(project.root.get('networks')?.entries() ?? [])];
  const shared = definitions.flatMap(([key, at]) => {
    const name = sharedNameOf(key, at);
    return name === undefined ? [] : { key, name, at };
  });
  const router = shared.length === 0 ? project.name : sharedProjectOf(owner);
  const own = stored.filter((one) => one.project?.name === project.name);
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
  const neighbours = stored.filter(({ spec }) => spec.project_network?.project === router);
  const known = neighbours.flatMap(({ member }) => member?.networks ?? []);
  const settings = definitions.map(([key, at]) => {
    const inherited = isExternal(at) ? known.find(({ name }) => name === nameOf(key)) : undefined;
    return [key, inherited ?? readNetworkSettings(nameOf(key), at)] as const;
  });
  applyNetworkSettings(drafts, new Map(settings), neighbours);
  if (shared.length === 0) return [];

  const containerName = (key: string) => `${project.name}-${key}-1`;
  for (const { key, spec } of drafts.values()) {
    const network = spec.project_network;
    if (network === undefined) continue;
    spec.project_network = {
      ...network,
      project: router,
      names: [...new Set([containerName(key), ...network.names])],
      // The resolver searches the networks in this order.
      networks: network.networks
        .toSorted((a, b) => Number(names.has(a)) - Number(names.has(b)))
        .map(nameOf),
      ...(network.share !== undefined && { share: containerName(network.share) }),
    };
  }

  const others = stored.filter((one) => !own.includes(one));
  const joins =
    (name: string) =>
    ({ spec: { project_network: network } }: Stored) =>
      network?.project === router && network.networks.includes(name);
  for (const { name, at } of shared)
    if (isExternal(at) && !others.some(joins(name))) reportUnconnected(name, at, owner, others);
  const joined = new Set(
    [...drafts.values()].flatMap(({ spec }) => spec.project_network?.networks ?? []),
  );
  return [...joined]
    .filter((name) => others.some(joins(name)) && !own.some(joins(name)))
    .map((name) => `the network ${name} of other projects`);
}

/** Explains why an external network has no other member. It is created by its first one. */
function reportUnconnected(
  name: string,
  at: Value,
  owner: string,
  others: readonly Stored[],
): void {
  const holder = others.find(
    ({ owner: other, spec: { project_network: network } }) =>
      other === owner && network?.networks.some((key) => `${network.project}_${key}` === name),
  )?.spec.project_network?.project;
  if (holder === undefined)
    at.note(`no other project of ${owner} has joined the network ${name} yet`);
  else
    at.problem(
      `the network ${name} is private to the project ${holder}: give it \`name: ${name}\` there, and deploy that project again`,
    );
}
