/** Exports and applies Compose projects. */
import { readdirSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { ProjectPlanView, ProjectSourceView } from '../../apps/compose/api.ts';
import { describeDiagnostic } from '../../apps/compose/model/loader/value.ts';
import { invalidProject, missingPermissions } from '../../apps/compose/model/refusal.ts';
import { unapproved } from '../../domain/changes/allow.ts';
import { isRegularFile } from '../../domain/tasks/file-tree.ts';
import { MusterError, reworded } from '../../lib/errors.ts';
import { valueFields } from '../plan.ts';
import { untilSucceeded } from '../volumes/operations.ts';
import { credentialsIn } from './credentials.ts';
import type { Documents } from './documents.ts';
import { inside, isDirectory, readBeside, restoreUploads, variablesBeside } from './files.ts';
import { type Kind, type PlanContext, requireValues, type StoredFile, skipping } from './kind.ts';

/** Where the export keeps a file of the project. Those outside its directory have absolute paths. */
const exportedPath = (path: string) => (path.startsWith('/') ? `_outside${path}` : path);

/** Whether the path leaves the project's directory, or is one of Git's own files, which can run commands. */
const isUnsafe = (path: string) =>
  /(^|[/\\])(\.\.|\.git(ignore|attributes|modules)?)([/\\]|$)|\p{Cc}/iu.test(path);

const unsafePath = (path: string) =>
  new MusterError('INVALID_ARGUMENT', `the file name ${JSON.stringify(path)} is not allowed`, {
    suggestion: 'use a name inside the project’s directory that has no meaning to Git',
  });

function uploadsOf({
  paths = {},
  build_contexts: builds = {},
}: Pick<ProjectSourceView, 'paths' | 'build_contexts'>): StoredFile[] {
  return [
    ...Object.entries(paths).flatMap(([root, { type, files = [] }]) =>
      files
        .filter(isRegularFile)
        .map((it) => ({ ...it, path: type === 'file' ? root : `${root}/${it.path}` })),
    ),
    ...Object.entries(builds).map(([key, blob]) => ({ ...blob, path: `build context of ${key}` })),
  ];
}

function changesOf({ services }: ProjectPlanView) {
  return services.flatMap(({ key, name, action, changes }) => {
    if (action === 'remove') return { field: key, before: `service ${name}`, after: null };
    if (action === 'create') return { field: key, before: null, after: `service ${name}` };
    return changes.map((change) => ({ ...change, field: `${key}.${change.field}` }));
  });
}

/** Describes how the services differ from the files from which they were deployed. */
function driftNotes(plan: ProjectPlanView): string[] {
  const fields = changesOf(plan).flatMap(({ field }) =>
    /\.(version|image_digest)$/.test(field) ? [] : field,
  );
  if (fields.length === 0) return [];
  return [
    `its Compose files lack later changes to ${fields.join(', ')}; its next deployment undoes them`,
  ];
}

function passwordNotes(files: ProjectSourceView['files']): string[] {
  return Object.entries(files).flatMap(([path, text]) => {
    const names = credentialsIn(text);
    if (names.length === 0) return [];
    return `${path} contains the value of ${names.join(', ')}; move it to .env before you commit`;
  });
}

const moveAdvice = (name: string) =>
  `start that node; if the directories of ${name} are elsewhere now, change data_node in its file`;

/** Builds the deployment request. Throws with all values that neither the files nor the cluster have. */
async function requestOf(
  document: Documents['project'],
  stored: ProjectSourceView | undefined,
  context: PlanContext,
) {
  const { cli, path, flags } = context;
  const {
    kind: _kind,
    files: listed = [],
    data_node: dataNode,
    origin,
    withheld = {},
    ...options
  } = document;
  const { name: id, compose_files: composeFiles = ['compose.yaml'] } = options;
  const missing: string[] = [];
  const files: Record<string, string> = {};
  const required = [...composeFiles, ...listed, ...(withheld.files ?? [])];
  for (const name of new Set([...required, '.env'])) {
    if (isUnsafe(name)) throw unsafePath(name);
    const file = join(dirname(path), id, exportedPath(name));
    const text = readBeside(path, file);
    const isKept = withheld.files?.includes(name) && stored?.withheld?.files?.includes(name);
    if (text !== undefined) files[name] = text;
    else if (!isKept && required.includes(name)) missing.push(`the file ${file}`);
  }
  const local = variablesBeside(path);
  for (const name of withheld.variables ?? [])
    if (!local.values.has(name) && !stored?.withheld?.variables?.includes(name))
      missing.push(local.describe(name));
  const known = new Set(uploadsOf(stored ?? {}).map(({ sha256 }) => sha256));
  missing.push(
    ...(await restoreUploads(
      context,
      uploadsOf(options).filter(({ sha256 }) => !known.has(sha256)),
    )),
  );
  await requireValues(cli, withheld.secrets ?? [], missing);
  const home =
    stored || dataNode === undefined
      ? undefined
      : await cli.request('GET /nodes/:id', { id: dataNode }).catch((error: unknown) => {
          throw reworded(error, { suggestion: moveAdvice(id) });
        });
  const hasOrigin = origin && origin.node_id === (stored?.origin?.node_id ?? home?.id);
  const { directory, copy } = options;
  return {
    // On another cluster, the directories of the original node must not turn into empty volumes.
    ...(hasOrigin
      ? { origin }
      : origin && !copy && directory !== undefined && { node_directory: directory }),
    // The id of a plan ends with the node that the next plan prefers.
    ...(home && { plan_id: `0.${home.id}` }),
    service_settings: {},
    ...options,
    files,
    environment: Object.fromEntries(local.values),
    withheld,
    allow: flags.allow ?? [],
  };
}

/** Throws if the project mounts a file that was added to the export, which would become an empty volume. */
async function rejectNewUploads(
  request: Awaited<ReturnType<typeof requestOf>>,
  { cli, path }: PlanContext,
) {
  const directory = inside(dirname(path), join(dirname(path), request.name));
  const entries = isDirectory(directory)
    ? readdirSync(directory, { recursive: true, withFileTypes: true })
    : [];
  const added = entries.slice(0, 1000).flatMap((entry) => {
    const name = relative(directory, join(entry.parentPath, entry.name));
    const type = entry.isDirectory() ? ('directory' as const) : ('file' as const);
    return request.paths?.[name] ? [] : [[name, { type }] as const];
  });
  const probe = { ...request, paths: { ...request.paths, ...Object.fromEntries(added) } };
  const { uploads } = await cli.request('POST /projects/plan', probe);
  const [name] =
    added.find(([one]) => uploads.includes(`${request.directory ?? '/_'}/${one}`)) ?? [];
  if (name === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `apply cannot upload ${join(directory, name)}`, {
    suggestion: 'deploy the project with muster deploy -f, and export it again',
  });
}

export const project: Kind<Documents['project']> = {
  directory: 'projects',
  async list(cli, skip) {
    const client = await cli.client();
    const found = [];
    for (const { name: id, owner, node, access } of await client.all('GET /projects')) {
      const source = await client
        .request('GET /projects/:id/source', { id })
        .catch(skipping(id, skip));
      if (source === undefined) continue;
      const { name, files, environment: _environment, revision: _revision, ...options } = source;
      const unsafe = [...Object.keys(files), ...(options.withheld?.files ?? [])].find(isUnsafe);
      if (unsafe !== undefined) {
        skip(id, unsafePath(unsafe));
        continue;
      }
      const others = Object.keys(files).filter((path) => !options.compose_files?.includes(path));
      found.push({
        owner,
        document: {
          kind: 'project' as const,
          name,
          ...(others.length > 0 && { files: others }),
          ...(node !== null &&
            access.some((it) => it.startsWith('write:/')) && { data_node: node }),
          ...options,
        },
        files: Object.fromEntries(
          Object.entries(files).map(([path, text]) => [exportedPath(path), text]),
        ),
        privateFiles: options.withheld?.files?.map(exportedPath) ?? [],
        uploads: uploadsOf(source),
        notes: async () => [
          ...passwordNotes(files),
          ...(await client
            .request('POST /projects/plan', source)
            .then(driftNotes, () => ['its services could not be compared with its Compose files'])),
        ],
        remove: async () => {
          const removal = await client.request('DELETE /projects/:id', { id, keep_secrets: true });
          await untilSucceeded(cli, removal.id);
        },
      });
    }
    return found;
  },
  async plan(document, context) {
    const { cli } = context;
    const id = document.name;
    const stored = await cli.request('GET /projects/:id/source', { id }).catch(skipping(id));
    const request = await requestOf(document, stored, context);
    const plan = await cli.request('POST /projects/plan', { ...request, ...valueFields(cli) });
    const { plan_id, losses, access } = plan;
    if (!stored && plan.node !== null && (document.data_node ?? plan.node) !== plan.node)
      throw new MusterError(
        'CONFLICT',
        `the data of ${id} is on ${document.data_node}, which cannot run it now`,
        { suggestion: moveAdvice(id) },
      );
    const apply = async () => {
      const allow = [...request.allow, ...access.map(({ name }) => name)];
      // The controller may not look up images until the access is approved.
      const final =
        unapproved(access, request.allow).length === 0
          ? plan
          : await cli.request('POST /projects/plan', { ...request, plan_id, allow });
      const consent = { plan_id: final.plan_id, confirmed_losses: losses, allow };
      const { operation_id: pending } = await cli.request('POST /projects', {
        ...request,
        ...consent,
        skip_backup: context.flags.skipBackup,
      });
      if (pending) await untilSucceeded(cli, pending);
    };
    if (!plan.is_source_changed)
      return { plan_id, action: 'keep', changes: [], notes: driftNotes(plan), apply };
    await rejectNewUploads(request, context);
    if (plan.problems.length > 0) throw invalidProject(plan.problems);
    const permissions = plan.permissions.filter((it) => !it.is_flag);
    if (permissions.length > 0) throw missingPermissions(permissions);
    const action = plan.services.every((it) => it.action === 'create') ? 'create' : 'update';
    return {
      plan_id,
      action,
      changes: changesOf(plan),
      losses,
      access,
      notes: plan.notes.map(describeDiagnostic),
      apply,
    };
  },
};
