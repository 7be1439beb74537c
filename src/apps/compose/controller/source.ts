/** Keeps the files and options of a project's last deployment, so that it can be exported and edited. */

import { canonicalJson } from '../../../lib/canonical-json.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import { settingsOtherThan } from '../../gateway/model/settings.ts';
import { gatewaySettingsOf, type ServiceRecord } from '../../services/model/service.ts';
import { type ProjectRecord, sourceOptions } from '../../services/projects/model/project.ts';
import type { projects as endpoints, ProjectSourceView } from '../api.ts';
import { pathWithin, resolvePath } from '../model/loader/paths.ts';
import { maskEnvFile, unmaskEnvFile } from '../model/masked-env.ts';
import type { Scope, ServiceOptions } from '../model/translate/draft.ts';
import type { ProjectDeps } from './project-deps.ts';

type Request = Input<typeof endpoints.deploy>;

interface StoredText {
  readonly text: string;
  /** `env` may contain passwords. `secret` contains the value of a secret, which the API never returns. */
  readonly kind: 'compose' | 'env' | 'secret';
  /** In an environment file: the variables that supply secrets. Without it, the whole text is secret. */
  readonly secretVariables?: readonly string[];
}

/** Paths inside the project directory are relative. */
export interface StoredSource {
  readonly options: Pick<Request, (typeof sourceOptions)[number]>;
  readonly files: Readonly<Record<string, StoredText>>;
  readonly variables: Readonly<Record<string, StoredText>>;
  readonly secrets: readonly string[];
  /** The gateway settings that the files give each service. */
  readonly declared: Readonly<Record<string, ServiceOptions>>;
}

const labelOf = (project: string) => `project:${project}`;

export const sealSource = (
  { secrets }: ProjectDeps,
  project: string,
  source: StoredSource,
): string => secrets.box.seal(labelOf(project), JSON.stringify(source));

export function openSource({ secrets }: ProjectDeps, project: ProjectRecord | undefined) {
  const text = project?.source && secrets.box.open(labelOf(project.name), project.source);
  // `sealSource` wrote the text.
  return text ? (JSON.parse(text) as StoredSource) : undefined;
}

export const revisionOf = ({ secrets }: ProjectDeps, source: StoredSource): string =>
  secrets.digestOf(canonicalJson(source));

/** Throws unless the caller may read the project's specs and deploy it again. */
export function checkSourceAccess(
  { access, services }: ProjectDeps,
  caller: AuthenticatedCaller,
  project: ProjectRecord,
): void {
  for (const owned of [project, ...services.inProject(project.name)]) {
    access.require(caller, 'service.readSpec', owned);
    access.requireEntrust(caller, owned, `the project ${project.name}`, 'sign in as its owner');
  }
}

const isSet = (value: unknown) =>
  typeof value === 'object' && value !== null ? Object.keys(value).length > 0 : Boolean(value);

/** The source of one request. */
export function sourceOf(
  request: Request,
  { source, project, secretOrigins }: Scope,
  declared: StoredSource['declared'],
): StoredSource {
  const shown = (path: string) => {
    const absolute = resolvePath(source.directory, path);
    const inside = pathWithin(source.directory, absolute);
    return inside === '' ? '.' : (inside ?? absolute);
  };
  const origins = [...secretOrigins.values()];
  const files = [...project.files].map(([path, kind]): [string, StoredText] => {
    const text = source.read(path) ?? '';
    if (origins.some(({ file }) => file === path)) return [shown(path), { text, kind: 'secret' }];
    const secretVariables = origins.flatMap(({ variable }) =>
      kind === 'env' && variable && text.includes(variable) ? variable : [],
    );
    if (secretVariables.length === 0) return [shown(path), { text, kind }];
    return [shown(path), { text, kind: 'secret', secretVariables }];
  });
  const variables = Object.entries(request.environment ?? {}).map(
    ([name, text]): [string, StoredText] => [
      name,
      { text, kind: origins.some(({ variable }) => variable === name) ? 'secret' : 'env' },
    ],
  );
  const all = {
    ...request,
    compose_files: (request.compose_files ?? ['compose.yaml']).map(shown),
    env_files: request.env_files?.map(shown),
    paths: Object.fromEntries(
      Object.entries(request.paths ?? {}).map(([path, it]) => [shown(path), it]),
    ),
  };
  return {
    options: Object.fromEntries(
      sourceOptions.filter((key) => isSet(all[key])).map((key) => [key, all[key]]),
    ),
    files: Object.fromEntries(files),
    variables: Object.fromEntries(variables),
    secrets: [...secretOrigins.keys()].toSorted(),
    declared,
  };
}

/** A value stays secret although no service of this deployment uses it. */
function keepingSecrets(earlier: StoredText | undefined, next: StoredText): StoredText {
  if (earlier?.kind !== 'secret') return next;
  const { text } = next;
  const own = next.kind === 'secret' ? next.secretVariables : [];
  if (!earlier.secretVariables || !own) return { text, kind: 'secret' };
  const secretVariables = [...new Set([...own, ...earlier.secretVariables])];
  return { text, kind: 'secret', secretVariables };
}

/** Marks the texts that have contained secrets in the earlier source. */
export function withEarlierSecrets(
  next: StoredSource,
  earlier: StoredSource | undefined,
): StoredSource {
  const texts = (key: 'files' | 'variables') =>
    Object.fromEntries(
      Object.entries(next[key]).map(([name, it]) => [
        name,
        keepingSecrets(earlier?.[key][name], it),
      ]),
    );
  return { ...next, files: texts('files'), variables: texts('variables') };
}

/** The source after a deployment that leaves some of the project's services as they are. */
export function mergedSource(earlier: StoredSource, next: StoredSource): StoredSource {
  const a = earlier.options;
  const b = next.options;
  const union = (one: readonly string[] = [], other: readonly string[] = []) => [
    ...new Set([...one, ...other]),
  ];
  const marked = withEarlierSecrets(next, earlier);
  const options = {
    ...b,
    services: a.services && b.services && union(a.services, b.services),
    profiles: union(a.profiles, b.profiles),
    paths: { ...a.paths, ...b.paths },
    build_contexts: { ...a.build_contexts, ...b.build_contexts },
    origin: b.origin ?? a.origin,
  };
  return {
    options: Object.fromEntries(Object.entries(options).filter(([, value]) => isSet(value))),
    files: { ...earlier.files, ...marked.files },
    variables: { ...earlier.variables, ...marked.variables },
    secrets: union(earlier.secrets, next.secrets).toSorted(),
    declared: { ...earlier.declared, ...next.declared },
  };
}

/** The settings that the services have although their files do not declare them. */
export function serviceSettingsOf({ declared }: StoredSource, services: readonly ServiceRecord[]) {
  const settings = services.map((service) => {
    const key = service.member?.key ?? service.name;
    const own = settingsOtherThan(gatewaySettingsOf(service), declared[key]);
    return [key, { ...own, ...(service.isStopped && { stopped: true }) }] as const;
  });
  return Object.fromEntries(settings.filter(([, own]) => isSet(own)));
}

export function sourceView(
  deps: ProjectDeps,
  project: ProjectRecord,
  showsValues: boolean,
): ProjectSourceView {
  const { name } = project;
  const source = openSource(deps, project);
  if (source === undefined) {
    throw new MusterError(
      'NOT_FOUND',
      `the cluster does not have the files of the project ${name}`,
      {
        details: 'the project has no readable copy of them',
        suggestion: 'deploy it once more, which restarts nothing if its files are unchanged',
      },
    );
  }
  const isShown = ({ kind }: StoredText) => kind === 'compose' || (kind === 'env' && showsValues);
  const split = (texts: StoredSource['files']) => {
    const all = Object.entries(texts);
    return {
      shown: Object.fromEntries(
        all.filter(([, it]) => isShown(it)).map(([key, it]) => [key, it.text]),
      ),
      withheld: all.filter(([, it]) => !isShown(it)).map(([key]) => key),
    };
  };
  const files = split(source.files);
  const variables = split(source.variables);
  return {
    name,
    revision: revisionOf(deps, source),
    ...source.options,
    files: files.shown,
    environment: variables.shown,
    service_settings: serviceSettingsOf(source, deps.services.inProject(name)),
    withheld: { files: files.withheld, variables: variables.withheld, secrets: source.secrets },
  };
}

/** Omits a file that a service mounts, because an editor would have to upload its complete text. */
export function maskedFilesOf(deps: ProjectDeps, project: ProjectRecord): Record<string, string> {
  const { files = {}, options } = openSource(deps, project) ?? {};
  const masked = Object.entries(files).flatMap(([name, { text, secretVariables }]) => {
    const isMounted = options?.paths?.[name]?.files !== undefined;
    const shown = secretVariables && !isMounted ? maskEnvFile(text, secretVariables) : undefined;
    return shown === undefined ? [] : [[name, shown] as const];
  });
  return Object.fromEntries(masked);
}

/** Completes a request with the stored files and variables that it lists in `withheld`. */
export function withStoredValues(
  deps: ProjectDeps,
  request: Request,
  caller: AuthenticatedCaller,
): Request {
  if (request.withheld === undefined && request.masked_files === undefined) return request;
  const project = deps.services.findProject(request.name);
  if (project) checkSourceAccess(deps, caller, project);
  const source = openSource(deps, project);
  const completed = (key: 'files' | 'variables', given: Request['files'] = {}) => {
    const names = request.withheld?.[key]?.filter((name) => !Object.hasOwn(given, name)) ?? [];
    const stored = names.map((name) => {
      const text = source?.[key][name]?.text;
      if (text !== undefined) return [name, text] as const;
      throw new MusterError('NOT_FOUND', `the cluster has no value for the withheld ${name}`, {
        suggestion: 'supply it, or remove it from `withheld`',
      });
    });
    return { ...Object.fromEntries(stored), ...given };
  };
  const unmasked = Object.entries(request.masked_files ?? {}).map(([name, edited]) => {
    const { text = '', secretVariables = [] } = source?.files[name] ?? {};
    return [name, unmaskEnvFile(edited, text, secretVariables)] as const;
  });
  return {
    ...request,
    files: completed('files', { ...Object.fromEntries(unmasked), ...request.files }),
    environment: completed('variables', request.environment),
  };
}
