/**
 * Tracks the tasks that write to shared directories, and keeps apart those whose file locks would not exclude
 * each other: any two in a single-writer share, and those with different lock tables in a served share.
 */
import { hasRemoteWriters, remoteWritableShareOf } from '../../../domain/nodes/served-shares.ts';
import {
  hostPathOf,
  isInside,
  type MountRequest,
  overlaps,
  type Shares,
} from '../../../domain/nodes/shares.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';

interface SharingNode {
  readonly id: string;
  readonly shares?: Shares;
}

interface Mounts {
  readonly mounts: readonly MountRequest[];
}

/** A part of `Demand`. */
interface Writer extends Mounts {
  readonly localMounts: readonly (readonly [source: string, reason: string])[];
  readonly isService: boolean;
  readonly features?: readonly string[];
  readonly isolationLevels: readonly IsolationLevel[] | null;
}

/** Where flock(2) records a lock on a file of a served share. Each microVM has its own `guest` table. */
type LockTable = 'nfs' | 'host' | 'guest';

/** One writable mount of a placed task. It stays in place if the node renames or removes the share. */
interface WrittenMount extends MountRequest {
  /** Undefined outside served shares. */
  lockTable: LockTable | undefined;
  /** Undefined for a remote mount, and while a restored task's node has not reported its shares. */
  hostPath: string | undefined;
  /** Every location that the files have had since the task was placed. */
  locations: readonly string[];
}

interface PlacedWriter {
  readonly nodeId: string;
  readonly demand: Writer;
  readonly mounts: readonly WrittenMount[];
  /** False while a restored task's node has not reported its shares. */
  knowsShares: boolean;
}

export class ShareWriters {
  /** By task id. */
  readonly #writers = new Map<string, PlacedWriter>();
  /** Those of `#writers` that bypass NFS in a served share. Most tasks are compared only with these. */
  readonly #direct = new Map<string, PlacedWriter>();
  /** Node id → the locations of its single-writer shares, if it has any. */
  readonly #restricted = new Map<string, readonly string[]>();
  readonly #onChange: () => void;

  /** @param onChange Called when the result of `excludes` may have changed for any node. */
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
    for (const [taskId, writer] of this.#writers) {
      if (writer.nodeId !== node.id) continue;
      for (const mount of writer.mounts) {
        const before = mount.lockTable;
        const now = lockTableOf(node, writer.demand, mount);
        // A task that started before its share was served keeps its local mount.
        mount.lockTable = writer.knowsShares ? (before ?? (now === 'nfs' ? 'host' : now)) : now;
        hasChanged ||= mount.lockTable !== before;
        mount.hostPath ??= hostPathOf(node.shares ?? {}, mount.source);
        const all = new Set([
          ...mount.locations,
          ...locationsOf(node, mount.hostPath ?? mount.source),
        ]);
        hasChanged ||= all.size > mount.locations.length && this.#restricted.size > 0;
        mount.locations = [...all];
      }
      writer.knowsShares ||= node.shares?.directories !== undefined;
      if (writer.mounts.some(isDirect)) this.#direct.set(taskId, writer);
    }
    if (hasChanged) this.#onChange();
  }

  hold(taskId: string, node: SharingNode, demand: Writer): void {
    if (!demand.mounts.some(({ writable }) => writable)) return;
    const knowsShares = node.shares?.directories !== undefined;
    const writer = { nodeId: node.id, demand, mounts: writtenMounts(node, demand), knowsShares };
    this.#writers.set(taskId, writer);
    if (writer.mounts.some(isDirect)) this.#direct.set(taskId, writer);
    if (this.#mayExcludeOthers(taskId)) this.#onChange();
  }

  release(taskId: string): void {
    if (!this.#writers.has(taskId)) return;
    const wasExclusive = this.#mayExcludeOthers(taskId);
    this.#writers.delete(taskId);
    this.#direct.delete(taskId);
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

  /** Whether the task must wait for another writer. */
  excludes(node: SharingNode, demand: Writer): boolean {
    return Boolean(this.conflictOf(node, demand) ?? this.unlockedWriterOf(node, demand, 'task'));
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

  /**
   * Returns a placed task or service that writes to the same files of a served share with another lock table.
   * A service never ends, so the scheduler keeps only tasks apart.
   */
  unlockedWriterOf(node: SharingNode, demand: Writer, kind: 'task' | 'service') {
    if (demand.isService || demand.mounts.length === 0) return undefined;
    for (const mount of writtenMounts(node, demand)) {
      if (mount.lockTable === undefined) continue;
      for (const [taskId, other] of isDirect(mount) ? this.#writers : this.#direct) {
        if (other.demand.isService !== (kind === 'service')) continue;
        if (other.mounts.some((it) => missesLocks(mount, it)))
          return { source: mount.source, taskId };
      }
    }
    return undefined;
  }

  #mayExcludeOthers(taskId: string): boolean {
    const { mounts = [] } = this.#writers.get(taskId) ?? {};
    return mounts.some(({ lockTable }) => lockTable) || this.#heldBy(taskId).length > 0;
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

const writtenMounts = (node: SharingNode, demand: Writer): WrittenMount[] =>
  demand.mounts
    .filter(({ writable }) => writable)
    .map((mount) => ({
      ...mount,
      hostPath: hostPathOf(node.shares ?? {}, mount.source),
      locations: locationsOf(node, mount.source),
      lockTable: lockTableOf(node, demand, mount),
    }));

function lockTableOf(
  { shares = {} }: SharingNode,
  { localMounts, isolationLevels, features }: Writer,
  { source, project }: MountRequest,
): LockTable | undefined {
  // The coordinator of a batch takes no locks, and its items may write to the same share.
  if (features?.includes('coordinates')) return undefined;
  const path = hostPathOf(shares, source);
  if (path === undefined) return 'nfs';
  if (!hasRemoteWriters(shares, path)) return undefined;
  if (isolationLevels?.includes('microvm')) return 'guest';
  const isLocal = project !== undefined || localMounts.some(([it]) => it === source);
  return isLocal || remoteWritableShareOf(shares, path) === undefined ? 'host' : 'nfs';
}

const isDirect = ({ lockTable }: WrittenMount) => lockTable === 'host' || lockTable === 'guest';

const missesLocks = (one: WrittenMount, other: WrittenMount) =>
  other.lockTable !== undefined &&
  (one.lockTable !== other.lockTable || one.lockTable === 'guest') &&
  anyOverlap(one.locations, other.locations);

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
