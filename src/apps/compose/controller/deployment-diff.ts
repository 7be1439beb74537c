/** Compares a deployment with the stored project. These functions only read. */

import { allows } from '../../../domain/changes/allow.ts';
import {
  diffFields,
  hiddenValue,
  withoutSecrets,
  withoutValues,
} from '../../../domain/changes/field-diff.ts';
import { droppedVolumes, volumeLoss } from '../../../domain/changes/spec-changes.ts';
import { publicPortNames } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import { serviceLimits } from '../../services/limits.ts';
import { comparedServices, serviceLosses, signInLoss } from '../../services/model/changes.ts';
import { gatewaySettingsOf, type ServiceRecord, usesSecret } from '../../services/model/service.ts';
import { anonymousVolumeName } from '../../services/projects/model/names.ts';
import { isSameProject } from '../../services/projects/model/project.ts';
import type { ProjectPlanView } from '../api.ts';
import type { PlacedDeployment } from './deployment-input.ts';
import { sourceWithSecrets } from './deployment-secrets.ts';
import {
  mergedSource,
  openSource,
  revisionOf,
  type StoredSource,
  serviceSettingsOf,
  sourceOf,
  withEarlierSecrets,
} from './source.ts';

export function plannedServices(
  input: PlacedDeployment,
  records: readonly ServiceRecord[],
): ProjectPlanView['services'] {
  const { services, operations } = input.deps;
  const { problems } = input.scope.project.diagnostics;
  const currentNodeId = services.findProject(input.project.name)?.nodeId;
  const planned = input.placement.services.map(({ draft, spec, isColocated }) => {
    const { key, name, replicas } = draft;
    const known = services.find(name);
    const next = records.find((record) => record.name === name);
    const before = known ? gatewaySettingsOf(known) : defaultGatewaySettings;
    const gateway = next ? gatewaySettingsOf(next) : { ...before, ...draft.options };
    const isMoved = isColocated && input.placement.node?.id !== currentNodeId;
    const changes = next ? changesOf(input, known, next, isMoved) : [];
    const isKept = next !== undefined && changes.length === 0;
    const action =
      known === undefined ? ('create' as const) : isKept ? ('keep' as const) : ('update' as const);
    return {
      key,
      name,
      action,
      changes,
      is_colocated: isColocated,
      replicas: replicas === 'each' ? null : replicas,
      ...summaryOf(spec),
      url: operations.views.expectedUrlOf({ name, spec, gateway }),
      ...gateway,
    };
  });
  const removed = (problems.length > 0 ? [] : obsoleteServices(input)).map(
    ({ name, member, spec }) => ({
      key: member?.key ?? name,
      name,
      action: 'remove' as const,
      changes: [],
      is_colocated: member?.isColocated ?? false,
      replicas: 0,
      ...summaryOf(spec),
      url: null,
      ...defaultGatewaySettings,
    }),
  );
  return [...planned, ...removed];
}

/** The project's services that the file no longer defines, or that it now gives another name. */
export function obsoleteServices(input: PlacedDeployment): readonly ServiceRecord[] {
  const { project, drafts } = input.scope;
  const defined = project.root.get('services')?.entries();
  const names = new Set([...drafts.values()].map(({ name }) => name));
  return input.deps.services.inProject(project.name).filter(({ name, member, project: owner }) => {
    const key = member?.key ?? name;
    const isOwn = allows(input.request, 'adopt') || isSameProject(input.project, owner);
    return isOwn && !names.has(name) && (drafts.has(key) || !defined?.has(key));
  });
}

/** The secrets of a stored service that get another value. */
export function changedSecrets(
  input: PlacedDeployment,
  known: ServiceRecord | undefined,
): string[] {
  return [...input.scope.secrets].flatMap(([secret, value]) =>
    known && usesSecret(known, secret) && !input.deps.secrets.holds(secret, value) ? secret : [],
  );
}

function changesOf(
  input: PlacedDeployment,
  known: ServiceRecord | undefined,
  next: ServiceRecord,
  isMoved: boolean,
) {
  const { services, operations, queue } = input.deps;
  const [before, after] = comparedServices(known, next);
  const from = queue.dispatcher.node(services.findProject(input.project.name)?.nodeId);
  const changes = [
    ...diffFields(before, after),
    ...(isMoved ? diffFields({ node: from?.name }, { node: input.placement.node?.name }) : []),
    ...changedSecrets(input, known).map((name) => ({
      field: `secrets.${name}.value`,
      before: hiddenValue,
      after: hiddenValue,
    })),
  ];
  const showsValues = operations.views.showsValues(input.caller, [next], input.request.show_values);
  return showsValues ? withoutSecrets(changes, input.secrets.hidden) : withoutValues(changes);
}

/** A deployment since the client has read the files. The time keeps a confirmation from covering the next. */
function unseenDeployment({ deps, project, request }: PlacedDeployment): string[] {
  const known = deps.services.findProject(project.name);
  const source = request.revision && openSource(deps, known);
  if (!known || !source || revisionOf(deps, source) === request.revision) return [];
  return [`the changes that were deployed during this edit, at ${isoTime(known.deployedAt)}`];
}

export function lossesOf(input: PlacedDeployment, records: readonly ServiceRecord[]): string[] {
  const { services } = input.deps;
  const isAllowed = allows(input.request, 'storage-change');
  const mounted = mountedVolumesOf(...input.placement.services.map(({ spec }) => spec));
  // A renamed service does not inherit the sign-in.
  const addsOpenService = records.some(
    ({ name, spec, gateway }) =>
      !services.find(name) && !gateway?.auth && publicPortNames(spec).length > 0,
  );
  return [
    ...unseenDeployment(input),
    ...records.flatMap((next) => serviceLosses(services.find(next.name), next, isAllowed)),
    ...obsoleteServices(input).flatMap((service) => [
      ...droppedVolumes(service.spec, undefined)
        .filter((volume) => !isAllowed && !mounted.includes(volume))
        .map((volume) => volumeLoss(volume, service.name)),
      ...(addsOpenService && service.gateway?.auth ? [signInLoss(service)] : []),
    ]),
  ];
}

/** The named and anonymous volumes that the deployment would create. */
export function newVolumes(input: PlacedDeployment): ProjectPlanView['new_volumes'] {
  const { volumeKeys, externalVolumes } = input.scope;
  const mounted = input.placement.services.flatMap(({ draft, spec, node }) =>
    volumesOf(spec)
      .filter(
        ({ name, target }) =>
          volumeKeys.has(name) ||
          externalVolumes.has(name) ||
          name === anonymousVolumeName(input.project.name, draft.key, target),
      )
      .map(({ name }) => ({ name, node: node.name })),
  );
  return mounted.filter(
    ({ name }, at) =>
      !input.deps.volumes.find(name) && mounted.findIndex((it) => it.name === name) === at,
  );
}

/** The id ends with that of the project's node, for `placeDeployment`. */
export function planId(input: PlacedDeployment, records: readonly ServiceRecord[]): string {
  const { services, secrets } = input.deps;
  const state = [
    records.map((next) => [next.name, comparedServices(services.find(next.name), next)]),
    obsoleteServices(input).map(({ id, generation }) => [id, generation]),
    [...input.scope.secrets].map(([name, value]) => [name, value, secrets.find(name)?.changedAt]),
  ];
  return [secrets.digestOf(canonicalJson(state)), input.placement.node?.id ?? []].flat().join('.');
}

export function sourceToStore(input: PlacedDeployment): StoredSource {
  const { services } = input.deps;
  const { name } = input.project;
  const { origin, ...withoutOrigin } = input.request;
  const usesOrigin = input.placement.services.some(
    ({ node, location }) =>
      location !== undefined || (node.id === origin?.node_id && input.hosts?.has(node.id)),
  );
  const own = withEarlierSecrets(
    sourceOf(usesOrigin ? input.request : withoutOrigin, input.scope, input.declared),
    sourceWithSecrets(input.deps, services.findProject(name)),
  );
  const earlier = openSource(input.deps, services.findProject(name));
  const covered = [...input.scope.drafts.values(), ...obsoleteServices(input)].map((it) => it.name);
  const isPartial = services.inProject(name).some((it) => !covered.includes(it.name));
  const merged = earlier && isPartial ? mergedSource(earlier, own) : own;
  // Repeated partial deployments must not grow the record without a limit.
  return JSON.stringify(merged).length > 4 * serviceLimits.composeFileBytesMax ? own : merged;
}

export function isSourceChanged(input: PlacedDeployment): boolean {
  const { services } = input.deps;
  const members = services.inProject(input.project.name);
  const earlier = openSource(input.deps, services.findProject(input.project.name));
  if (!earlier || members.some((it) => changedSecrets(input, it).length > 0)) return true;
  const settings = serviceSettingsOf(earlier, members);
  const textOf = ({ options, files, variables }: StoredSource, more: object) =>
    canonicalJson([options, files, variables, more]);
  return (
    textOf(earlier, settings) !==
    textOf(sourceToStore(input), input.request.service_settings ?? settings)
  );
}

function summaryOf(spec: TaskSpec) {
  const ports = Object.values(spec.ports ?? {}).flatMap(
    ({ publish, publish_address, number, protocol }) =>
      publish === undefined
        ? []
        : `${publish_address ? `${publish_address}:` : ''}${publish}:${number}${protocol === 'udp' ? '/udp' : ''}`,
  );
  return {
    image: spec.build ? null : (spec.image ?? null),
    is_built: spec.build !== undefined,
    restart: spec.restart ?? 'always',
    ports,
    volumes: mountedVolumesOf(spec),
  };
}
