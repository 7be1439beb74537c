/** Places the services of a deployment on nodes. */

import { parseNodeSelector } from '../../../core/scheduler/placement/selector.ts';
import { ownerOf } from '../../../core/tasks/admission/admission.ts';
import { allows } from '../../../domain/changes/allow.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { volumesOf, writesToShare } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isWebPort } from '../../gateway/model/web-ports.ts';
import { inheritImageVolumes } from '../../services/model/image-volumes.ts';
import { anonymousVolumeName } from '../../services/projects/model/names.ts';
import { isSameProject } from '../../services/projects/model/project.ts';
import { movedMount } from '../../volumes/model/replication.ts';
import { nodePathOf } from '../model/host-paths.ts';
import { type Cluster, type Placement, placeProject } from '../model/placement.ts';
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
  const moved = volumes.all.flatMap((volume) => {
    const isOwn = isSameProject(input.project, volume.project);
    return isOwn && input.deps.access.may(input.caller, 'volume.manage', volume)
      ? (volume.movedFrom ?? [])
      : [];
  });
  return placeProject(input.scope, {
    hosts,
    originId: origin?.node_id,
    nodes: nodes.filter(({ online }) => online),
    demandFor: (service, spec) => demandFor(input, service, spec),
    // The load of the nodes must not move a project between its plan and its deployment.
    currentNodeId: known?.nodeId ?? input.request.plan_id?.split('.')[1] ?? null,
    isTied:
      selector === undefined &&
      nodes.some(({ id }) => id === known?.nodeId) &&
      // Keep a project that writes to a local shared directory on its node. The scheduler tracks
      // where volumes are, but not where such data is.
      services
        .inProject(project.name)
        .some(({ member, spec }) => member?.isColocated && writesToShare(spec, 'local')),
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
        services.find(spec.name ?? '') ?? importedVolumes(input, spec.name),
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
      movedMount: (bind) => {
        if (bind.access === 'copied') return undefined;
        const path = nodePathOf(bind, input.scope.source.directory, nodeDirectory);
        // The node that had the path may be gone.
        const [source = hosts?.get(origin?.node_id ?? '')?.facts.get(path)?.real ?? path] =
          Object.values(known?.hosts ?? {}).flatMap(({ links }) => links[path] ?? []);
        return movedMount({ source, target: bind.target, writable: !bind.isReadOnly }, moved);
      },
      existingSeed(name) {
        if (volumes.findUsed(name) === undefined) return undefined;
        return current.find((mount) => mount.name === name)?.seed ?? [];
      },
    },
  });
}

/** An existing service keeps its owner, whose role decides the runtime. */
export function demandFor(input: DeploymentInput, service: string, spec: TaskSpec) {
  const { services, queue, admission } = input.deps;
  const request = { caller: input.caller, work: services.find(service) };
  return queue.dispatcher.demandFor(admission.withDefaults(spec, request), ownerOf(request));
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
