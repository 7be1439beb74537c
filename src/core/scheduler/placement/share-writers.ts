/** Tracks the tasks that write to shared directories, so that a single-writer share has one for each path. */
import {
  hostPathOf,
  isInside,
  type MountRequest,
  overlaps,
  type Shares,
} from '../../../domain/nodes/shares.ts';

interface SharingNode {
  readonly id: string;
  readonly shares?: Shares;
}

interface Mounts {
  readonly mounts: readonly MountRequest[];
}

/** One writable mount of a placed task. It stays in place if the node renames or removes the share. */
interface WrittenMount {
  readonly source: string;
  /** Undefined for a remote mount, and while a restored task's node has not reported its shares. */
  hostPath: string | undefined;
  /** Every location that the files have had since the task was placed. */
  locations: readonly string[];
}

export class ShareWriters {
  /** By task id. */
  readonly #writers = new Map<string, { nodeId: string; mounts: readonly WrittenMount[] }>();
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
    let hasChanged = locations.join('\0') !== (this.#restricted.get(node.id) ?? []).join('\0');
    if (locations.length > 0) this.#restricted.set(node.id, locations);
    else this.#restricted.delete(node.id);
    for (const { nodeId, mounts } of this.#writers.values()) {
      for (const mount of nodeId === node.id ? mounts : []) {
        mount.hostPath ??= hostPathOf(node.shares ?? {}, mount.source);
        const all = new Set([
          ...mount.locations,
          ...locationsOf(node, mount.hostPath ?? mount.source),
        ]);
        hasChanged ||= all.size > mount.locations.length && this.#restricted.size > 0;
        mount.locations = [...all];
      }
    }
    if (hasChanged) this.#onChange();
  }

  hold(taskId: string, node: SharingNode, demand: Mounts): void {
    if (!demand.mounts.some(({ writable }) => writable)) return;
    const mounts = writtenSources(demand).map((source) => ({
      source,
      hostPath: hostPathOf(node.shares ?? {}, source),
      locations: locationsOf(node, source),
    }));
    this.#writers.set(taskId, { nodeId: node.id, mounts });
    if (this.#heldBy(taskId).length > 0) this.#onChange();
  }

  release(taskId: string): void {
    if (!this.#writers.has(taskId)) return;
    const wasExclusive = this.#heldBy(taskId).length > 0;
    this.#writers.delete(taskId);
    if (wasExclusive) this.#onChange();
  }

  /** Whether a placed task is the only writer of files that other nodes can reach by a name. */
  excludesOtherNodes(taskId: string): boolean {
    return this.#heldBy(taskId).some(isNamed);
  }

  /** The sources that the task must write alone. One node's restriction applies to all nodes. */
  exclusiveSources(node: SharingNode, demand: Mounts): readonly string[] {
    if (this.#restricted.size === 0) return [];
    return writtenSources(demand).filter((source) => this.#isRestricted(locationsOf(node, source)));
  }

  /** Those of `exclusiveSources` that other nodes can reach by a name. */
  sharedSources(node: SharingNode, demand: Mounts): readonly string[] {
    return this.exclusiveSources(node, demand).filter((it) => locationsOf(node, it).some(isNamed));
  }

  /** Returns a task that already writes to a part of an exclusive source. */
  conflictOf(node: SharingNode, demand: Mounts) {
    for (const source of this.exclusiveSources(node, demand)) {
      const locations = locationsOf(node, source);
      const taskId = this.#writers.keys().find((id) => anyOverlap(this.#heldBy(id), locations));
      if (taskId !== undefined) return { source, taskId };
    }
    return undefined;
  }

  /** The locations that a placed task writes alone. */
  #heldBy(taskId: string): readonly string[] {
    const { mounts = [] } = this.#writers.get(taskId) ?? {};
    return mounts.flatMap(({ locations }) => (this.#isRestricted(locations) ? locations : []));
  }

  #isRestricted(locations: readonly string[]): boolean {
    return this.#restricted.values().some((restricted) => anyOverlap(restricted, locations));
  }
}

const writtenSources = ({ mounts }: Mounts) =>
  mounts.flatMap(({ source, writable }) => (writable ? source : []));

const isNamed = (location: string) => !location.startsWith('/');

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
