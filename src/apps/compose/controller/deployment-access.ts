/** Determines the access that a deployment adds to a project, and the approvals to store with it. */

import type { Candidate } from '../../../core/scheduler/placement/candidate.ts';
import { parseNodeSelector } from '../../../core/scheduler/placement/selector.ts';
import { type AccessItem, unapproved } from '../../../domain/changes/allow.ts';
import { isBroadDirectory, isInside, isSystemPath } from '../../../domain/nodes/shares.ts';
import { syntaxProblem } from '../../../domain/tasks/mount-points.ts';
import type { HostMount, TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { succeeds } from '../../../lib/errors.ts';
import { locatedSpec, movedPathFor } from '../../services/model/data-location.ts';
import { resourceName } from '../../services/projects/model/names.ts';
import {
  mayMount,
  type ProjectHost,
  type ProjectRecord,
  unlockedPathsOf,
} from '../../services/projects/model/project.ts';
import { outsideAccessOf } from '../model/access.ts';
import { type Host, nodePathOf } from '../model/host-paths.ts';
import { pathWithin, resolvePath } from '../model/loader/paths.ts';
import { missingNoLocks } from '../model/no-locks.ts';
import { fileDomainsOf, newGatewayNamesOf } from '../model/translate/gateway.ts';
import { obsoleteServices } from './deployment-diff.ts';
import type { DeploymentInput, PlacedDeployment } from './deployment-input.ts';
import { demandFor } from './deployment-placement.ts';

/** The most nodes that are searched for an absolute path. `--on` selects any other. */
const searchedNodesMax = 16;
/** At this limit, a project forgets its oldest approvals of one kind. */
const approvalsMax = 4096;

const claimedDirectory = ({ request, scope }: DeploymentInput) =>
  resolvePath('/', request.node_directory ?? request.origin?.directory ?? scope.source.directory);

/**
 * Has the managed nodes that could provide the project's paths resolve them, because a client may be on
 * another machine or unable to read them. Resolves with null unless the caller is an admin.
 */
export async function inspectHosts(input: DeploymentInput): Promise<PlacedDeployment['hosts']> {
  const { deps, request, scope } = input;
  if (!deps.access.may(input.caller, 'workload.usePrivileges')) return null;
  const drafts = [...scope.drafts.values()];
  const binds = drafts.flatMap((draft) => draft.binds).filter(({ access }) => access !== 'copied');
  const sockets = drafts
    .flatMap(({ spec }) => spec.container?.host_paths ?? [])
    .flatMap(({ source }) => (isSystemPath(source, true) ? [] : source));
  const sources = [
    ...binds.map((bind) => nodePathOf(bind, scope.source.directory, request.node_directory)),
    ...sockets,
  ];
  const hosts = new Map<string, Host>();
  if (sources.length === 0) return hosts;
  const paths = [...new Set([claimedDirectory(input), ...sources])].filter(
    (path) => syntaxProblem(path) === undefined,
  );
  const known = deps.services.findProject(input.project.name);
  const own = [request.origin?.node_id, known?.nodeId, ...Object.keys(known?.hosts ?? {})];
  const nodes = [...deps.queue.dispatcher.nodes()].filter(
    (node) => node.online && !node.isLent && node.features.has('host_access'),
  );
  const isSearch =
    request.node_directory !== undefined ||
    sockets.length > 0 ||
    binds.some(({ access }) => access === 'shared');
  const selectors = drafts.map(({ constraints }) =>
    parseNodeSelector(constraints.join(' ') || (request.node ?? '')),
  );
  const others = nodes
    .filter((node) => isSearch && selectors.some((it) => it.missing(node) === undefined))
    .slice(0, searchedNodesMax);
  const inspect = async ({ id }: Candidate) => {
    const reports = await deps.links.request(id, 'path_request', { paths });
    const facts = new Map(reports.map((report, at) => [paths[at] ?? '', report]));
    hosts.set(id, { facts, isOrigin: id === request.origin?.node_id, stored: known?.hosts?.[id] });
  };
  await Promise.all(
    nodes.map(async (node) => {
      if (own.includes(node.id)) await inspect(node);
      else if (others.includes(node)) await succeeds(inspect(node));
    }),
  );
  return hosts;
}

/** The directory of a node below which paths need no approval. */
function boundDirectory(input: PlacedDeployment, nodeId: string): string | undefined {
  const host = input.hosts?.get(nodeId);
  const claimed = claimedDirectory(input);
  const { real = claimed, is_home: isHome } = host?.facts.get(claimed) ?? {};
  // The file of an exported source can claim any directory, and that of a client means nothing on
  // another machine. In both cases, only an earlier binding counts.
  const isElsewhere = host && !host.isOrigin && input.request.node_directory === undefined;
  if (input.request.withheld || isElsewhere) {
    const isReturning =
      host && input.deps.services.formerDirectory(input.project.name, nodeId) === real;
    return isReturning ? real : host?.stored?.directory;
  }
  return isHome || isBroadDirectory(real) ? undefined : real;
}

function isOutside(
  { deps, scope, project, caller, secrets }: DeploymentInput,
  kind: 'secret' | 'volume' | 'service',
  name: string,
): boolean {
  const found = deps[`${kind}s`].find(name);
  if (kind === 'secret') {
    if (deps.services.findProject(project.name)?.secrets.includes(name)) return false;
    const value = scope.secrets.get(name);
    // The project's own file is missing, which already makes the plan invalid.
    if (
      value === undefined &&
      scope.project.diagnostics.problems.length > 0 &&
      scope.secretOrigins.has(name)
    )
      return false;
    // A file could otherwise claim a well-known name, and receive the value that someone sets later.
    const keys = [...(scope.project.root.get('secrets')?.entries().keys() ?? [])];
    const isOwn =
      secrets.derived.has(name) || keys.some((key) => resourceName(project.name, key) === name);
    if (value === undefined || !isOwn) return true;
    return found !== undefined && !deps.secrets.holds(name, value);
  }
  if (kind === 'volume' && scope.externalVolumes.has(name)) return true;
  const isMember = deps[`${kind}s`].find(name)?.project?.name === project.name;
  // A link bypasses sign-in, also that of the caller's own services and of services that come later.
  if (kind === 'service')
    return !isMember && ![...scope.drafts.values()].some((it) => it.name === name);
  return found !== undefined && !isMember && !deps.access.owns(caller, found);
}

const projectMountsOn = ({ placement }: PlacedDeployment, nodeId: string) =>
  placement.services
    .flatMap((it) => (it.node.id === nodeId ? hostMountsOf(locatedSpec(it)) : []))
    .filter(({ project }) => project);

/** @param isBound False also lists the shares in the project's directory. */
function accessOf(input: PlacedDeployment, spec: TaskSpec, node: Candidate, isBound = true) {
  const host = input.hosts?.get(node.id);
  return outsideAccessOf(spec, {
    isTranslated: true,
    directory: isBound ? boundDirectory(input, node.id) : undefined,
    sourceFiles: [...input.scope.project.files.keys()].flatMap(
      (path) => pathWithin(input.scope.source.directory, path) ?? [],
    ),
    realPathOf: (path) => host?.facts.get(path)?.real ?? path,
    isOutside: (kind, name) => isOutside(input, kind, name),
  });
}

/**
 * A service without an image sees the node's system directories. It can pass their descriptors to a container
 * in Docker or Podman, which opens the files in them as the host's root.
 */
function imagelessAccess(input: PlacedDeployment): AccessItem[] {
  const { deps, project, placement } = input;
  const deployed = placement.services.map(({ draft: { name }, spec }) => ({ name, spec }));
  const replaced = [...deployed, ...obsoleteServices(input)].map(({ name }) => name);
  const members = [
    ...deployed,
    ...deps.services.inProject(project.name).filter(({ name }) => !replaced.includes(name)),
  ];
  const imageless = members.filter(({ spec }) => spec.image === undefined);
  // The project can move to another node without a new plan.
  const mayUseEngine =
    imageless.length > 0 &&
    [...deps.queue.dispatcher.nodes()].some(({ isolationLevels }) =>
      isolationLevels.has('container'),
    ) &&
    members.some(({ name, spec }) =>
      demandFor(input, name, spec).isolationLevels?.includes('container'),
    );
  return (mayUseEngine ? imageless : []).map(({ name }) => ({
    name: `no-image:${name}`,
    description:
      'the system files of the node, which a container beside it can read as root; --isolation sandbox avoids this',
  }));
}

/** The access whose approval holds on every node. */
function commonAccess(input: PlacedDeployment, isBound: boolean): AccessItem[] {
  const { deps, scope, placement } = input;
  return [
    ...placement.services.flatMap(({ spec, node }) =>
      accessOf(
        input,
        { ...spec, mounts: hostMountsOf(spec).filter(({ project }) => !project) },
        node,
        isBound,
      ),
    ),
    ...[...scope.drafts.values()].flatMap((draft) => {
      const stored = deps.services.find(draft.name)?.gateway;
      // The settings in a backup are no more trusted than its files.
      return input.restored
        ? newGatewayNamesOf(draft.options, stored)
        : fileDomainsOf(draft, stored?.domains);
    }),
    ...input.joinedNetworks,
    ...imagelessAccess(input),
  ];
}

const nodesOf = ({ placement }: PlacedDeployment) => [
  ...new Set(placement.services.map(({ node }) => node)),
];

/** The read-only paths in the project's directory. A restore writes them, and so needs approval for that. */
export function restoredPaths(input: PlacedDeployment, nodeId: string): readonly HostMount[] {
  if (input.restored?.nodeId !== nodeId) return [];
  const claimed = claimedDirectory(input);
  const directory = input.hosts?.get(nodeId)?.facts.get(claimed)?.real ?? claimed;
  return projectMountsOn(input, nodeId).filter(
    ({ source, writable }) => !writable && isInside(source, directory),
  );
}

/** Lists the access that no earlier deployment of the project has had approved. */
export function newAccess(input: PlacedDeployment): AccessItem[] {
  const known = input.deps.services.findProject(input.project.name);
  const paths = nodesOf(input).flatMap((node) => {
    const mounts = projectMountsOn(input, node.id).filter(
      (it) => !mayMount(known?.hosts?.[node.id], it),
    );
    const written = restoredPaths(input, node.id).map((it) => ({ ...it, writable: true }));
    return [
      ...accessOf(input, { command: [], mounts: [...mounts, ...written] }, node),
      ...lockConflicts(input, node),
    ];
  });
  return unapproved([
    ...paths,
    ...unapproved(commonAccess(input, true), known?.approved),
    ...unapproved(
      input.request.client_access ?? [],
      known?.approvedByClient?.[input.caller.principal.id],
    ),
    ...inheritedAccess(input, known),
  ]);
}

/** A file in any directory can set `name`, and would then get the data and approvals of that project. */
function inheritedAccess(
  { request, scope }: DeploymentInput,
  known: ProjectRecord | undefined,
): AccessItem[] {
  const from = known?.deployedFrom ?? known?.directory;
  if (!known || request.name !== undefined || from === undefined || from === scope.source.directory)
    return [];
  const { approved = [], approvedByClient = {}, hosts = {}, secrets, volumes } = known;
  if (
    [...approved, ...secrets, ...volumes, ...Object.keys({ ...approvedByClient, ...hosts })]
      .length === 0
  )
    return [];
  return [
    {
      name: 'adopt',
      description: `the data and approvals of the project ${known.name} in ${from}, which it replaces`,
    },
  ];
}

/** The paths on a node to which the project would write through bindfs. */
export function bindfsPathsOf(input: PlacedDeployment, nodeId: string): string[] {
  const facts = [...(input.hosts?.get(nodeId)?.facts.values() ?? [])];
  const mounts = projectMountsOn(input, nodeId);
  return facts.flatMap(({ real, needs_bindfs: isNeeded }) =>
    isNeeded && mounts.some(({ source }) => source === real) ? real : [],
  );
}

function lockConflicts(input: PlacedDeployment, node: Candidate): AccessItem[] {
  const { services, queue } = input.deps;
  const bindfsPaths = bindfsPathsOf(input, node.id);
  if (bindfsPaths.length === 0) return [];
  const deployed = input.placement.services
    .filter((one) => one.node === node)
    .map(({ draft: { name, replicas, isStartFirst }, spec }) => {
      const count = replicas === 'each' ? 1 : replicas;
      const { isolationLevels } = demandFor(input, name, spec);
      return { name, spec, isolationLevels, containers: isStartFirst ? 2 * count : count };
    });
  const replaced = [...input.scope.drafts.values(), ...obsoleteServices(input)].map(
    ({ name }) => name,
  );
  const others = services.all
    .filter(({ name, spec }) => spec.host_access?.node_id === node.id && !replaced.includes(name))
    .map(({ name, spec, owner, replicas }) => {
      const { isolationLevels } = queue.dispatcher.demandFor(spec, owner);
      return { name, spec, isolationLevels, containers: replicas };
    });
  const unlocked = unlockedPathsOf(services.projects, node.id);
  return missingNoLocks(
    node,
    { project: input.project.name, bindfsPaths, unlocked },
    deployed,
    others,
  );
}

const union = (earlier: readonly string[] = [], added: readonly string[]) =>
  [...new Set([...added, ...earlier])].slice(0, approvalsMax);
const namesOf = (items: readonly AccessItem[] = []) => items.map(({ name }) => name);
const merged = <Value>(
  earlier: Readonly<Record<string, Value>> = {},
  added: Record<string, Value>,
) => Object.fromEntries(Object.entries({ ...added, ...earlier, ...added }).slice(0, approvalsMax));

/** The approvals after a deployment whose new access is allowed. Unused names in `allow` are not stored. */
export function approvalsOf(
  input: PlacedDeployment,
): Pick<ProjectRecord, 'approved' | 'approvedByClient' | 'hosts'> {
  const { request, caller } = input;
  const known = input.deps.services.findProject(input.project.name);
  const hosts = { ...known?.hosts };
  for (const { id } of nodesOf(input)) {
    const host = input.hosts?.get(id);
    const stored = hosts[id];
    const mounts = projectMountsOn(input, id);
    if (host === undefined || mounts.length === 0) continue;
    const paths: Record<string, 'read' | 'write'> = {};
    for (const { source, writable } of mounts)
      paths[source] = writable ? 'write' : (paths[source] ?? stored?.paths[source] ?? 'read');
    const links = [...host.facts].flatMap(([path, { real }]) =>
      path !== real && paths[real] ? [[path, real] as const] : [],
    );
    hosts[id] = {
      directory: boundDirectory(input, id),
      base: host.facts.get(claimedDirectory(input))?.real ?? claimedDirectory(input),
      paths: merged(stored?.paths, paths),
      links: merged(stored?.links, Object.fromEntries(links)),
      unlocked: union(
        stored?.unlocked,
        Object.keys(paths).filter((path) => request.allow?.includes(`no-locks:${path}`)),
      ),
    };
  }
  // A project that was removed while it was away must still be able to return to its paths.
  for (const { spec, location } of input.placement.services) {
    for (const mount of hostMountsOf(spec)) {
      const movedPath = movedPathFor(mount.source, location?.movedPaths ?? []);
      if (!movedPath?.project || (mount.writable && !movedPath.isWritten)) continue;
      const stored: ProjectHost = hosts[movedPath.homeId] ?? { paths: {}, links: {}, unlocked: [] };
      if (!mayMount(stored, mount))
        hosts[movedPath.homeId] = {
          ...stored,
          paths: { ...stored.paths, [mount.source]: mount.writable ? 'write' : 'read' },
        };
    }
  }
  const own = union(known?.approvedByClient?.[caller.principal.id], namesOf(request.client_access));
  return {
    hosts,
    approved: union(known?.approved, namesOf(commonAccess(input, false))),
    approvedByClient: {
      ...known?.approvedByClient,
      ...(own.length > 0 && { [caller.principal.id]: own }),
    },
  };
}

/** Lets the project's paths be on another file system than at their last use. */
export async function forgetMounts(input: PlacedDeployment): Promise<void> {
  for (const { id } of nodesOf(input)) {
    const paths = [...new Set(projectMountsOn(input, id).map(({ source }) => source))];
    if (paths.length > 0)
      await input.deps.links.request(id, 'path_request', { paths, forget_mounts: true });
  }
}
