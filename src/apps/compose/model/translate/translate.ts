/** Translates a Compose project into service specs, as far as that is possible without a cluster. */
import { privilegedReasons } from '../../../../execution/runtimes/engine/model/privileges.ts';
import { serviceLimits } from '../../../services/limits.ts';
import { serviceName } from '../../../services/projects/model/names.ts';
import { dependencyConditions } from '../../../services/projects/model/project.ts';
import { dependenciesOf, type LoadOptions, loadProject } from '../loader/load.ts';
import type { Value } from '../loader/value.ts';
import type { Draft, ProjectSource, Scope } from './draft.ts';
import { checkGatewayKeys } from './gateway.ts';
import { joinNetworks, orderPorts } from './network.ts';
import { serviceKeys } from './service-keys.ts';
import { hasImage } from './storage.ts';
import {
  checkDockerDiscovery,
  readTraefikRoute,
  type TraefikContext,
  traefikContextOf,
} from './traefik.ts';

/** Several keys compare each item with the earlier ones. No spec could hold more items than this. */
const itemsMax = serviceLimits.composeListItemsMax;
const commandKeys = ['command', 'entrypoint'];

interface TranslateOptions extends LoadOptions {
  /** Replica counts that override those of the files, by service. */
  readonly scale?: Readonly<Record<string, number>> | undefined;
  /** Leave out the dependencies of `services`. */
  readonly skipsDependencies?: boolean | undefined;
}

/** Loads and translates a project. Problems and notes are in `project.diagnostics` of the result. */
export function translateProject(source: ProjectSource, options: TranslateOptions): Scope {
  const project = loadProject(source, options);
  const scope: Scope = {
    project,
    source,
    drafts: new Map(),
    skipped: new Map(),
    secrets: new Map(),
    secretOrigins: new Map(),
    externalVolumes: new Map(),
    volumeKeys: new Map(),
  };
  const { root, services, diagnostics } = project;
  const { models } = root.fields(
    'name',
    'version',
    'services',
    'volumes',
    'networks',
    'secrets',
    'configs',
    'models',
  );
  models?.problem('not supported: run a model server as a service');
  if (services.size === 0 && diagnostics.problems.length === 0) {
    root.problem('no service is selected: define one, or enable a profile with --profile');
  }
  if (services.size > serviceLimits.projectServicesMax) {
    root.problem(`a project can have at most ${serviceLimits.projectServicesMax} services`);
    return scope;
  }
  const traefik = traefikContextOf(project);
  for (const [key, at] of services) {
    const draft = translateService(key, at, scope, traefik);
    const twin = [...scope.drafts.values()].find(({ name }) => name === draft.name);
    if (twin) at.problem(`${twin.key} also gets the name ${draft.name}: set x-muster.name`);
    scope.drafts.set(key, draft);
  }
  if (options.skipsDependencies && options.services?.length) skipOthers(scope, options.services);
  for (const [key, replicas] of Object.entries(options.scale ?? {})) {
    const draft = scope.drafts.get(key);
    if (draft === undefined)
      root.problem(`--scale: the service "${key}" is not defined, or not selected`);
    else if (draft.replicas === 'each')
      draft.at.problem('--scale cannot be used with a global service');
    else draft.replicas = replicas;
  }
  return scope;
}

/** Runs after the translation, because keys such as `volumes_from` read the drafts of dependencies. */
export function skipOthers({ drafts, skipped, secrets }: Scope, selected: readonly string[]): void {
  for (const [key, draft] of drafts) if (!selected.includes(key)) skipped.set(key, draft);
  for (const key of skipped.keys()) drafts.delete(key);
  const used = [...drafts.values()].flatMap(({ spec }) => Object.keys(spec.secrets ?? {}));
  for (const name of secrets.keys()) if (!used.includes(name)) secrets.delete(name);
  for (const { dependsOn, spec } of drafts.values()) {
    for (const [index, dependency] of dependsOn.entries()) {
      if (!skipped.has(dependency.name)) continue;
      // The entry remains, because it also wakes a sleeping dependency and orders a shutdown.
      const isRequired = dependency.name === spec.project_network?.share;
      dependsOn[index] = { ...dependency, condition: 'service_started', isRequired };
    }
  }
}

function translateService(key: string, at: Value, scope: Scope, traefik: TraefikContext): Draft {
  const draft: Draft = {
    key,
    at,
    name: serviceName(scope.project.name, key),
    spec: { command: [], restart: 'no', health: { disable: true, on_unhealthy: 'unready' } },
    container: {},
    options: {},
    replicas: 1,
    volumes: [],
    binds: [],
    inlineFiles: [],
    dependsOn: [],
    constraints: [],
    isStartFirst: false,
  };
  if (hasImage(draft)) draft.spec.health = { from_image: 'or_none', on_unhealthy: 'unready' };
  if (!/^[A-Za-z0-9_][\w.-]*$/.test(key))
    at.problem('a service name consists of letters, digits, "_", "." and "-"');
  const fields = at.fields(...Object.keys(serviceKeys));
  for (const [name, { read }] of Object.entries(serviceKeys)) {
    const value = fields[name];
    if (value?.isList && value.items().length > itemsMax && !commandKeys.includes(name))
      value.problem(`the list can have at most ${itemsMax} items`);
    else if (value !== undefined) read?.(value, draft, scope);
  }
  if (!/^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(draft.name)) {
    at.problem(
      `"${draft.name}" is not a valid host name: set x-muster.name to lower-case letters, digits and "-"`,
    );
  }
  orderPorts(draft, readTraefikRoute(draft, traefik));
  checkGatewayKeys(draft);
  checkDockerDiscovery(draft, traefik);
  joinNetworks(draft, scope);
  readDependencies(draft, scope);
  applyContainerOptions(draft);
  return draft;
}

function readDependencies(draft: Draft, { drafts }: Scope): void {
  for (const [name, at] of dependenciesOf(draft.at)) {
    const fields = at.fields('condition', 'required', 'restart');
    const condition = fields.condition?.choice(...dependencyConditions) ?? 'service_started';
    const other = drafts.get(name);
    if (other === undefined) continue;
    const isRequired = fields.required?.boolean() ?? true;
    draft.dependsOn.push({
      at,
      name,
      condition,
      isRequired,
      followsUpdates: fields.restart?.boolean() ?? false,
    });
    if (condition === 'service_healthy' && other.spec.health?.disable) {
      const cause = `${name} has no health check, so it cannot become healthy`;
      if (isRequired)
        at.problem(`${cause}: add a healthcheck test, or use the condition service_started`);
      else at.note(`${cause}: this service starts when ${name} has run for 2s`);
    }
    if (condition === 'service_completed_successfully' && other.spec.restart === 'always') {
      at.note(`${name} must complete, so it is restarted only if it fails`);
      other.spec.restart = 'on-failure';
    }
  }
}

function applyContainerOptions(draft: Draft): void {
  const { at, spec, container } = draft;
  const names = Object.keys(container);
  if (hasImage(draft)) {
    if (names.length > 0) spec.container = container;
    return;
  }
  if (spec.command.length === 0) at.problem('image, build or command is required');
  const [power] = privilegedReasons({ container });
  if (power !== undefined) at.problem(`${power} requires an image`);
  else if (names.length > 0) {
    at.note(
      `not applied without an image: ${names.join(', ')}. The command runs in a sandbox, without privileges`,
    );
  }
}
