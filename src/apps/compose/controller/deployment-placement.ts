/** Places the services of a deployment on nodes. */

import { parseNodeSelector } from '../../../core/scheduler/placement/selector.ts';
import { ownerOf } from '../../../core/tasks/admission/admission.ts';
import { allows } from '../../../domain/changes/allow.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { volumesOf, writesToShare } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isWebPort } from '../../gateway/model/web-ports.ts';
import { type MovedPath, movedPathFor } from '../../services/model/data-location.ts';
import { inheritImageVolumes } from '../../services/model/image-volumes.ts';
import { anonymousVolumeName } from '../../services/projects/model/names.ts';
import { type HostPath, nodePathOf } from '../model/host-paths.ts';
import { type Cluster, type Placement, placeProject } from '../model/placement.ts';
import type { Bind } from '../model/translate/draft.ts';
import { type DeploymentInput, hash } from './deployment-input.ts';

export function placeDeployment(input: DeploymentInput, hosts: Cluster['hosts']): Placement {
  const { services, volumes, queue } = input.deps;
  const { project, drafts, externalVolumes } = input.scope;
  const { node: selector, build_contexts: contexts = {}, allow_untrusted } = input.request;
  const selectorProblem = selector === undefined ? null : parseNodeSelector(selector).problem;
  if (selectorProblem !== null)
    throw new MusterError('INVALID_ARGUMENT', 'the node selector is not valid', {
      details: selectorProblem,
    });
  if (drafts.size === 0) return { node: null, services: [], permissions: [] };
  for (const [name, at] of externalVolumes) {
    if (volumes.find(name) === undefined)
      at.note(
        `the external volume ${name} does not exist yet, so it starts empty unless it is imported`,
      );
  }
  const nodes = [...queue.dispatcher.nodes()].filter(({ removed }) => !removed);
  const current = services.inProject(project.name).flatMap(({ spec }) => volumesOf(spec));
  const known = services.findProject(project.name);
  const { origin, node_directory: nodeDirectory, copy: copies } = input.request;
  const { restored } = input;
  return placeProject(input.scope, {
    awayPath: awayPaths(input, hosts),
    hosts,
    originId: origin?.node_id,
    nodes: nodes.filter(({ online }) => online),
    demandFor: (service, spec) => demandFor(input, service, spec),
    // The load of the nodes must not move a project between its plan and its deployment.
    currentNodeId:
      restored?.nodeId ?? known?.nodeId ?? input.request.plan_id?.split('.')[1] ?? null,
    isTied:
      restored !== undefined ||
      (selector === undefined &&
        nodes.some(({ id }) => id === known?.nodeId) &&
        // Keep a project that writes to a local shared directory on its node. The scheduler tracks
        // where volumes are, but not where such data is.
        services
          .inProject(project.name)
          .some(({ member, spec }) => member?.isColocated && writesToShare(spec, 'local'))),
    selector,
    keptNetworks: services.inProject(project.name).flatMap(({ name, member, spec }) => {
      const key = member?.key ?? name;
      const isOmitted = !drafts.has(key) && project.root.get('services')?.get(key) !== undefined;
      return isOmitted ? (spec.project_network ?? []) : [];
    }),
    binds: { nodeDirectory, copies },
    adjust: (spec) =>
      inheritImageVolumes(
        allow_untrusted ? { ...spec, allow_untrusted } : spec,
        services.find(spec.name) ?? importedVolumes(input, spec.name),
      ),
    surroundings: {
      hash,
      gatewayPorts: new Set(
        nodes
          .flatMap(({ registration }) => registration?.gateway_port ?? [])
          .filter((port) => !isWebPort({ port })),
      ),
      buildContext: (key) => (Object.hasOwn(contexts, key) ? contexts[key] : undefined),
      storedOptions: (name) => services.find(name)?.gateway,
      ignoresEdits: allows(input.request, 'ignore-edits'),
      mountedVolume: (name, target) =>
        volumesOf(services.find(name)?.spec).find((mount) => mount.target === target)?.name,
      existingSeed(name) {
        if (volumes.findUsed(name) === undefined) return undefined;
        return current.find((mount) => mount.name === name)?.seed ?? [];
      },
    },
  });
}

/**
 * A reinstalled machine joins as a new node. It becomes the home of the paths in the project's directory
 * when an admin deploys from that same directory on it.
 */
function withLiveHome(
  { deps, project, request }: DeploymentInput,
  hosts: Cluster['hosts'],
  movedPath: MovedPath,
): MovedPath {
  const { fingerprint: _ofOldDisk, homeId, ...rest } = movedPath;
  const { origin, withheld } = request;
  const home = deps.queue.dispatcher.node(homeId);
  if ((home && !home.removed) || !origin || withheld || !movedPath.project) return movedPath;
  const directory = deps.services.findProject(project.name)?.hosts?.[homeId]?.directory;
  const facts = hosts?.get(origin.node_id)?.facts.get(movedPath.source);
  const isSamePath =
    directory !== undefined &&
    directory === origin.directory &&
    isInside(movedPath.source, directory) &&
    facts?.real === movedPath.source &&
    !facts.is_node_data;
  return isSamePath ? { ...rest, homeId: origin.node_id } : movedPath;
}

/** See `Cluster.awayPath`. The volumes decide, because they outlive the removal of their project. */
function awayPaths(input: DeploymentInput, hosts: Cluster['hosts']) {
  const { deps, caller, project, request, scope, restored } = input;
  const known = deps.services.findProject(project.name);
  const own = deps.volumes.all.filter(
    (volume) =>
      volume.movedPath &&
      volume.project?.name === project.name &&
      deps.access.may(caller, 'volume.manage', volume) &&
      (restored?.nodeId ?? known?.nodeId ?? volume.nodeId) === volume.nodeId,
  );
  // A moved path that was not mounted during a move has stayed behind, and may have a successor.
  const movedPaths = own
    .toSorted((a, b) => b.createdAt - a.createdAt)
    .flatMap(({ movedPath }) => (movedPath ? withLiveHome(input, hosts, movedPath) : []));
  return (bind: Bind): HostPath | undefined => {
    const path = nodePathOf(bind, scope.source.directory, request.node_directory);
    // The node that has the path may be gone.
    const [source = hosts?.get(request.origin?.node_id)?.facts.get(path)?.real ?? path] =
      Object.values(known?.hosts ?? {}).flatMap(({ links }) => links[path] ?? []);
    const movedPath = movedPathFor(source, movedPaths);
    if (!movedPath || bind.access === 'copied' || (request.copy && !movedPath.isWritten))
      return undefined;
    return {
      source,
      permission: movedPath.project ? 'project' : 'share',
      share: movedPath.share,
      movedPath,
    };
  };
}

/** A restore brings the volumes to the project's node, so their present nodes do not count. */
export function forRestore({ restored }: DeploymentInput, spec: TaskSpec): TaskSpec {
  const { volumes: _volumes, ...rest } = spec;
  return restored ? rest : spec;
}

/** An existing service keeps its owner, whose role decides the runtime. */
export function demandFor(input: DeploymentInput, service: string, spec: TaskSpec) {
  const { services, queue, admission } = input.deps;
  const request = { caller: input.caller, work: services.find(service) };
  return queue.dispatcher.demandFor(
    admission.withDefaults(forRestore(input, spec), request),
    ownerOf(request),
  );
}

/** The volumes of its image with which a new service starts, in the form of a stored service. */
export function importedVolumes(input: DeploymentInput, service: string | undefined) {
  const { key = '' } = input.scope.drafts.values().find(({ name }) => name === service) ?? {};
  const paths = new Map(Object.entries(input.request.image_volumes ?? {})).get(key);
  const volumes = paths?.map((target) => ({
    name: anonymousVolumeName(input.project.name, key, target),
    target,
  }));
  return volumes && { spec: { volumes }, imageVolumes: volumes.map(({ name }) => name) };
}
