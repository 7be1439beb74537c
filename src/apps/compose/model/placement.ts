/** Chooses the node of a project, and finds the permissions that its services lack there. */

import type { Candidate } from '../../../core/scheduler/placement/candidate.ts';
import { lentRule, usesHost } from '../../../core/scheduler/placement/container-demand.ts';
import type { Demand } from '../../../core/scheduler/placement/demand.ts';
import { freeMemory, rules } from '../../../core/scheduler/placement/rules.ts';
import { hostPathOf, missingShare, overlaps } from '../../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { suggestionFor } from '../../../lib/suggestions.ts';
import {
  type DataLocation,
  locatedSpec,
  type MovedPath,
} from '../../services/model/data-location.ts';
import { firewallWarnings } from '../../services/model/published-ports.ts';
import { mayMount } from '../../services/projects/model/project.ts';
import { type BindOptions, type Host, type HostPath, hostPathFor } from './host-paths.ts';
import { directoryOf } from './loader/paths.ts';
import { type Completed, completeSpec, type Surroundings } from './specs.ts';
import type { Bind, Draft, Scope } from './translate/draft.ts';
import { hasImage } from './translate/storage.ts';

/** Something that a deployment needs and that a person can grant. */
export interface Permission {
  readonly reason: string;
  /** The node on which the command must be run, or null for any machine. */
  readonly node: string | null;
  readonly command: string;
  /** Set if `command` holds only the flags with which to repeat the deployment. */
  readonly is_flag?: boolean;
}

export interface Cluster {
  /** The nodes that are online. */
  readonly nodes: readonly Candidate[];
  /** What placement checks for this spec of a service. */
  demandFor(service: string, spec: TaskSpec): Demand;
  /** The node on which the project runs now. */
  readonly currentNodeId: string | null;
  /** The colocated services must stay on the current node, which has their data. */
  readonly isTied: boolean;
  /** A node selector that all colocated services must match. */
  readonly selector: string | undefined;
  /** The networks of the project's services that this deployment leaves as they are. */
  readonly keptNetworks: readonly NonNullable<TaskSpec['project_network']>[];
  readonly surroundings: Omit<Surroundings, 'hostPath'>;
  readonly binds: Pick<BindOptions, 'nodeDirectory' | 'copies'>;
  /** By node id. Null if the caller is no admin. */
  readonly hosts: ReadonlyMap<string, Host> | null;
  /** The node on which the client runs. */
  readonly originId: string | undefined;
  /** The host path of a bind mount, if a volume stands in for it. */
  awayPath?(bind: Bind): HostPath | undefined;
  /** Applies the deployment's flags to a spec. */
  adjust(spec: TaskSpec): TaskSpec;
}

export interface Placement {
  /** Null if no service is colocated, or if there is no node. */
  readonly node: Candidate | null;
  readonly services: readonly (Completed & {
    readonly isColocated: boolean;
    readonly node: Candidate;
    readonly location: DataLocation | undefined;
  })[];
  readonly permissions: readonly Permission[];
}

const permanentRules = rules.filter(({ isPermanent }) => isPermanent);

const maySpread = ({ replicas, constraints }: Draft) =>
  replicas === 'each' || replicas > 1 || constraints.length > 0;

/** Whether the node cannot run a project's router, and Docker's networks offer all that the project needs. */
function usesEngineNetworks({ features }: Candidate, scope: Scope, cluster: Cluster): boolean {
  const isWanted =
    cluster.keptNetworks.length > 0
      ? cluster.keptNetworks.some(({ engine }) => engine)
      : features.has('engine_networks') && !features.has('project_network');
  const fits = (draft: Draft) => {
    const { project_network: network } = draft.spec;
    if (network === undefined) return true;
    const isPlain = network.project === scope.project.name && network.addresses === undefined;
    return isPlain && hasImage(draft) && !maySpread(draft);
  };
  return isWanted && scope.drafts.values().every(fits);
}

/** A spec names the node of its paths, also while the project is away from it. */
function hostAccessOf(
  project: string,
  nodeId: string | undefined,
  movedPaths: readonly MovedPath[],
) {
  const id = nodeId ?? movedPaths.find((it) => it.project)?.homeId;
  return id === undefined ? {} : { host_access: { project, node_id: id } };
}

/** How well a group of services fits one node. */
function evaluate(
  node: Candidate,
  drafts: readonly Draft[],
  scope: Scope,
  cluster: Cluster,
  selector = '',
) {
  const found = cluster.hosts?.get(node.id);
  // A service for every node cannot depend on the files of one.
  const isOrigin =
    node.id === cluster.originId && drafts.every(({ replicas }) => replicas !== 'each');
  const host = found && { ...found, isOrigin };
  const realPathOf = (path: string) => host?.facts.get(path)?.real ?? path;
  const ofImages = new Set(drafts.flatMap((draft) => (hasImage(draft) ? draft.binds : [])));
  const hostPath = (bind: Bind) =>
    cluster.awayPath?.(bind) ??
    hostPathFor(bind, shares, scope.source.directory, {
      ...cluster.binds,
      host,
      maySpread: drafts.some(maySpread),
      isForImage: ofImages.has(bind),
    });
  const { shares = {} } = node;
  const permissions: Permission[] = [];
  const obstacles: { readonly draft: Draft; readonly text: string }[] = [];
  const warnings: typeof obstacles = [];
  const reserved = { milliCpus: 0, memoryBytes: 0 };
  let preference = 0;
  let isHeld = false;
  let isSelected = true;
  const engine = usesEngineNetworks(node, scope, cluster);
  const shareCommand = (source: string, writable: boolean) => {
    const path = hostPathOf(shares, source) ?? source;
    const directory = scope.source.describe(path)?.type === 'file' ? directoryOf(path) : path;
    return shellWords(['muster', 'shares', 'create', directory, ...(writable ? ['--write'] : [])]);
  };
  const services = drafts.map((draft) => {
    const completed = completeSpec(draft, scope, { ...cluster.surroundings, hostPath, realPathOf });
    const { project_network: network } = completed.spec;
    const onEngine = engine && network && { project_network: { ...network, engine } };
    const movedPaths = [
      ...new Set(draft.binds.flatMap((bind) => cluster.awayPath?.(bind)?.movedPath ?? [])),
    ];
    const location = movedPaths.length > 0 ? { nodeId: node.id, movedPaths } : undefined;
    const hasPaths = hostMountsOf(locatedSpec({ ...completed, location })).some(
      ({ project }) => project,
    );
    const onNode = hostAccessOf(scope.project.name, hasPaths ? node.id : undefined, movedPaths);
    const adjusted = cluster.adjust({ ...completed.spec, ...onEngine, ...onNode });
    if (node.isLent && usesHost(adjusted)) obstacles.push({ draft, text: lentRule });
    else if (hasPaths && cluster.hosts && !host)
      obstacles.push({
        draft,
        text: 'the node has not reported on the paths; select it with --on',
      });
    if (onEngine && adjusted.isolation === 'sandbox')
      obstacles.push({
        draft,
        text: 'the node has only Docker’s networks: run sudo muster setup on it, or pass --isolation container',
      });
    if (network && !engine && cluster.keptNetworks.some((it) => it.engine))
      obstacles.push({ draft, text: 'the other services use Docker’s networks: deploy them too' });
    const spec = withSelector(adjusted, selector);
    const demand = cluster.demandFor(draft.name, locatedSpec({ spec, location }));
    preference += demand.policy?.preference(node) ?? 0;
    isHeld ||= Boolean(demand.policy?.refusal(node));
    const grant = (reason: string, command: string) =>
      permissions.push({
        reason: `${draft.key} ${reason}`,
        node: node.name,
        command,
      });
    for (const rule of permanentRules.filter((one) => !one.passes(node, demand))) {
      if (rule.name === 'node') isSelected = false;
      if (rule.name === 'mounts') {
        for (const { source, writable = false, project } of hostMountsOf(spec)) {
          if (project || missingShare(shares, { source, writable }) === undefined) continue;
          grant(`${writable ? 'writes to' : 'reads'} ${source}`, shareCommand(source, writable));
        }
      } else if (rule.name === 'privileged') {
        // A missing admin role is reported for the whole project, and a lent node above.
      } else if (rule.name === 'isolation' && draft.build) {
        // A missing admin role is reported for the whole project.
        if (!node.isolationLevels.has('container'))
          obstacles.push({ draft, text: 'build needs Docker or Podman on the node' });
      } else obstacles.push({ draft, text: rule.describe(node, demand) });
    }
    for (const text of demand.policy?.warnings ?? [])
      warnings.push({ draft, text: `policy warning: ${text}` });
    for (const text of firewallWarnings(spec, [node])) warnings.push({ draft, text });
    if (draft.replicas === 0) return { ...completed, spec, node, location };
    reserved.milliCpus += demand.resources.milliCpus;
    reserved.memoryBytes += demand.resources.memoryBytes;
    const { milliCpus, memoryBytes } = node.capacity;
    if (
      obstacles.length === 0 &&
      (reserved.milliCpus > milliCpus || reserved.memoryBytes > memoryBytes)
    ) {
      obstacles.push({
        draft,
        text: 'together, the services reserve more CPUs or memory than the node has',
      });
    }
    return { ...completed, spec, node, location };
  });
  const directMounts = services.reduce((sum, { spec }) => sum + hostMountsOf(spec).length, 0);
  const isClosed = node.draining || node.closedReason !== null;
  const specs = services.map(locatedSpec);
  const newPaths = specs
    .flatMap(hostMountsOf)
    .filter((it) => it.project && !mayMount(host?.stored, it));
  const existing = new Set(
    host?.facts.values().flatMap(({ real, exists }) => (exists ? [real] : [])),
  );
  const needsHost = newPaths.length > 0 || specs.some((spec) => privilegedReasons(spec).length > 0);
  // Such a port opens only on the node of its replica.
  const hasLoopbackPort = specs
    .flatMap(({ ports = {} }) => Object.values(ports))
    .some(({ publish_address: address = '' }) => /^(127\.|::1$)/.test(address));
  const isOwnPath = ({ access, source }: Bind) =>
    access === 'either' || scope.source.describe(source);
  const hasOwnFiles =
    host?.isOrigin &&
    !node.draining &&
    cluster.binds.nodeDirectory === undefined &&
    (cluster.currentNodeId ?? node.id) === node.id &&
    services.some(({ direct }) => direct.some(isOwnPath)) &&
    services.every(({ location }) => location === undefined);
  // In order of importance; lower is better.
  const costs = [
    // Report the obstacles on the node that the user chose, even if another node has fewer.
    Number(!isSelected),
    // The same holds for the machine with the user's files, because any other would get only copies.
    Number(!hasOwnFiles),
    obstacles.length,
    Number(isClosed),
    Number(node.id !== cluster.currentNodeId),
    Number(isHeld),
    permissions.length,
    Number(newPaths.length > 0),
    newPaths.filter(({ source }) => !existing.has(source)).length,
    Number(needsHost || hasLoopbackPort || permissions.length > 0) * Number(!isOrigin),
    -preference,
    Number(engine),
    -directMounts,
    -freeMemory(node),
  ];
  return { node, services, permissions, obstacles, warnings, costs, isSelected };
}

function best(drafts: readonly Draft[], scope: Scope, cluster: Cluster, selector?: string) {
  const [chosen] = cluster.nodes
    .map((node) => evaluate(node, drafts, scope, cluster, selector))
    .toSorted((a, b) => a.costs.map((cost, at) => cost - (b.costs[at] ?? 0)).find(Boolean) ?? 0);
  if (chosen === undefined)
    scope.project.root.problem(
      `${cluster.isTied ? 'the node with the project’s data is offline' : 'no worker is online'}: see muster nodes list`,
    );
  if (
    chosen?.isSelected === false &&
    selector &&
    drafts.every((it) => it.constraints.length === 0)
  ) {
    const names = cluster.nodes.map(({ name }) => name);
    const hint = suggestionFor(selector, names, 'see muster nodes list');
    scope.project.root.problem(`no online node matches ${selector}; ${hint}`);
    return chosen;
  }
  for (const { draft, text } of chosen?.obstacles ?? []) {
    draft.at.problem(
      `no node can run the service. On the closest match, ${chosen?.node.name}: ${text}`,
    );
  }
  for (const { draft, text } of chosen?.warnings ?? []) draft.at.note(text);
  for (const service of chosen?.services ?? []) service.report();
  const { name, isolationLevels, policy } = chosen?.node ?? {};
  if (chosen?.services.some(({ spec }) => spec.project_network?.engine))
    scope.project.root.note(
      `on ${name}, the project uses Docker’s networks, so its services see every client as 192.0.0.8; muster doctor there names what Muster’s own networks need`,
    );
  const usesEngine = ({ draft, spec }: Completed) =>
    isolationLevels?.has('container') &&
    cluster.demandFor(draft.name, spec).isolationLevels?.includes('container');
  if (
    policy &&
    chosen?.services.some((service) => hasImage(service.draft) && !usesEngine(service)) &&
    !policy.oci_features?.includes('container')
  )
    scope.project.root.note(
      `${name} runs images in a sandbox, which loses the files outside its mounts at every restart and cannot set setgid bits; for Docker’s behaviour, start the node as root and install runc`,
    );
  return chosen;
}

/** Services that exchange data through a directory need the same one, and not a copy of it. */
function reportSplitBinds(services: readonly Completed[]): void {
  const written = services.flatMap(({ direct }) => direct).filter(({ isReadOnly }) => !isReadOnly);
  for (const { draft, direct } of services) {
    for (const { at, access, source } of draft.binds.filter((bind) => !direct.includes(bind))) {
      if (access === 'either' && written.some((other) => overlaps(other.source, source)))
        at.problem(
          `this mount would be a copy of ${source}, but another one writes to the original: run the services on the node that has it`,
        );
    }
  }
}

/** Places the services of a project. Problems and notes go to the project's diagnostics. */
export function placeProject(scope: Scope, cluster: Cluster): Placement {
  const drafts = [...scope.drafts.values()];
  const sharesNetwork = ({ key, spec }: Draft) =>
    spec.project_network?.share !== undefined ||
    drafts.some(
      (other) => other.spec.project_network?.share === (spec.project_network?.names[0] ?? key),
    );
  const apart = drafts.filter((draft) => maySpread(draft) && !sharesNetwork(draft));
  const together = drafts.filter((draft) => !apart.includes(draft));
  const nodes = cluster.nodes.filter(({ id }) => !cluster.isTied || id === cluster.currentNodeId);
  const home =
    together.length > 0
      ? best(together, scope, { ...cluster, nodes }, cluster.selector)
      : undefined;
  const groups = [home, ...apart.map((draft) => best([draft], scope, cluster))].flatMap(
    (group) => group ?? [],
  );
  const completed = groups.flatMap(({ services }) => services);
  reportSplitBinds(completed);
  return {
    node: home?.node ?? null,
    services: drafts.flatMap((draft) => {
      const service = completed.find((one) => one.draft === draft);
      return service ? { ...service, isColocated: together.includes(draft) } : [];
    }),
    permissions: groups.flatMap(({ permissions }) => permissions),
  };
}

function withSelector(spec: TaskSpec, selector: string): TaskSpec {
  const node = `${spec.requirements?.node ?? ''} ${selector}`.trim();
  return node === '' ? spec : { ...spec, requirements: { ...spec.requirements, node } };
}
