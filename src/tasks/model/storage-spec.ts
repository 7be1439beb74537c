/**
 * Reads the storage fields of a task spec. `volumes` and `mounts` are lists, but clients and stored specs
 * may also use a map, so all other code reads them through these functions.
 */
import type { Wire } from '../../lib/schema.ts';
import type { FileRef, HostMount, TaskSpec, VolumeMount } from './spec.ts';

/** A shared empty list, which avoids allocations in the common case. */
const none: readonly never[] = [];

/** The storage fields, of a stored spec or of one in an API response. */
export interface StorageSpec {
  readonly volumes?: readonly Wire<typeof VolumeMount>[] | Readonly<Record<string, string>>;
  readonly mounts?: readonly HostMount[] | Readonly<Record<string, string>>;
}

const isList = (value: object): value is readonly unknown[] => Array.isArray(value);

export function volumesOf({ volumes }: StorageSpec = {}): VolumeMount[] {
  if (volumes === undefined) return [];
  if (!isList(volumes)) return Object.entries(volumes).map(([name, target]) => ({ name, target }));
  return volumes.map(({ seed, ...mount }) => ({ ...mount, ...(seed && { seed: [...seed] }) }));
}

export function hostMountsOf({ mounts }: StorageSpec): readonly HostMount[] {
  if (mounts === undefined) return none;
  if (isList(mounts)) return mounts;
  return Object.entries(mounts).map(([source, target]) => ({ source, target }));
}

/** The names of the volumes that any of the specs mounts, without duplicates. */
export function mountedVolumesOf(
  ...specs: readonly (StorageSpec | undefined)[]
): readonly string[] {
  if (specs.every((spec) => spec?.volumes === undefined)) return none;
  return [...new Set(specs.flatMap((spec) => volumesOf(spec).map(({ name }) => name)))];
}

/** Every uploaded blob that the spec refers to: inputs, mounted files and the seeds of volumes. */
export function blobsOf(spec: Pick<TaskSpec, 'inputs' | 'files' | 'volumes'>): readonly FileRef[] {
  const { inputs = none, files = none, volumes } = spec;
  if (files.length === 0 && volumes === undefined) return inputs;
  return [
    ...inputs,
    ...files.map(({ target, ...blob }) => ({ path: target, ...blob })),
    ...volumesOf(spec).flatMap(({ seed = [] }) => seed),
  ];
}
