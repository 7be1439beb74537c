/** Checks that keep a deploy from taking over the resources of another Compose project. */

import { mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Services } from '../controller/services.ts';
import type { ServiceVolumes } from '../controller/storage.ts';
import {
  type ServiceRecord,
  specForReplicaNumber,
  usesSecret,
  usesVolume,
} from '../model/service.ts';
import { type ComposeProject, isSameProject } from './model/project.ts';

type Project = ComposeProject | undefined;
type Planned = Pick<ServiceRecord, 'name' | 'spec' | 'replicas'>;

interface ProjectDeps {
  readonly services: Pick<Services, 'all' | 'find'>;
  readonly volumes: Pick<ServiceVolumes, 'find'>;
}

/** Throws CONFLICT if the existing service belongs to another project. */
export function checkServiceProject(known: ServiceRecord | undefined, project: Project): void {
  if (known === undefined || isSameProject(project, known.project)) return;
  const { name } = known;
  const step =
    project === undefined
      ? `choose another name, or change the service with \`muster services update ${name}\``
      : 'choose another name with --project or x-muster.name';
  throw conflict(`the service ${name}`, known.project, project, step);
}

/** Throws CONFLICT if a project of this name was deployed from another directory. */
export function checkProjectDirectory(known: Project, project: ComposeProject): void {
  if (known === undefined || isSameProject(project, known)) return;
  throw conflict(`the name ${project.name}`, known, project, 'choose another name with --project');
}

/** Throws CONFLICT if the service would start to use a volume of another project. */
export function checkVolumeProjects(
  { services, volumes }: ProjectDeps,
  service: Planned,
  project: Project,
  external?: ReadonlySet<string>,
): void {
  const known = services.find(service.name);
  for (const name of volumeNamesOf(service)) {
    if (external?.has(name) || (known !== undefined && usesVolume(known, name))) continue;
    // A volume is created only when its first replica is placed. Until then, it belongs to the
    // project of the service that declares it.
    const owner = volumes.find(name) ?? services.all.find((other) => usesVolume(other, name));
    if (owner === undefined || isSameProject(project, owner.project)) continue;
    const step = `use another volume name, or delete the volume and its data with \`muster volumes remove ${name}\``;
    throw conflict(`the volume ${name}`, owner.project, project, step);
  }
}

/** Throws CONFLICT if setting the secret would overwrite a value that only other projects use. */
export function checkSecretProject(
  users: readonly ServiceRecord[],
  name: string,
  project: Project,
): void {
  const owners = users.filter((service) => usesSecret(service, name)).map((it) => it.project);
  if (owners.length === 0 || owners.some((owner) => isSameProject(project, owner))) return;
  const step =
    'rename the secret in this file, or mark it `external: true` to use its current value';
  throw conflict(`the secret ${name}`, owners[0], project, step);
}

/** The volumes of all replicas. */
export function volumeNamesOf({ spec, replicas }: Planned): readonly string[] {
  return Array.from({ length: Math.max(1, replicas) }, (_, index) =>
    mountedVolumesOf(specForReplicaNumber(spec, index + 1)),
  ).flat();
}

function conflict(what: string, owner: Project, project: Project, step: string): MusterError {
  const problem =
    owner === undefined
      ? `${what} already exists and belongs to no Compose project`
      : `${what} belongs to the Compose project ${describe(owner)}`;
  const otherwise =
    owner !== undefined && owner.name === project?.name
      ? `If this is the same project, add \`name: ${owner.name}\` to the file, or pass --project ${owner.name}`
      : 'To take it over, run `muster deploy` or `muster apply` with --allow adopt';
  return new MusterError('CONFLICT', problem, {
    details:
      project === undefined
        ? 'this service is not deployed from a Compose file'
        : `this deploy is for the project ${describe(project)}`,
    suggestion: `${step}. ${otherwise}`,
  });
}

function describe({ name, directory }: ComposeProject): string {
  return directory === undefined ? name : `${name} in ${directory}`;
}
