/** A Compose service while it is translated, before a node is chosen for it. */

import type {
  SeedAttributes,
  TaskSpec,
  TreeEntry,
  VolumeMount,
} from '../../../../domain/tasks/spec.ts';
import type { GatewaySettings } from '../../../gateway/model/settings.ts';
import type { Dependency, NetworkSettings } from '../../../services/projects/model/project.ts';
import type { LoadedProject, Workspace } from '../loader/load.ts';
import type { Value } from '../loader/value.ts';

/** A file or directory on the user's machine. */
export interface LocalPath {
  readonly type: 'file' | 'directory';
  /** The directory has more files or bytes than a deployment copies. */
  readonly is_too_large?: boolean;
  /** The uploaded content. A file has one entry. */
  readonly files?: readonly TreeEntry[];
  readonly attributes?: SeedAttributes;
}

export interface ProjectSource extends Workspace {
  /** @param isSecret Keeps the file's byte order mark and line ends. */
  read(path: string, isSecret?: boolean): string | undefined;
  /** The secrets that keep their values in the cluster if their file or variable is missing. */
  readonly withheldSecrets?: readonly string[] | undefined;
  /** Returns undefined if the path does not exist. */
  describe(path: string): LocalPath | undefined;
}

export type Mutable<Of> = { -readonly [Key in keyof Of]: Of[Key] };
export type PullPolicy = 'always' | 'missing' | 'never';
export type ContainerOptions = Mutable<NonNullable<TaskSpec['container']>>;

export interface Bind {
  readonly at: Value;
  /** An absolute path. */
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
  readonly mayCreate: boolean;
  /** `shared`: the node must share the source. `copied`: it is uploaded. `either`: shared if possible. */
  readonly access: 'shared' | 'copied' | 'either';
  readonly mode?: number;
  /** In a restore, the copy that ran. The backup has its uploads, and none of a later deployment. */
  readonly copy?: VolumeMount;
}

export interface BuildContext {
  readonly directory: string;
  /** The absolute path of the Dockerfile, or its text. */
  readonly dockerfile: { readonly path: string } | { readonly text: string };
}

/** The gateway settings of a service. An absent field keeps its value in the cluster. */
export type ServiceOptions = Partial<GatewaySettings>;

export interface Draft {
  /** The name in the Compose file. */
  readonly key: string;
  readonly at: Value;
  /** The name in the cluster. */
  name: string;
  readonly spec: TaskSpec;
  readonly container: ContainerOptions;
  readonly options: ServiceOptions;
  replicas: number | 'each';
  readonly volumes: VolumeMount[];
  readonly binds: Bind[];
  readonly inlineFiles: { readonly target: string; readonly text: string; readonly mode: number }[];
  build?: BuildContext;
  /** Each `name` is a key of the Compose file. */
  readonly dependsOn: (Dependency & { readonly at: Value; readonly followsUpdates: boolean })[];
  /** Terms of a node selector. A service that has any is placed on its own. */
  readonly constraints: string[];
  /** Unlike a constraint, this does not let the service run apart from its project. */
  gpuVendor?: string;
  isStartFirst: boolean;
  pullPolicy?: PullPolicy;
  networks?: readonly NetworkSettings[];
  /** The public host names that the file requests, as opposed to the options of the deployment. */
  fileDomains?: { readonly names: readonly string[]; readonly origin: 'labels' | 'x-muster' };
  hasPerReplicaVolumes?: boolean;
}

/** The state that the services of a project share during translation. */
export interface Scope {
  /** Where the value of each secret comes from, except for external ones. */
  readonly secretOrigins: Map<
    string,
    { readonly file?: string | undefined; readonly variable?: string | undefined }
  >;
  readonly project: LoadedProject;
  readonly source: ProjectSource;
  /** The services translated so far. */
  readonly drafts: Map<string, Draft>;
  /** The dependencies that `--no-deps` leaves as they are. */
  readonly skipped: Map<string, Draft>;
  /** The values of the secrets that the deployment sets, by their names in the cluster. */
  readonly secrets: Map<string, string>;
  readonly externalVolumes: Map<string, Value>;
  /** Maps the name of each named volume in the cluster to its key in the file. */
  readonly volumeKeys: Map<string, string>;
}

export type KeyReader = (value: Value, draft: Draft, scope: Scope) => void;

/** Assigns a field unless the value is undefined, which is how `Value` reports an invalid one. */
export function assign<Target, Key extends keyof Target>(
  target: Target,
  key: Key,
  value: Target[Key] | undefined,
): void {
  if (value !== undefined) target[key] = value;
}

/** The entries of a mapping that have a value. */
export function textEntries(value: Value): Record<string, string> {
  return Object.fromEntries(
    [...value.entries()].flatMap(([name, entry]) =>
      entry.data === null ? [] : [[name, entry.text() ?? '']],
    ),
  );
}
