/** Tracks the tasks that write to shared directories, so that a single-writer share has one for each path. */
import {
  hostPathOf,
  isInside,
  type MountRequest,
  overlaps,
  type Shares,
} from '../../domain/nodes/shares.ts';

interface SharingNode {
  readonly id: string;
  readonly shares?: Shares;
}

interface Mounts {
  readonly mounts: readonly MountRequest[];
}

export class ShareWriters {
  /** By task id. Paths are resolved on use, because a restored task is known before its node's shares. */
  readonly #writers = new Map<string, { readonly node: SharingNode; readonly demand: Mounts }>();
  /** Node id → the locations of its single-writer shares, if it has any. */
  readonly #restricted = new Map<string, readonly string[]>();
  readonly #onChange: () => void;

  /** @param onChange Called when the result of `conflictOf` may have changed for any node. */
  constructor(onChange: () => void = () => {}) {
    this.#onChange = onChange;
  }

  /** Call this when a node's shares change. A removed node has none. */
  update(node: SharingNode): void {
    const directories = node.shares?.single_writer_directories ?? [];
    const locations = directories.flatMap((path) => locationsOf(node, path));
    if (locations.join('\0') === (this.#restricted.get(node.id) ?? []).join('\0')) return;
    if (locations.length > 0) this.#restricted.set(node.id, locations);
    else this.#restricted.delete(node.id);
    this.#onChange();
  }

  hold(taskId: string, node: SharingNode, demand: Mounts): void {
    if (!demand.mounts.some(({ writable }) => writable)) return;
    this.#writers.set(taskId, { node, demand });
    if (this.exclusiveSources(node, demand).length > 0) this.#onChange();
  }

  release(taskId: string, node: SharingNode, demand: Mounts): void {
    if (this.#writers.delete(taskId) && this.exclusiveSources(node, demand).length > 0)
      this.#onChange();
  }

  /** The sources that the task must write alone. One node's restriction applies to all nodes. */
  exclusiveSources(node: SharingNode, demand: Mounts): readonly string[] {
    if (this.#restricted.size === 0) return [];
    return writtenSources(demand).filter((source) => {
      const locations = locationsOf(node, source);
      return this.#restricted.values().some((restricted) => anyOverlap(restricted, locations));
    });
  }

  /** Returns a task that already writes to a part of an exclusive source. */
  conflictOf(node: SharingNode, demand: Mounts) {
    for (const source of this.exclusiveSources(node, demand)) {
      const locations = locationsOf(node, source);
      for (const [taskId, other] of this.#writers) {
        const theirs = this.exclusiveSources(other.node, other.demand);
        if (theirs.some((it) => anyOverlap(locationsOf(other.node, it), locations)))
          return { source, taskId };
      }
    }
    return undefined;
  }
}

const writtenSources = ({ mounts }: Mounts) =>
  mounts.flatMap(({ source, writable }) => (writable ? source : []));

const anyOverlap = (a: readonly string[], b: readonly string[]) =>
  a.some((one) => b.some((other) => overlaps(one, other)));

/** Returns every name that the source's files have in the cluster: `/NODE/PATH` and `SHARE/PATH`. */
function locationsOf({ id, shares = {} }: SharingNode, source: string): readonly string[] {
  const path = hostPathOf(shares, source);
  if (path === undefined) return [source];
  const named = Object.entries(shares.named_directories ?? {})
    .filter(([, directory]) => overlaps(path, directory))
    .map(([name, directory]) =>
      isInside(path, directory) ? name + path.slice(directory.length) : name,
    );
  return [`/${id}${path}`, ...named];
}
