/** Translates a request to deploy a project into the input of all later steps. */

import { createHash } from 'node:crypto';
import type { AccessItem } from '../../../domain/changes/allow.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { lookUp } from '../../../lib/pick.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import type { ComposeProject, ProjectRecord } from '../../services/projects/model/project.ts';
import type { projects as endpoints } from '../api.ts';
import { resolvePath, unnamedDirectory } from '../model/loader/paths.ts';
import type { Cluster, Placement } from '../model/placement.ts';
import { asRunning, type SavedLayout } from '../model/running-version.ts';
import { shareNetworks } from '../model/shared-networks.ts';
import type { Draft, Scope, ServiceOptions } from '../model/translate/draft.ts';
import { applyGatewayOptions, reportGatewayGaps } from '../model/translate/gateway.ts';
import { skipOthers, translateProject } from '../model/translate/translate.ts';
import { type DeploymentSecrets, settleSecrets } from './deployment-secrets.ts';
import type { ImageChoice } from './images.ts';
import type { ProjectDeps } from './project-deps.ts';
import { openSource, type StoredSource, withStoredValues } from './source.ts';

export type Request = Input<typeof endpoints.deploy>;

/** What a deployment from a backup has besides its request. */
export interface Restored {
  readonly nodeId: string;
  /** The name of the project was derived from its directory. */
  readonly isNameDerived: boolean;
  /** The services as they ran, by their keys in the file. */
  readonly running: ReadonlyMap<string, { readonly spec: TaskSpec; readonly replicas?: number }>;
  readonly layout: Omit<SavedLayout, 'directory'>;
  /** Returns the image of a service with the digest that it had. */
  imageOf(spec: TaskSpec): ImageChoice | undefined;
  readonly secrets: readonly { readonly name: string; readonly value: string }[];
}

export interface DeploymentInput {
  readonly restored?: Restored | undefined;
  readonly deps: ProjectDeps;
  readonly request: Request;
  readonly caller: AuthenticatedCaller;
  readonly scope: Scope;
  readonly project: ComposeProject;
  readonly owner: string;
  /** See `ProjectRecord`. A deployment that uses the node’s directory leaves the project with it. */
  readonly deployedFrom: string;
  /** See `shareNetworks`. */
  readonly joinedNetworks: readonly AccessItem[];
  readonly declared: StoredSource['declared'];
  readonly secrets: DeploymentSecrets;
}

export interface PlacedDeployment extends DeploymentInput {
  /** See `inspectHosts`. */
  readonly hosts: Cluster['hosts'];
  readonly placement: Placement;
}

export const hash = (text: string) => createHash('sha256').update(text).digest('hex');

export function translateDeployment(
  deps: ProjectDeps,
  received: Request,
  caller: AuthenticatedCaller,
  restored?: Restored,
): DeploymentInput {
  const request = withStoredValues(deps, received, caller);
  const directory = resolvePath('/', request.directory ?? unnamedDirectory);
  const byPath = <Entry>(entries: Readonly<Record<string, Entry>> = {}) =>
    new Map(Object.entries(entries).map(([path, entry]) => [resolvePath(directory, path), entry]));
  const files = byPath(request.files);
  const paths = byPath(request.paths);
  const variables = new Map(Object.entries(request.environment ?? {}));
  const source = {
    directory,
    read: (path: string) => files.get(path),
    describe: (path: string) => paths.get(path),
    variable: (name: string) => variables.get(name),
    withheldSecrets: request.withheld?.secrets,
  };
  const {
    name,
    compose_files = ['compose.yaml'],
    env_files: envFiles,
    profiles,
    services,
  } = request;
  const scope = translateProject(source, {
    files: compose_files,
    name,
    envFiles,
    profiles,
    services,
    scale: request.scale,
    skipsDependencies: request.no_deps,
  });
  const secrets = settleSecrets(deps, scope);
  if (restored) applyRunningVersions(scope, restored);
  const { project } = scope;
  const known = deps.services.findProject(project.name);
  const home = restored
    ? undefined
    : dataDirectoryOf(known, { ...request, directory }, deps.services.inProject(project.name));
  // After an edit of the stored source, the project can still be deployed from its directory.
  const isEdit = request.withheld !== undefined && known?.directory === directory;
  const identity = {
    name: project.name,
    ...(home && known?.directory && { directory: known.directory }),
    ...((project.isNameDerived || isEdit || restored?.isNameDerived) && { directory }),
  };
  const drafts = [...scope.drafts.values()];
  if (restored) restoreSecrets(deps, scope, secrets, restored);
  const declared: StoredSource['declared'] = Object.fromEntries(
    drafts.map(({ key, options }) => [key, { ...options }]),
  );
  for (const { key, options } of drafts) {
    const { stopped: _, ...settings } = request.service_settings?.[key] ?? {};
    Object.assign(options, structuredClone(settings));
  }
  // The request type is read-only, so a deep copy is safe to treat as mutable.
  applyGatewayOptions(scope, structuredClone(request.gateway ?? {}) as ServiceOptions);
  reportGatewayGaps(scope, (service) => deps.services.find(service)?.gateway);
  const owner = known?.owner ?? caller.principal.actor;
  const joinedNetworks = shareNetworks(scope, owner, deps.services.all);
  const earlier = openSource(deps, known)?.options.isolation;
  // Neither a forgotten flag nor a backup may move a project into the engine.
  const isolation = restored ? (earlier ?? request.isolation) : (request.isolation ?? earlier);
  if (isolation === 'sandbox') keepInSandbox(drafts);
  if (home)
    project.root.note(
      `relative bind mounts keep using the files in ${home} on the project’s node, not those of this machine`,
    );
  return {
    deps,
    request: { ...request, ...(isolation && { isolation }), ...(home && { node_directory: home }) },
    caller,
    scope,
    project: identity,
    deployedFrom: home && !project.isNameDerived ? (known?.deployedFrom ?? home) : directory,
    owner,
    joinedNetworks,
    secrets,
    declared,
    restored,
  };
}

/**
 * Returns the directory of a node in which a project keeps its data, for a deployment from another machine,
 * such as CI. Copies of the client's paths would separate the project from that data.
 */
function dataDirectoryOf(
  known: ProjectRecord | undefined,
  request: Request,
  services: readonly ServiceRecord[],
): string | undefined {
  const { node_directory: given, copy, withheld, origin } = request;
  const { directory } = lookUp(known?.hosts, known?.nodeId) ?? {};
  if (given || copy || withheld || origin?.node_id === known?.nodeId) return undefined;
  if (directory === undefined || directory === request.directory) return undefined;
  const mounts = services.flatMap(({ spec }) => hostMountsOf(spec));
  return mounts.some(({ source, writable }) => writable && isInside(source, directory))
    ? directory
    : undefined;
}

function applyRunningVersions(scope: Scope, { running, layout }: Restored): void {
  const { drafts } = scope;
  const saved = { ...layout, directory: scope.source.directory };
  for (const [key, { spec }] of running) {
    const draft = drafts.get(key);
    if (draft) drafts.set(key, asRunning(draft, structuredClone(spec), saved));
  }
  // The files still define a service that was removed on its own.
  if (running.size > 0) skipOthers(scope, [...running.keys()]);
}

/** Other work may use an existing external secret, so only missing ones are restored. */
function restoreSecrets(
  deps: ProjectDeps,
  scope: Scope,
  { derived }: DeploymentSecrets,
  restored: Restored,
): void {
  for (const { name, value } of restored.secrets) {
    const isUsed = scope.drafts
      .values()
      .some(({ spec }) => Object.hasOwn(spec.secrets ?? {}, name));
    const isOwn = scope.secretOrigins.has(name) || derived.has(name);
    if (isUsed && (isOwn || !deps.secrets.find(name))) scope.secrets.set(name, value);
  }
}

function keepInSandbox(drafts: readonly Draft[]): void {
  for (const { at, build, spec } of drafts) {
    if (build)
      at.problem('a build needs Docker or Podman: use an image, or pass --isolation container');
    else spec.isolation = 'sandbox';
  }
}
