/** The stored form of a Compose project, and its identity on its services and volumes. */

import type { MountRequest } from '../../../../domain/nodes/shares.ts';
import type { Owned } from '../../../../lib/principals.ts';

export interface ComposeProject {
  readonly name: string;
  /** The directory of the Compose file, if the name was derived from it. */
  readonly directory?: string;
}

/** A stored project. Times are wall-clock milliseconds since 1970. */
export interface ProjectRecord extends ComposeProject, Owned {
  readonly deployedAt: number;
  /** The directory of the last deployment, even if the name was not derived from it. */
  readonly deployedFrom?: string;
  /** The node that runs the colocated services, or null if there are none. */
  readonly nodeId: string | null;
  /** The secrets and volumes that deployments of the project have defined, except external ones. */
  readonly secrets: readonly string[];
  /** By name, a digest of the value that the files last gave each secret. The secret may have another. */
  readonly secretDigests?: Readonly<Record<string, string>>;
  readonly volumes: readonly string[];
  /** The volumes that are read-only copies of directories, and so hold no data of their own. */
  readonly copies: readonly string[];
  /** The encrypted `StoredSource`. */
  readonly source: string;
  /** The names of the approved access, apart from the paths in `hosts`. */
  readonly approved?: readonly string[];
  /** The names of the approved files and variables of clients, by the id of the user or key. */
  readonly approvedByClient?: Readonly<Record<string, readonly string[]>>;
  /** By node id. */
  readonly hosts?: Readonly<Record<string, ProjectHost>>;
}

/** What a project may mount on one node. Earlier paths remain, because a rollback needs them. */
export interface ProjectHost {
  /** The real path of the directory to which the project is bound. Paths below it need no approval. */
  readonly directory?: string | undefined;
  /** The real path from which the relative bind mounts start. Unlike `directory`, it approves nothing. */
  readonly base?: string;
  /** By real path. */
  readonly paths: Readonly<Record<string, 'read' | 'write'>>;
  /** Those of `paths` to which several containers may write, although locks are unreliable there. */
  readonly unlocked: readonly string[];
  /** The real paths of the sources that have symbolic links. */
  readonly links: Readonly<Record<string, string>>;
}

export function mayMount(
  host: ProjectHost | undefined,
  { source, writable }: MountRequest,
): boolean {
  const access = host?.paths[source];
  return access === 'write' || (access === 'read' && !writable);
}

/** An approval of `no-locks` applies to every project that uses the path. */
export function unlockedPathsOf(
  projects: readonly ProjectRecord[],
  nodeId: string,
): readonly string[] {
  return projects.flatMap(({ hosts }) => hosts?.[nodeId]?.unlocked ?? []);
}

/** The options of a deployment that are stored with its files. `allow` is not among them. */
export const sourceOptions = [
  'directory',
  'compose_files',
  'env_files',
  'profiles',
  'services',
  'node',
  'node_directory',
  'copy',
  'allow_untrusted',
  'isolation',
  'origin',
  'paths',
  'build_contexts',
] as const;

export const dependencyConditions = [
  'service_started',
  'service_healthy',
  'service_completed_successfully',
] as const;

export interface Dependency {
  /** The name of the service in the cluster. */
  readonly name: string;
  readonly condition: (typeof dependencyConditions)[number];
  /** If false, the dependant also starts when the dependency has failed or does not exist. */
  readonly isRequired: boolean;
}

/** The settings of a network that also apply to the projects that join it as `external`. */
export interface NetworkSettings {
  /** The name that Docker would give the network. */
  readonly name: string;
  readonly isInternal: boolean;
  /** The IPv4 range, in CIDR notation, of the members without a fixed address. */
  readonly range?: string;
  /** The IPv4 subnets, in CIDR notation. */
  readonly subnets?: readonly string[];
}

/** What the reconciler needs to know about a service of a project. */
export interface ProjectService {
  /** The name of the service in the Compose file. */
  readonly key: string;
  readonly containerName?: string;
  readonly dependsOn: readonly Dependency[];
  /** The service runs on the project's node. */
  readonly isColocated: boolean;
  /** An update stops the old replica before it starts the new one. */
  readonly isStopFirst: boolean;
  /** Another service waits for this one to complete. */
  readonly isOneOff: boolean;
  /** The service's networks that have settings. */
  readonly networks?: readonly NetworkSettings[];
}

/**
 * Whether a deploy from `project` may change a resource that belongs to `owner`. Undefined means no
 * project. If the project's name was set explicitly, equal names are enough. If it was derived from
 * a directory, the directories must match too, because unrelated ones often have the same base
 * name.
 */
export function isSameProject(
  project: ComposeProject | undefined,
  owner: ComposeProject | undefined,
): boolean {
  if (project?.name !== owner?.name) return false;
  return project?.directory === undefined || project.directory === owner?.directory;
}

/** Returns a copy of the record that belongs to `project`, or to no project if that is undefined. */
export function inProject<Row extends { readonly project?: ComposeProject }>(
  row: Row,
  project: ComposeProject | undefined,
): Row {
  const copy: Row & { project?: ComposeProject } = { ...row, ...(project && { project }) };
  if (project === undefined) delete copy.project;
  return copy;
}
