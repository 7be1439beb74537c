/** Describes the storage that a service mounts. */
import { isSystemPath } from '../../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';

interface Storage {
  /** Identifies the storage, in words for an error message. */
  readonly source: string;
  /** The service can write data to it that outlives a replica. */
  readonly isWritten: boolean;
  readonly volume?: string;
}

/** The storage behind each mount point of a spec. */
export function storageOf(spec: TaskSpec): ReadonlyMap<string, Storage> {
  const storage = new Map<string, Storage>();
  const { tmpfs = {}, host_paths: hostPaths = [] } = spec.container ?? {};
  for (const target of Object.keys(tmpfs))
    storage.set(target, { source: 'a tmpfs', isWritten: false });
  for (const { target } of spec.files ?? [])
    storage.set(target, { source: 'a read-only copy', isWritten: false });
  for (const { target, source, read_only: isReadOnly } of hostPaths) {
    const isWritten = !isReadOnly && !isSystemPath(source, false) && !source.endsWith('.sock');
    storage.set(target, { source: `the host path ${source}`, isWritten });
  }
  for (const { target, source, writable = false } of hostMountsOf(spec))
    storage.set(target, { source: `the host path ${source}`, isWritten: writable });
  for (const { target, name, subpath, read_only: isReadOnly } of volumesOf(spec)) {
    const source = `the volume ${name}${subpath ? `/${subpath}` : ''}`;
    storage.set(target, { source, isWritten: !isReadOnly, volume: name });
  }
  return storage;
}
