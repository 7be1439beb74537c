/** The interface for measuring and freeing the disk space that a node uses. */
import type { FileSystemUsage } from '../../../domain/nodes/inventory.ts';
import type { KeptImages } from '../../../execution/ports.ts';

export interface DiskEntry {
  /** Starts with `home/`, `attempts/` or `engine/`. */
  readonly path: string;
  readonly bytes: number;
  /** The name of an image. */
  readonly name?: string | undefined;
}

export interface DiskUsage {
  /** Walks all of the node's files, which can take minutes. */
  measure(): Promise<readonly DiskEntry[]>;
  /** Measures the local file systems of these paths and of the volumes. It wakes no disk, and never hangs. */
  fileSystems(paths: readonly string[]): Promise<readonly FileSystemUsage[]>;
  /** Deletes the other images that Muster has stored, unless a container uses them. */
  pruneImages(kept: KeptImages): Promise<void>;
}
