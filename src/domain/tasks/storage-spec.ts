/**
 * Reads the storage fields of a task spec. `volumes` and `mounts` are lists, but clients and stored specs
 * may also use a map, so all other code reads them through these functions.
 */

import type { Wire } from '../../lib/schema.ts';
import { shareNameOf } from '../nodes/shares.ts';
import { isRegularFile, noContent } from './file-tree.ts';
import type { FileRef, HostMount, TaskSpec, VolumeMount } from './spec.ts';

/** A shared empty list, which avoids allocations in the common case. */
const none: readonly never[] = [];

/** The storage fields, of a stored spec or of one in an API response. */
interface StorageSpec {
  readonly volumes?: readonly Wire<typeof VolumeMount>[] | Readonly<Record<string, string>>;
  readonly data_volume?: string;
  readonly mounts?: readonly HostMount[] | Readonly<Record<string, string>>;
}

const isList = (value: object): value is readonly unknown[] => Array.isArray(value);

export function volumesOf({ volumes }: StorageSpec = {}): VolumeMount[] {
  if (volumes === undefined) return [];
  if (!isList(volumes)) return Object.entries(volumes).map(([name, target]) => ({ name, target }));
  return volumes.map(({ seed, seed_attributes: attributes, ...mount }) => ({
    ...mount,
    ...(seed && { seed: [...seed] }),
    ...(attributes && { seed_attributes: [...attributes] }),
  }));
}

export function hostMountsOf({ mounts }: StorageSpec): readonly HostMount[] {
  if (mounts === undefined) return none;
  if (isList(mounts)) return mounts;
  return Object.entries(mounts).map(([source, target]) => ({ source, target }));
}

/** The names of the volumes that any of the specs mounts or keeps its data in, without duplicates. */
export function mountedVolumesOf(
  ...specs: readonly (StorageSpec | undefined)[]
): readonly string[] {
  if (specs.every((spec) => (spec?.volumes ?? spec?.data_volume) === undefined)) return none;
  const mounted = specs.flatMap((spec) => volumesOf(spec).map(({ name }) => name));
  return [...new Set([...mounted, ...specs.flatMap((spec) => spec?.data_volume ?? [])])];
}

/** The names of the volumes that the spec mounts for writing. */
export function writtenVolumesOf(spec: StorageSpec): readonly string[] {
  return volumesOf(spec).flatMap(({ name, read_only: isReadOnly }) => (isReadOnly ? [] : name));
}

const hasBlob = (entry: FileRef) => isRegularFile(entry) || entry.sha256 !== noContent.sha256;

/** Every uploaded blob that the spec refers to: inputs, synced archives, mounted files and seeds. */
export function blobsOf(
  spec: Pick<TaskSpec, 'inputs' | 'input_directories' | 'sync' | 'files' | 'volumes'>,
): readonly FileRef[] {
  const { files = none, input_directories: directories = none, sync, volumes } = spec;
  const inputs = spec.inputs?.filter(hasBlob) ?? none;
  if (files.length + directories.length === 0 && sync === undefined && volumes === undefined)
    return inputs;
  return [
    ...inputs,
    ...directories.flatMap(({ path, archives, times = none }) =>
      archives.concat(times).map((blob) => ({ path, ...blob })),
    ),
    ...(sync?.archives ?? none).map((blob, index) => ({ path: `sync archive ${index}`, ...blob })),
    ...(sync?.times ? [{ path: 'sync times', ...sync.times }] : none),
    ...files.map(({ target, ...blob }) => ({ path: target, ...blob })),
    ...volumesOf(spec).flatMap(({ seed = [] }) => seed.filter(hasBlob)),
  ];
}

/** Whether the spec writes to a shared file system (`named`), or to a directory of one node (`local`). */
export function writesToShare(spec: StorageSpec, kind: 'named' | 'local'): boolean {
  return hostMountsOf(spec).some(
    ({ source, writable }) =>
      writable && (shareNameOf(source) === undefined) === (kind === 'local'),
  );
}

/**
 * How a task shares its volumes with other tasks that run at the same time:
 * - `reader`: it mounts them read-only, and conflicts with no task.
 * - `service:NAME`: it conflicts only with batch tasks, and with other replicas of the same service.
 * - `exclusive`: it conflicts with every task that writes.
 */
export type VolumeAccess = 'reader' | 'exclusive' | `service:${string}`;

export function volumeAccessOf(spec: TaskSpec): VolumeAccess {
  const writes = spec.volumes !== undefined && writtenVolumesOf(spec).length > 0;
  if (!writes && spec.data_volume === undefined) return 'reader';
  const isService = spec.lifetime === 'service' || spec.project_network !== undefined;
  return isService ? `service:${spec.name ?? ''}` : 'exclusive';
}

export function accessConflicts(a: VolumeAccess, b: VolumeAccess): boolean {
  if (a === 'reader' || b === 'reader') return false;
  return a === b || a === 'exclusive' || b === 'exclusive';
}

/**
 * Whether the task can keep build results between attempts. Its inputs and synced files then get a new
 * modification time. With their own, make could take the results of another version as up to date.
 */
export function keepsState(spec: TaskSpec): boolean {
  return (
    spec.caches !== undefined ||
    writtenVolumesOf(spec).length > 0 ||
    hostMountsOf(spec).some((mount) => mount.writable)
  );
}

/** The sources of the writable mounts that are paths of the node, as opposed to names of shares. */
export function writtenHostPathsOf(spec: TaskSpec): string[] {
  return hostMountsOf(spec).flatMap(({ source, writable }) =>
    writable && source.startsWith('/') ? source : [],
  );
}
