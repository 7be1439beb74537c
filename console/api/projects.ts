/** Plans, deploys and removes Compose projects. */
import type { ProjectPlanView, ProjectView, TaskView } from '../../src/client/client.ts';
import type { MusterClient } from '../../src/client/muster-client.ts';
import { deleteProject, deleteUnusedCopies } from '../../src/client/projects.ts';
import { splitWords } from '../../src/lib/command-text.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { serviceLimits } from '../../src/services/limits.ts';
import { changedSettings, type GatewayForm } from '../model/gateway-form.ts';
import { call, request, unwrapForm } from './api.ts';
import { upload } from './files.ts';

/** The values of the form that deploys a project. */
export interface ProjectForm {
  readonly name: string;
  readonly compose: string;
  /** The text of `.env`. */
  readonly variables: string;
  /** Further files of the project directory. */
  readonly files: readonly File[];
  readonly directory: string;
  readonly nodeDirectory: string;
  readonly profiles: string;
  readonly node: string;
  readonly allowPrivileged: boolean;
  readonly allowUntrusted: boolean;
  readonly allowStorageChange: boolean;
  readonly pull: boolean;
  readonly forceRecreate: boolean;
  /** The entries of a plan's `outside_access` that the user has allowed. */
  readonly confirmedAccess: readonly string[];
}

/** The names under which the text areas appear in the plan. */
export const pastedFiles = { compose: 'compose.yaml', variables: '.env' } as const;

const client: Pick<MusterClient, 'request'> = {
  request: (route, ...[input]) => request(route, input),
};

async function sourceOf(form: ProjectForm, gateway: GatewayForm) {
  const [directory, node] = [form.directory.trim(), form.node.trim()];
  const profiles = form.profiles.split(/[\s,]+/).filter(Boolean);
  const texts = new Map<string, string>();
  for (const file of form.files) {
    if (file.size <= serviceLimits.composeFileBytesMax) texts.set(file.name, await file.text());
  }
  texts.set(pastedFiles.compose, form.compose).set(pastedFiles.variables, form.variables);
  return {
    name: form.name.trim(),
    files: Object.fromEntries(texts),
    paths: Object.fromEntries(filesOf(form).map(({ name }) => [name, { type: 'file' as const }])),
    gateway: unwrapForm(changedSettings(gateway)).value,
    allow_privileged: form.allowPrivileged,
    allow_untrusted: form.allowUntrusted,
    allow_storage_change: form.allowStorageChange,
    pull: form.pull,
    force_recreate: form.forceRecreate,
    confirmed_access: [...form.confirmedAccess],
    ...(directory !== '' && { directory }),
    ...(form.nodeDirectory.trim() !== '' && { node_directory: form.nodeDirectory.trim() }),
    ...(node !== '' && { node }),
    ...(profiles.length > 0 && { profiles }),
  };
}

/** The files that a service can mount. */
const filesOf = ({ files, variables }: ProjectForm) =>
  variables === '' ? files : [...files, new File([variables], pastedFiles.variables)];

/** A plan, and the request that deploys it. */
export interface PlannedProject {
  readonly plan: ProjectPlanView;
  deploy(): Promise<ProjectView>;
}

/** Plans a deployment. If the project is deployable, this also uploads the files that it mounts. */
export async function planProject(
  form: ProjectForm,
  gateway: GatewayForm,
): Promise<PlannedProject> {
  const base = await sourceOf(form, gateway);
  const first = await request('POST /projects/plan', base);
  const needed = filesOf(form).filter(
    ({ name }) =>
      first.verdict === 'deployable' && first.uploads.some((path) => path.endsWith(`/${name}`)),
  );
  const uploaded = await Promise.all(
    needed.map(async (file) => [file.name, { type: 'file', files: [await upload(file)] }] as const),
  );
  const source = { ...base, paths: { ...base.paths, ...Object.fromEntries(uploaded) } };
  return {
    // With the hashes of the content, the plan shows which services change.
    plan: needed.length === 0 ? first : await request('POST /projects/plan', source),
    deploy: async () => {
      const deployed = await request('POST /projects', source);
      await deleteUnusedCopies(client, deployed);
      return deployed.project;
    },
  };
}

export const removeProject = (name: string, withData: boolean): Promise<ProjectView> =>
  deleteProject(client, name, withData);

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
      dependencies.includes(name) && state !== 'running' && state !== 'completed',
  );
  if (unready) {
    throw new MusterError('UNAVAILABLE', `the dependency ${unready.key} is not ready`, {
      suggestion: 'start the project, and try again',
    });
  }
  return await call<TaskView>('POST', '/tasks', {
    body: { ...spec, ...(command.length > 0 && { command }) },
  });
}
