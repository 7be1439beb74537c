/** Saves projects and services for backups, and deploys them again. See `Definitions`. */

import { hash } from 'node:crypto';
import {
  allowFlags,
  describeItem,
  needsApproval,
  unapproved,
} from '../../../domain/changes/allow.ts';
import { parseImageName, withDigest } from '../../../domain/runtimes/image-reference.ts';
import {
  replicaVolumePrefix,
  replicaVolumeSuffixLength,
} from '../../../domain/tasks/replica-files.ts';
import { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { closed } from '../../../platform/http/api/endpoint.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import type {
  DefinitionNeeds,
  ImageChange,
  PlannedDefinition,
  RestoreTerms,
  SavedDefinition,
} from '../../backups/controller/definitions.ts';
import { damagedBackup, type Manifest } from '../../backups/model/backup-format.ts';
import { ServiceDefinition } from '../../services/api.ts';
import { definitionOf } from '../../services/controller/operations.ts';
import { changedSettings, changesImage } from '../../services/model/changes.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import { dataNodeOf, type ServiceRecord } from '../../services/model/service.ts';
import { type ApplicationRef, dataMountPoint } from '../../volumes/model/application.ts';
import { SavedProject } from '../api.ts';
import { type AccessContext, outsideAccessOf } from '../model/access.ts';
import { type GatewayNames, newGatewayNamesOf } from '../model/translate/gateway.ts';
import { Deployment } from './deployment.ts';
import type { Restored } from './deployment-input.ts';
import type { ImageChoice } from './images.ts';
import type { ProjectDeps } from './project-deps.ts';
import { openSource, type StoredSource, serviceSettingsOf } from './source.ts';

/** The name and digest of the image of each service. */
const images = Type.Array(
  Type.Object({
    service: Type.String(),
    name: Type.String(),
    digest: Type.String({ pattern: '^sha256:[0-9a-f]{64}$' }),
    /** False if only the node knew the digest, which then applies only to the node of the restore. */
    is_pinned: Type.Boolean(),
  }),
);
const OfProject = Type.Object({
  project: SavedProject,
  is_name_derived: Type.Boolean(),
  /** The services as they ran. See running-version.ts. */
  running: Type.Array(
    Type.Object({
      key: Type.String(),
      spec: TaskSpec,
      replicas: ServiceDefinition.properties.replicas,
    }),
  ),
  /** See `ProjectHost.links`. */
  links: Type.Optional(Type.Record(Type.String(), Type.String())),
  images,
});
const OfService = Type.Object({
  service: Type.Object({ ...ServiceDefinition.properties, spec: TaskSpec }, closed),
  images,
});

/** A restore supplies the data of the mounts that it changes, and deletes none. */
const overrides = ['storage-change', 'ignore-edits'];

/** The digest that a tag means for a service on its project's node, which may have resolved it itself. */
async function digestOnNode(
  { services, links }: ProjectDeps,
  { name: service, project, member }: ServiceRecord,
  name: string,
) {
  const nodeId = member?.isColocated && services.findProject(project?.name)?.nodeId;
  if (!nodeId) return undefined;
  const response = await links
    .request(nodeId, 'image_tag_request', { service, name })
    .catch(() => undefined);
  return response?.image?.previous ?? response?.image?.digest;
}

async function imagesOf(deps: ProjectDeps, records: readonly ServiceRecord[]) {
  const found: Static<typeof images> = [];
  const warnings: string[] = [];
  for (const record of records) {
    const { name: service, spec, owner, image } = record;
    const { image: name = '' } = spec;
    if (spec.build || parseImageName(name)?.digest !== null) continue;
    const pinned = image?.split('@')[1];
    // Only the services of admins keep a tag's image on their nodes.
    const isKept = deps.queue.dispatcher.demandFor(spec, owner).role === 'admin';
    const digest = pinned ?? (isKept ? await digestOnNode(deps, record, name) : undefined);
    if (digest) found.push({ service, name, digest, is_pinned: pinned !== undefined });
    else
      warnings.push(
        `the digest of ${name} is not known, so a restore will not bring back that image`,
      );
  }
  return { found, warnings };
}

/** Takes only the digest from the backup, because policies have admitted the name in the spec. */
function recordedImage(
  recorded: Static<typeof images>,
  { name, image }: TaskSpec,
): ImageChoice | undefined {
  const found = recorded.find((it) => it.service === name && it.name === image);
  if (found === undefined || found.name.includes('@')) return undefined;
  const { digest } = found;
  return found.is_pinned
    ? { image: withDigest(found.name, digest) }
    : { image: null, renewal: { digest } };
}

export async function savedDefinition(
  deps: ProjectDeps,
  { kind, name }: ApplicationRef,
): Promise<SavedDefinition> {
  const { services } = deps;
  const service = kind === 'service' ? services.find(name) : undefined;
  if (service && !service.project) {
    const { found, warnings } = await imagesOf(deps, [service]);
    return { definition: { service: definitionOf(service), images: found }, warnings };
  }
  if (kind !== 'project') return { definition: null, warnings: [] };
  const project = services.findProject(name);
  const members = services.inProject(name);
  const source = openSource(deps, project);
  if (source === undefined)
    throw new MusterError(
      'NOT_FOUND',
      `the cluster does not have the files of the project ${name}`,
      { details: 'deploy it once more' },
    );
  const texts = (stored: StoredSource['files']) =>
    Object.fromEntries(Object.entries(stored).map(([key, { text }]) => [key, text]));
  const imageVolumes = members.flatMap(({ member, spec, imageVolumes: names = [] }) => {
    const targets = volumesOf(spec).flatMap((it) => (names.includes(it.name) ? it.target : []));
    return member && targets.length > 0 ? [[member.key, targets] as const] : [];
  });
  const { found, warnings } = await imagesOf(deps, members);
  const definition = {
    project: {
      ...source.options,
      files: texts(source.files),
      environment: texts(source.variables),
      service_settings: serviceSettingsOf(source, members),
      image_volumes: Object.fromEntries(imageVolumes),
      withheld: { secrets: source.secrets },
    },
    is_name_derived: project?.directory !== undefined,
    running: members.map(runningVersionOf),
    links: Object.fromEntries(
      Object.values(project?.hosts ?? {}).flatMap(({ links }) => Object.entries(links)),
    ),
    images: found,
  };
  return { definition, warnings };
}

/** The volumes of an image are saved as `image_volumes`, because a new service gets other names for them. */
function runningVersionOf({ name, member, spec, replicas, isEach, imageVolumes }: ServiceRecord) {
  const { volumes: _all, ...rest } = spec;
  const volumes = volumesOf(spec).filter((it) => !imageVolumes?.includes(it.name));
  return {
    key: member?.key ?? name,
    spec: { ...rest, ...(volumes.length > 0 && { volumes }) },
    ...(!isEach && { replicas }),
  };
}

export async function needsOf(
  deps: ProjectDeps,
  caller: AuthenticatedCaller,
  manifest: Manifest,
  terms: RestoreTerms,
): Promise<DefinitionNeeds> {
  if (manifest.kind !== 'service') return (await deploymentOf(deps, caller, manifest, terms)).needs;
  if (!matches(OfService, manifest.definition)) throw damagedBackup();
  const { service } = manifest.definition;
  const spec = { ...service.spec, name: terms.name };
  return {
    services: [{ spec, domains: service.domains }],
    access: newServiceAccess(deps, spec, service),
  };
}

/** The access that the present service of that name lacks. */
function newServiceAccess(deps: ProjectDeps, spec: TaskSpec, names: GatewayNames) {
  const known = deps.services.find(spec.name);
  const context: AccessContext = {
    // The restore creates a missing volume, but a link reaches a service that is created later.
    isOutside: (kind, other) => kind !== 'volume' || deps.volumes.find(other) !== undefined,
  };
  const present = known ? outsideAccessOf(known.spec, context).map((it) => it.name) : [];
  const addresses = newGatewayNamesOf(names, known?.gateway);
  return unapproved([...outsideAccessOf(spec, context), ...addresses], present);
}

export async function planDefinition(
  deps: ProjectDeps,
  caller: AuthenticatedCaller,
  manifest: Manifest,
  terms: RestoreTerms,
): Promise<PlannedDefinition> {
  if (manifest.kind === 'service') return await planService(deps, caller, manifest, terms);
  const of = (losses?: readonly string[]) => deploymentOf(deps, caller, manifest, terms, losses);
  const losses = terms.confirmsLosses ? (await (await of()).plan()).losses : [];
  return await (await of(losses)).planRestore();
}

async function deploymentOf(
  deps: ProjectDeps,
  caller: AuthenticatedCaller,
  { definition, secrets, directories, node: formerNode }: Manifest,
  terms: RestoreTerms,
  losses: readonly string[] = [],
): Promise<Deployment> {
  if (!matches(OfProject, definition)) throw damagedBackup();
  const { name, nodeId, nodeDirectory } = terms;
  const { origin, node, withheld } = definition.project;
  const request = {
    ...definition.project,
    name,
    ...(origin && { origin: { ...origin, node_id: nodeId } }),
    ...(node !== undefined &&
      (terms.isNodeChosen || node === formerNode) && { node: nodeNameOf(deps, nodeId) }),
    ...(nodeDirectory !== undefined && { node_directory: nodeDirectory }),
    // As for an export, this also keeps the directory that the backup claims from approving its paths.
    withheld: { secrets: withheld?.secrets ?? [] },
    allow: [...terms.allow, ...overrides],
  };
  const restored: Restored = {
    nodeId,
    secrets,
    isNameDerived: definition.is_name_derived,
    running: new Map(definition.running.map((it) => [it.key, it])),
    layout: {
      formerDirectory: definition.project.node_directory,
      newDirectory: nodeDirectory,
      bases: directories,
      links: definition.links ?? {},
    },
    imageOf: (spec) => recordedImage(definition.images, spec),
  };
  return await Deployment.of(deps, { ...request, confirmed_losses: losses }, caller, restored);
}

export async function changedImages(
  deps: ProjectDeps,
  { definition }: Manifest,
  { specs }: PlannedDefinition,
): Promise<readonly ImageChange[]> {
  if (!matches(OfProject, definition) && !matches(OfService, definition)) throw damagedBackup();
  const present = specs.flatMap(({ name = '' }) => deps.services.find(name) ?? []);
  const { found } = await imagesOf(deps, present);
  const withDigestIn = (all: Static<typeof images>, spec: TaskSpec) => ({
    spec,
    image: all.find(({ service }) => service === spec.name)?.digest,
  });
  const textOf = ({ spec, image: digest }: ReturnType<typeof withDigestIn>) =>
    spec.image === undefined ? null : spec.image + (digest ? `@${digest}` : '');
  return specs.flatMap((spec) => {
    const known = present.find(({ name }) => name === spec.name);
    const from = known && withDigestIn(found, known.spec);
    const to = withDigestIn(definition.images, spec);
    if (!changesImage(from, to)) return [];
    return { service: spec.name ?? '', from: from ? textOf(from) : null, to: textOf(to) };
  });
}

const nodeNameOf = ({ queue }: ProjectDeps, id: string) => queue.dispatcher.node(id)?.name ?? id;

/** The name is the same each time that a restore is planned, but never that of an existing volume. */
function newDataVolume({ volumes }: ProjectDeps, { name: service, ownerId }: ServiceRecord) {
  for (let count = 0; ; count++) {
    const suffix = hash('sha256', `${ownerId} ${count}`).slice(0, replicaVolumeSuffixLength);
    const name = replicaVolumePrefix(service, 'data') + suffix;
    if (volumes.find(name) === undefined) return { name };
  }
}

async function planService(
  deps: ProjectDeps,
  caller: AuthenticatedCaller,
  { definition, secrets: values, node: formerNode, parts }: Manifest,
  terms: RestoreTerms,
): Promise<PlannedDefinition> {
  const { services, secrets, operations } = deps;
  if (!matches(OfService, definition)) throw damagedBackup();
  const { name, nodeId } = terms;
  const { requirements, host_access: hostAccess } = definition.service.spec;
  const spec: TaskSpec = {
    ...definition.service.spec,
    name,
    ...(hostAccess?.node_id && { host_access: { ...hostAccess, node_id: nodeId } }),
    ...(requirements?.node !== undefined &&
      (terms.isNodeChosen || requirements.node === formerNode) && {
        requirements: { ...requirements, node: nodeNameOf(deps, nodeId) },
      }),
  };
  const access = unapproved(newServiceAccess(deps, spec, definition.service), terms.allow);
  if (access.length > 0)
    throw new MusterError('PERMISSION_DENIED', `the service ${name} in the backup needs approval`, {
      reason: needsApproval(access),
      details: `it uses ${access.map(describeItem).join('; ')}`,
      suggestion: `repeat the command with: ${allowFlags(access)}`,
    });
  for (const secret of values.filter((it) => Object.hasOwn(spec.secrets ?? {}, it.name)))
    if (!secrets.find(secret.name))
      await secrets.set(secret.name, ownedBy(caller.principal), secret.value, commitWith());
  // Its volumes are still on the previous node, which the selector may now exclude.
  const isMoved = mountedVolumesOf(spec).some(
    (it) => (deps.volumes.find(it)?.nodeId ?? nodeId) !== nodeId,
  );
  const request = {
    ...definition.service,
    name,
    spec: isMoved ? { ...spec, queue_if_unsatisfiable: true } : spec,
    pull: false,
    allow: [...terms.allow, ...overrides],
    restoredImage: recordedImage(definition.images, spec)?.image ?? undefined,
  };
  const hasData = parts.some(({ mounts }) => mounts.some((it) => it.target === dataMountPoint));
  const finish = await operations.validation.prepare(request, caller);
  const prepared = () => {
    const {
      service: { dataNode: _earlier, ...service },
      related,
    } = finish();
    const plan = operations.views.planOf(caller, service, request);
    if (plan.losses.length > 0 && !terms.confirmsLosses)
      throw new MusterError('CONFLICT', `the restore drops ${plan.losses.join('; ')}`, {
        suggestion: 'repeat the command with: --yes',
      });
    const dataNode = dataNodeOf(service, nodeId);
    const location = service.location?.nodeId === nodeId ? service.location : undefined;
    const dataVolume = service.dataVolume ?? (hasData && newDataVolume(deps, service));
    const data = {
      ...(dataNode && { dataNode }),
      ...(dataVolume && { dataVolume, isStateless: false }),
    };
    return { service: { ...service, location, ...data }, related };
  };
  return {
    specs: [locatedSpec(prepared().service)],
    settings: changedSettings(services.find(name), prepared().service.spec),
    requireImages: () => operations.images.require([{ service: prepared().service, nodeId }]),
    mayWrite: (source) => hostAccess !== undefined && terms.allow.includes(`write:${source}`),
    async apply(commit) {
      const { service, related } = prepared();
      await services.save({ ...service, recoveredGeneration: service.generation }, commit, related);
    },
  };
}
