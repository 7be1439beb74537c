/** Aggregates memory regions by owner and label for the Memory page. */
import type { NodeMemoryView } from '../../src/client/client.ts';

/** The total of the regions that share an owner and a label. */
export interface Allocation {
  /** Null for a local process on the node. */
  readonly owner: string | null;
  /** Empty for unlabelled regions and for the aggregate of small entries. */
  readonly label: string;
  readonly bytes: number;
  readonly regions: number;
  /** Number of regions that survive a reboot. */
  readonly persistent: number;
  /** Number of replicated regions. `degraded` counts those with only one replica in sync. */
  readonly replicated: number;
  readonly degraded: number;
  /** Seconds until the first lease expires; null if no region has a timed lease. */
  readonly endsInSeconds: number | null;
}

/** Maximum number of labelled allocations per node, which keeps its bar and the table readable. */
const allocationsMax = 12;

/**
 * Returns a node's usage by owner and label, largest first. Entries after the 12th are merged by
 * owner.
 */
export function allocationsOf({ regions }: Pick<NodeMemoryView, 'regions'>): readonly Allocation[] {
  const named = merged(regions.map(allocationOf));
  const shown = named.slice(0, allocationsMax);
  const rest = named.slice(allocationsMax).map((allocation) => ({ ...allocation, label: '' }));
  return rest.length === 0 ? shown : merged([...shown, ...rest]);
}

/** A node's own figure lags behind its list of regions, and includes the records that it keeps for reuse. */
export function allocatedBytes(memory: Pick<NodeMemoryView, 'regions' | 'used_bytes'>): number {
  const listed = memory.regions.reduce((sum, region) => sum + region.size_bytes, 0);
  return memory.regions.length === 0 ? 0 : Math.max(listed, memory.used_bytes);
}

/** Returns each owner's usage across all nodes, largest first. */
export function ownersOf(nodes: readonly NodeMemoryView[]): readonly Allocation[] {
  const regions = nodes.flatMap((node) => node.regions);
  return merged(regions.map((region) => ({ ...allocationOf(region), label: '' })));
}

function allocationOf(region: NodeMemoryView['regions'][number]): Allocation {
  const { owner, label, size_bytes: bytes, lease, seconds } = region;
  const endsInSeconds = lease === 'time' ? seconds : null;
  const persistent = region.is_persistent ? 1 : 0;
  const replicated = region.replicas > 1 ? 1 : 0;
  const degraded = region.replicas_in_sync < region.replicas ? 1 : 0;
  return { owner, label, bytes, regions: 1, persistent, replicated, degraded, endsInSeconds };
}

function merged(allocations: readonly Allocation[]): readonly Allocation[] {
  const groups = Map.groupBy(allocations, ({ owner, label }) => JSON.stringify([owner, label]));
  return [...groups.values()]
    .map((group) => group.reduce(sumOf))
    .toSorted((a, b) => b.bytes - a.bytes);
}

function sumOf(left: Allocation, right: Allocation): Allocation {
  const ends = [left.endsInSeconds, right.endsInSeconds].filter((seconds) => seconds !== null);
  return {
    ...left,
    bytes: left.bytes + right.bytes,
    regions: left.regions + right.regions,
    persistent: left.persistent + right.persistent,
    replicated: left.replicated + right.replicated,
    degraded: left.degraded + right.degraded,
    endsInSeconds: ends.length === 0 ? null : Math.min(...ends),
  };
}
