/** Handler for `muster deploy -f`, which plans and deploys a Compose project. */
import { lstat, mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import type { ProjectPlanView } from '../../apps/compose/api.ts';
import { unnamedDirectory } from '../../apps/compose/model/loader/paths.ts';
import { type Diagnostic, describeDiagnostic } from '../../apps/compose/model/loader/value.ts';
import {
  describePermission,
  invalidProject,
  missingPermissions,
} from '../../apps/compose/model/refusal.ts';
import { completeSpec, noSurroundings } from '../../apps/compose/model/specs.ts';
import type { Scope } from '../../apps/compose/model/translate/draft.ts';
import { translateProject } from '../../apps/compose/model/translate/translate.ts';
import { describeGatewaySettings } from '../../apps/gateway/model/access-text.ts';
import { describeFile, hashFile } from '../../client/files.ts';
import type { Input } from '../../client/upload-files.ts';
import { type AccessItem, describeItem, unapproved } from '../../domain/changes/allow.ts';
import { stalePlan } from '../../domain/changes/plan.ts';
import { isRegularFile, noContent } from '../../domain/tasks/file-tree.ts';
import { containerIdMax } from '../../execution/images/model/accounts.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { originOf } from '../origin.ts';
import { changeLines, planIdNote, valueFields } from '../plan.ts';
import { columnsOf } from '../render/column.ts';
import { renderTable } from '../render/table.ts';
import { gatewayFields } from '../services/gateway-flags.ts';
import { collectInputs, uploadInputs } from '../tasks/inputs.ts';
import { asDeployedBy, untilSucceeded } from '../volumes/operations.ts';
import { showOutcome, showUntilReady } from './actions.ts';
import { writeBuildContext } from './build-context.ts';
import { projectDirectory } from './compose-directory.ts';
import { DockerData } from './docker-data.ts';
import { type ComposeOptions, flagName, parseScale } from './flags.ts';
import { localAccessOf, selectedDirectory } from './local-access.ts';
import { envFilesOf, findComposeFiles, LocalSource, overrideOf } from './local-source.ts';
import { Review, type ReviewedPlan } from './review.ts';

const exitCodes = { deployable: 0, needs_permissions: 7, invalid: 2 } as const;

/** The flags that apply to a project, and the global ones. */
const acceptedOptions = new Set([
  ...[
    'file',
    'project',
    'profile',
    'envFile',
    'dryRun',
    'plan',
    'allow',
    'yes',
    'node',
    'detach',
    'allowUntrusted',
    'isolation',
  ],
  ...[
    'pull',
    'forceRecreate',
    'copy',
    'nodeDirectory',
    'skipImport',
    'skipBackup',
    'scale',
    'deps',
  ],
  ...['auth', 'authRole', 'authUser', 'authExempt', 'domain', 'model', 'idle', 'sticky'],
  ...['format', 'json', 'quiet', 'color', 'cluster'],
]);

/** The Compose files of a deployment. */
interface ProjectFiles {
  readonly source: LocalSource;
  readonly files: readonly string[];
  readonly envFiles?: readonly string[] | undefined;
  /** The values of `-f`. Absent if the file is not on disk. */
  readonly flags?: readonly string[];
  /** Whether the user has already approved an item in another way than with `--allow`. */
  readonly isApproved?: (item: AccessItem, plan: ProjectPlanView) => boolean;
  /** Formats a problem or a note in terms of what the user has written. */
  readonly describe: (diagnostic: Diagnostic) => string;
  readonly invalid: (problems: readonly Diagnostic[]) => MusterError;
}

/** @param keys The services to deploy. If empty, all services of the enabled profiles. */
export async function deployCompose(
  cli: Cli,
  flags: readonly string[],
  keys: readonly string[],
  options: ComposeOptions,
): Promise<number> {
  const result = await applyProject(cli, await findFiles(cli, flags, options), keys, options);
  if (typeof result === 'number') return result;
  const { project, isChanged } = result;
  const subject = `the project ${project.name}${project.node === null ? '' : ` on ${project.node}`}`;
  const sentence = isChanged ? `deployed ${subject}` : `${subject} is up to date`;
  const goal = options.detach ? cli.upGoal : 'ready';
  if (goal) return await showUntilReady(cli, sentence, project, result.keys, goal);
  await showOutcome(cli, sentence, project);
  return 0;
}

/** Deploys a Compose file that belongs to no directory. Resolves with false if the user declines. */
export async function deployText(
  cli: Cli,
  text: string,
  options: ComposeOptions,
  origin: Pick<ProjectFiles, 'isApproved' | 'describe' | 'invalid'>,
): Promise<boolean> {
  const source = new LocalSource(unnamedDirectory, {});
  const path = `${unnamedDirectory}/compose.yaml`;
  source.files.set(path, text);
  return (
    typeof (await applyProject(cli, { source, files: [path], ...origin }, [], options)) !== 'number'
  );
}

/** Resolves with the stored project and the keys of its deployed services, or else with an exit status. */
async function applyProject(
  cli: Cli,
  found: ProjectFiles,
  keys: readonly string[],
  options: ComposeOptions,
) {
  const { source, files, envFiles, flags, isApproved, describe, invalid } = found;
  const { directory } = source;
  const { scope, docker } = await readProject(cli, found, keys, options);
  const nodeId = originOf(cli);
  const selected = flags ? selectedDirectory(flags) : directory;
  const imageVolumes = options.skipImport ? undefined : await docker.imageVolumes();
  const base = {
    ...valueFields(cli),
    ...optionFields(options),
    ...(imageVolumes && { image_volumes: imageVolumes }),
    ...(nodeId && { origin: { node_id: nodeId, directory: selected } }),
    directory,
    compose_files: files,
    services: keys,
    files: Object.fromEntries(source.files),
    environment: Object.fromEntries(source.variables),
    paths: Object.fromEntries(source.paths),
    ...(envFiles && { env_files: envFiles }),
  };
  const client = await cli.client();
  const accessOf = (uploads: readonly string[]) =>
    flags === undefined
      ? []
      : localAccessOf({
          fileFlags: flags,
          envFileFlags: envFiles ?? [],
          read: [...source.files.keys(), ...buildPathsOf(scope)],
          copied: uploads.filter((path) => source.paths.has(path)),
          variables: source.variables.keys(),
        });
  const review = new Review(cli, options, (plan) => planText(cli, plan, describe));
  let clientAccess = accessOf([]);
  const withAccess = <Request>(request: Request) => ({
    ...request,
    allow: review.allowed,
    client_access: clientAccess,
  });
  const planOf = (request: typeof base) =>
    client.request('POST /projects/plan', withAccess(request));
  const stopAt = async (plan: ProjectPlanView | null) => {
    if (plan === null) return 1;
    if (options.dryRun) return await printDryRun(cli, plan);
    throw plan.verdict === 'invalid'
      ? invalid(plan.problems)
      : missingPermissions(plan.permissions);
  };
  let planned = await planOf(base);
  const approved = planned.access.filter((item) => isApproved?.(item, planned));
  review.allowed.push(...approved.map((item) => item.name));
  if (approved.length > 0) planned = await planOf({ ...base, plan_id: planned.plan_id });
  // Only a plan shows which paths are copied and which volumes are new.
  const { name, isNameDerived } = scope.project;
  const isNamedByUser = isNameDerived || name === (options.project ?? basename(selected));
  const allAccess = [
    ...accessOf(planned.uploads),
    ...(options.skipImport ? [] : await docker.foreignVolumes(planned, isNamedByUser)),
  ];
  if (allAccess.length > clientAccess.length) {
    clientAccess = allAccess;
    planned = await planOf({ ...base, plan_id: planned.plan_id });
  }
  if (!options.dryRun && planned.writes_to_origin) await docker.assertProjectIsDown();
  const lacksHashes = planned.uploads.length > 0 || planned.services.some((it) => it.is_built);
  // The controller may not look up images until the access is approved.
  const isFinal = !lacksHashes && unapproved(planned.access, review.allowed).length === 0;
  const imports = options.skipImport ? [] : await docker.describe(planned);
  const first = await review.of(lacksHashes ? withoutChanges(planned) : planned, imports);
  if (first?.verdict !== 'deployable') return await stopAt(first);
  const scratch = await mkdtemp(join(tmpdir(), 'muster-build-'));
  try {
    const { inputs, ...content } = await describeContent(cli, first, source, scope, scratch);
    const hashed = {
      ...base,
      ...content,
      plan_id: planned.plan_id,
    };
    // Plan again with the content hashes, which the controller needs to determine which services
    // change.
    const complete = await planOf(hashed);
    const expected = options.plan ?? (isFinal ? planned : complete).plan_id;
    if (complete.verdict !== 'invalid' && complete.plan_id !== expected)
      throw stalePlan(complete.name);
    const last = await review.of(complete, imports);
    if (options.dryRun || last?.verdict !== 'deployable') return await stopAt(last);
    const request = { ...hashed, plan_id: complete.plan_id, confirmed_losses: complete.losses };
    await uploadInputs(cli, client, inputs);
    for (const volume of await docker.find(options.skipImport ? [] : planned.new_volumes))
      await docker.import(volume);
    const { plan, ...response } = await client.request('POST /projects', {
      ...withAccess(request),
      skip_backup: options.skipBackup,
    });
    await rm(scratch, { recursive: true });
    const isChanged = plan.services.some(({ action }) => action !== 'keep');
    if (flags && isChanged && review.shown === '')
      await cli.note(planText(cli, { ...plan, imports }));
    else
      for (const line of unseenLines(plan, review.shown, describe))
        await cli.note(`muster: ${line}`);
    const project = response.operation_id
      ? await afterUpdate(cli, response.operation_id)
      : response.project;
    await docker.adviseRemoval();
    return { project, isChanged, keys: [...scope.drafts.keys()] };
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

/** The changes and notes of the applied plan that the text of an earlier plan did not have. */
function unseenLines(
  { services, notes }: ProjectPlanView,
  shown: string,
  describe: ProjectFiles['describe'],
): readonly string[] {
  const isUnseen = (line: string) => !shown.includes(printable(line));
  const changed = services
    .filter(({ action }) => action === 'update')
    .flatMap(({ key, changes }) =>
      changeLines(changes)
        .filter(isUnseen)
        .map((line) => `${key}: ${line}`),
    );
  return [...changed, ...notes.map(describe).filter(isUnseen)].map(printable);
}

/** Waits for an update that begins with a snapshot, and returns the updated project. */
async function afterUpdate(cli: Cli, operationId: string) {
  const operation = await untilSucceeded(cli, operationId);
  const project = await cli.request('GET /projects/:id', { id: operation.name });
  const services = project.services.map((it) => ({
    ...it,
    service: asDeployedBy(operation, it.service),
  }));
  return { ...project, services };
}

/** Rejects if a file is missing, or if an option does not apply to a project. */
async function findFiles(
  cli: Cli,
  given: readonly string[],
  options: ComposeOptions,
): Promise<ProjectFiles> {
  const stray = Object.keys(options).filter((name) => !acceptedOptions.has(name));
  if (stray.length > 0) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `${stray.map(flagName).join(', ')} cannot be used with a Compose file`,
      {
        suggestion: 'set it in the file, or in an override file; see docs/guides/compose.md',
      },
    );
  }
  const flags = given.map((flag) => (flag === '.' ? (projectDirectory(cli.env) ?? flag) : flag));
  const { files, directory } = findComposeFiles(flags, cli.env);
  const override = files.length === 1 ? overrideOf(files[0] ?? '') : undefined;
  if (override)
    await cli.note(
      `muster: ${basename(override)} is not applied; add it with another -f, or use -f ${directory}`,
    );
  const envFiles = envFilesOf(cli.env, options.envFile);
  return {
    source: new LocalSource(directory, cli.env),
    files,
    envFiles,
    flags,
    describe: describeDiagnostic,
    invalid: invalidProject,
  };
}

/** Reads and translates the files. Rejects if they or the options are invalid. */
async function readProject(
  cli: Cli,
  { source, files, envFiles, invalid }: ProjectFiles,
  keys: readonly string[],
  options: ComposeOptions,
) {
  const { project: name, profile: profiles } = options;
  const scope = translateProject(source, {
    files,
    name,
    envFiles,
    profiles,
    services: keys,
    skipsDependencies: options.deps === false,
  });
  // Besides reporting problems, this loop records in `source` every local path that the controller may
  // need.
  for (const draft of scope.drafts.values()) {
    completeSpec(draft, scope, noSurroundings).report();
    for (const bind of draft.binds) source.describe(bind.source);
  }
  for (const { binds } of scope.skipped.values())
    for (const bind of binds) source.describe(bind.source);
  const docker = new DockerData(cli, scope);
  await docker.checkNetworks();
  const { problems } = scope.project.diagnostics;
  if (problems.length > 0) throw invalid(problems);
  const { nodeDirectory, copy } = options;
  if (nodeDirectory !== undefined && (copy || !nodeDirectory.startsWith('/'))) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      '--node-directory needs an absolute path, and excludes --copy',
      {
        suggestion: 'for example: --on nas --node-directory /srv/shop',
      },
    );
  }
  return { scope, docker };
}

/** The fields of the request that depend only on the command line. */
function optionFields(options: ComposeOptions) {
  const { project: name, profile: profiles, node, nodeDirectory, pull, copy } = options;
  return {
    ...(options.plan !== undefined && { plan_id: options.plan }),
    ...(options.forceRecreate && { force_recreate: true }),
    ...(nodeDirectory !== undefined && { node_directory: nodeDirectory }),
    ...(options.scale && { scale: parseScale(options.scale) }),
    ...(options.deps === false && { no_deps: true }),
    ...(pull && { pull }),
    ...(copy && { copy }),
    gateway: gatewayFields(options),
    ...(options.isolation && { isolation: projectIsolation(options.isolation) }),
    allow_untrusted: options.allowUntrusted ?? false,
    ...(name !== undefined && { name }),
    ...(node !== undefined && { node }),
    ...(profiles && { profiles }),
  };
}

function buildPathsOf({ drafts }: Scope): readonly string[] {
  return [...drafts.values()].flatMap(({ build }) =>
    build ? [build.directory, ...('path' in build.dockerfile ? [build.dockerfile.path] : [])] : [],
  );
}

/** Without their hashes, all files would appear to change. */
function withoutChanges(plan: ProjectPlanView): ProjectPlanView {
  return { ...plan, losses: [], services: plan.services.map((it) => ({ ...it, changes: [] })) };
}

/** Hashes the files and build contexts that the plan needs. */
async function describeContent(
  cli: Cli,
  plan: ProjectPlanView,
  source: LocalSource,
  { drafts }: Scope,
  scratch: string,
) {
  const inputs: Input[] = [];
  const paths = new Map(source.paths);
  for (const path of plan.uploads) {
    // Upload only what this process found in the files, whatever the server requests.
    const local = source.paths.get(path);
    if (local === undefined) continue;
    const skip = (entry: string) =>
      void cli.note(`muster: ${entry} is not copied, because it is not a regular file`);
    const found = await collectInputs(
      cli,
      [`${path}:${local.type === 'file' ? 'file' : '.'}`],
      skip,
    );
    const files = [];
    for (const { localPath, file: unhashed } of found) {
      const file = {
        ...unhashed,
        ...(isRegularFile(unhashed) ? await hashFile(localPath) : noContent),
      };
      inputs.push({ localPath, file });
      files.push(file);
    }
    // Docker Desktop does not show a container the owners that files have on other systems.
    const attributes =
      process.platform === 'linux' && (await attributesOf(path, local.type, found));
    paths.set(path, { ...local, files, ...(attributes && { attributes }) });
  }
  const contexts = new Map<string, { readonly sha256: string; readonly size_bytes: number }>();
  for (const { key, name, build } of drafts.values()) {
    if (build === undefined) continue;
    const localPath = join(scratch, name);
    await writeBuildContext(build, localPath);
    const file = await describeFile(localPath, name);
    inputs.push({ localPath, file });
    contexts.set(key, { sha256: file.sha256, size_bytes: file.size_bytes });
  }
  return { inputs, paths: Object.fromEntries(paths), build_contexts: Object.fromEntries(contexts) };
}

/** The owners and directory modes of a copy. Ids that no container has are omitted. */
async function attributesOf(
  root: string,
  type: 'file' | 'directory',
  found: Awaited<ReturnType<typeof collectInputs>>,
) {
  const entries = [
    ...(type === 'file' ? [] : [{ path: '.', stats: await stat(root) }]),
    ...(await Promise.all(
      found.map(async ({ localPath, file: { path, link } }) => ({
        path,
        stats: await (link ? lstat : stat)(localPath),
      })),
    )),
  ];
  return entries.map(({ path, stats }) => ({
    path,
    ...(stats.uid <= containerIdMax && { uid: stats.uid }),
    ...(stats.gid <= containerIdMax && { gid: stats.gid }),
    ...(stats.isDirectory() && { mode: stats.mode & 0o3777 }),
  }));
}

async function printDryRun(cli: Cli, plan: ProjectPlanView): Promise<number> {
  if (cli.format === 'json') await cli.writeJson(plan);
  else if (!cli.quiet) await cli.out.write(planText(cli, plan));
  if (plan.verdict === 'deployable') await planIdNote(cli, plan.plan_id);
  return exitCodes[plan.verdict];
}

const planColumns = columnsOf<ProjectPlanView['services'][number]>({
  key: { title: 'service' },
  name: {},
  action: {},
  replicas: { text: (it) => `${it.replicas ?? 'each node'}${it.is_colocated ? '' : ', any node'}` },
  restart: {},
  image: {
    value: (it) => (it.is_built ? '(built)' : (it.image?.replace(/@.*/, '') ?? null)),
    mayShrink: true,
  },
  ports: {
    value: ({ ports }) =>
      (ports.length > 6 ? [...ports.slice(0, 5), `and ${ports.length - 5} more`] : ports).join(' '),
  },
});

function planText(cli: Cli, plan: ReviewedPlan, describe = describeDiagnostic): string {
  const section = (title: string, lines: readonly string[]) =>
    lines.length === 0
      ? ''
      : `\n${title}:\n${lines.map((line) => `  ${printable(line)}\n`).join('')}`;
  const volumes = [
    ...new Set(
      plan.services.flatMap((service) => (service.action === 'remove' ? [] : service.volumes)),
    ),
  ];
  const urls = plan.services.flatMap((service) =>
    service.url === null
      ? []
      : `${service.key}: ${service.url} (${describeGatewaySettings(service)})`,
  );
  return [
    `Project ${plan.name}${plan.node === null ? '' : ` on ${plan.node}`}\n\n`,
    plan.services.length === 0
      ? ''
      : renderTable(planColumns, plan.services, { paint: cli.paint, width: cli.out.columns }),
    ...plan.services.map(({ key, action, changes }) =>
      section(`Changes to ${printable(key)}`, action === 'update' ? changeLines(changes) : []),
    ),
    section('Dropped', plan.losses),
    section('URLs', urls),
    section('Volumes', volumes),
    section('Differences from Docker Compose', plan.notes.map(describe)),
    section('Initial data', plan.imports ?? []),
    section('Access outside the project', plan.access.map(describeItem)),
    section('Missing permissions', plan.permissions.map(describePermission)),
    section('Problems', plan.problems.map(describe)),
  ].join('');
}

function projectIsolation(level: string): 'sandbox' | 'container' {
  if (level === 'sandbox' || level === 'container') return level;
  throw new MusterError(
    'INVALID_ARGUMENT',
    `--isolation ${level} cannot be used with a Compose file`,
    {
      suggestion: 'use --isolation sandbox or --isolation container',
    },
  );
}
