/** Plans, deploys and removes Compose projects. */

import { serviceLimits } from '../../src/apps/services/limits.ts';
import { isReadyState } from '../../src/apps/services/model/pending-state.ts';
import type {
  InputOf,
  OutputOf,
  ProjectPlanView,
  ProjectView,
  TaskSpec,
  TaskView,
} from '../../src/client/client.ts';
import { splitWords } from '../../src/lib/command-text.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { pick } from '../../src/lib/pick.ts';
import { changedSettings, type GatewayForm } from '../model/gateway-form.ts';
import { request, unwrapForm } from './api.ts';
import { upload } from './files.ts';
import { untilApplied, untilSucceeded } from './operations.ts';
import { submitTask } from './tasks.ts';

/** The values of the form that deploys a project. */
export interface ProjectForm {
  readonly name: string;
  readonly compose: string;
  /** The text of `.env`. */
  readonly variables: string;
  /** Further files of the project directory. */
  readonly files: readonly File[];
  /** The last deployment, if the form edits a project. */
  readonly stored: OutputOf<'GET /projects/:id/source'> | null;
  /** Its further Compose files and environment files, by path. */
  readonly texts: Readonly<Record<string, string>>;
  /** Its shell variables, which take precedence over `.env`. */
  readonly environment: Readonly<Record<string, string>>;
  readonly services: string;
  readonly directory: string;
  readonly nodeDirectory: string;
  readonly profiles: string;
  readonly node: string;
  readonly allowUntrusted: boolean;
  /** Undefined keeps that of the last deployment. */
  readonly isolation?: 'sandbox' | 'container' | undefined;
  readonly allowStorageChange: boolean;
  readonly adopt: boolean;
  readonly copy: boolean;
  readonly pull: boolean;
  readonly skipBackup: boolean;
  readonly forceRecreate: boolean;
  /** The names in a plan's `access` that the user has allowed. */
  readonly allowed: readonly string[];
}

/** The names under which the text areas appear in the plan. */
export const pastedFiles = { compose: 'compose.yaml', variables: '.env' } as const;

export const composePathOf = ({ stored }: Pick<ProjectForm, 'stored'>): string =>
  stored?.compose_files?.[0] ?? pastedFiles.compose;

/** The values of the form for a deployed project. */
export async function storedForm(id: string): Promise<Partial<ProjectForm>> {
  const stored = await request('GET /projects/:id/source', {
    id,
    show_values: true,
    mask_secrets: true,
  });
  const {
    [composePathOf({ stored })]: compose = '',
    [pastedFiles.variables]: variables = '',
    ...texts
  } = { ...stored.files, ...stored.masked_files };
  return {
    stored,
    compose,
    variables,
    texts,
    environment: stored.environment ?? {},
    directory: stored.directory ?? '',
    nodeDirectory: stored.node_directory ?? '',
    node: stored.node ?? '',
    profiles: stored.profiles?.join(' ') ?? '',
    services: stored.services?.join(' ') ?? '',
    isolation: stored.isolation,
    copy: stored.copy ?? false,
    allowUntrusted: stored.allow_untrusted ?? false,
  };
}

async function sourceOf(form: ProjectForm, gateway: GatewayForm) {
  const directory = form.directory.trim();
  const node = form.node.trim();
  const profiles = form.profiles.split(/[\s,]+/).filter(Boolean);
  const texts = new Map(Object.entries(form.texts));
  // A file may be a secret, and `file.text()` would remove its byte order mark.
  const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
  for (const file of form.files) {
    if (file.size <= serviceLimits.composeFileBytesMax)
      texts.set(file.name, decoder.decode(await file.arrayBuffer()));
  }
  const { stored, variables } = form;
  texts.set(composePathOf(form), form.compose);
  if (variables !== '' || !stored || pastedFiles.variables in stored.files)
    texts.set(pastedFiles.variables, variables);
  const masked = [...texts].filter(([name]) => stored?.masked_files?.[name] !== undefined);
  for (const [name] of masked) texts.delete(name);
  const kept =
    stored &&
    pick(stored, [
      'compose_files',
      'env_files',
      'origin',
      'build_contexts',
      'withheld',
      'revision',
    ]);
  const added = filesOf(form).map(({ name }) => [name, { type: 'file' as const }] as const);
  return {
    ...kept,
    show_values: true,
    environment: form.environment,
    services: form.services.split(/[\s,]+/).filter(Boolean),
    name: form.name.trim(),
    files: Object.fromEntries(texts),
    ...(masked.length > 0 && { masked_files: Object.fromEntries(masked) }),
    paths: { ...stored?.paths, ...Object.fromEntries(added) },
    gateway: unwrapForm(changedSettings(gateway)).value,
    ...(form.isolation && { isolation: form.isolation }),
    allow_untrusted: form.allowUntrusted,
    ...(form.copy && { copy: true }),
    pull: form.pull,
    skip_backup: form.skipBackup,
    force_recreate: form.forceRecreate,
    allow: [
      ...form.allowed,
      ...(form.allowStorageChange ? ['storage-change'] : []),
      ...(form.adopt ? ['adopt'] : []),
    ],
    ...(directory !== '' && { directory }),
    ...(form.nodeDirectory.trim() !== '' && { node_directory: form.nodeDirectory.trim() }),
    ...(node !== '' && { node }),
    ...(profiles.length > 0 && { profiles }),
  };
}

/** The files that a service can mount, except for those that are unchanged since their upload. */
function filesOf({ files, variables, texts, stored }: ProjectForm): readonly File[] {
  const edited = Object.entries({ ...texts, [pastedFiles.variables]: variables }).filter(
    ([name, text]) =>
      stored?.masked_files?.[name] === undefined &&
      (stored?.paths?.[name]?.files ? text !== (stored.files[name] ?? '') : text !== ''),
  );
  return [...files, ...edited.map(([name, text]) => new File([text], name))];
}

/** A plan, and the request that deploys it. */
export interface PlannedProject {
  readonly plan: ProjectPlanView;
  /** Also confirms the losses of the plan. */
  deploy(): Promise<ProjectView>;
}

/** The form confirms losses after it shows the plan, so they do not count as a missing permission. */
async function planOf(source: InputOf<'POST /projects'>): Promise<ProjectPlanView> {
  const plan = await request('POST /projects/plan', source);
  if (plan.losses.length === 0) return plan;
  return await request('POST /projects/plan', { ...source, confirmed_losses: plan.losses });
}

/** Plans a deployment. If the project is valid, this also uploads the files that it mounts. */
export async function planProject(
  form: ProjectForm,
  gateway: GatewayForm,
): Promise<PlannedProject> {
  const base = await sourceOf(form, gateway);
  const first = await planOf(base);
  const needed = filesOf(form).filter(
    ({ name }) =>
      first.verdict !== 'invalid' && first.uploads.some((path) => path.endsWith(`/${name}`)),
  );
  const uploaded = await Promise.all(
    needed.map(async (file) => [file.name, { type: 'file', files: [await upload(file)] }] as const),
  );
  const source = { ...base, paths: { ...base.paths, ...Object.fromEntries(uploaded) } };
  // With the hashes of the content, the plan shows which services change.
  const plan = needed.length === 0 ? first : await planOf(source);
  return {
    plan,
    deploy: async () => {
      const deployed = await request('POST /projects', {
        ...source,
        plan_id: plan.plan_id,
        confirmed_losses: plan.losses,
      });
      await untilApplied(deployed);
      return deployed.project;
    },
  };
}

export const removeProject = ({ name, loss_id }: ProjectView, withData: boolean): Promise<void> =>
  request('DELETE /projects/:id', { id: name, volumes: withData, loss_id }).then(untilSucceeded);

/** Starts a one-off container of a service. An empty `line` runs the service's own command. */
export async function runOneOff(
  { name: id, services }: ProjectView,
  key: string,
  line: string,
): Promise<TaskView> {
  const command = splitWords(line);
  if (command === null)
    throw new MusterError('INVALID_ARGUMENT', 'the command has an unclosed quote');
  const { spec, dependencies } = await request('GET /projects/:id/one-off', { id, service: key });
  const unready = services.find(
    ({ service: { name, state } }) =>
      dependencies.includes(name) && !isReadyState(state) && state !== 'completed',
  );
  if (unready) {
    throw new MusterError('UNAVAILABLE', `the dependency ${unready.key} is not ready`, {
      suggestion: 'start the project, and try again',
    });
  }
  // The two types differ only in being readonly.
  const own = spec as TaskSpec;
  const given = command.length > 0 && { command: [...command] };
  return await submitTask({ ...own, ...given }, crypto.randomUUID());
}
