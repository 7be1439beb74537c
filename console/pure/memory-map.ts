/** Aggregates memory regions by owner and label for the Memory page. */
import type { NodeMemoryView } from '../../src/client/client.ts';

/** The total of the regions that share an owner and a label. */
export interface Holding {
  /** Null for a local process on the node. */
  readonly owner: string | null;
  /** Empty for unlabelled regions and for the aggregate of small entries. */
  readonly label: string;
  readonly bytes: number;
  readonly regions: number;
  /** Number of regions that survive a reboot. */
  readonly persistent: number;
  /** Number of replicated regions. `alone` counts those with only one replica in sync. */
  readonly replicated: number;
  readonly alone: number;
  /** Seconds until the first lease expires; null if no region has a timed lease. */
  readonly endsInSeconds: number | null;
}

/** More segments than this are unreadable in one bar. */
const holdingsMax = 12;

/**
 * Returns a node's usage by owner and label, largest first. Entries after the 12th are merged by
 * owner.
 */
export function holdingsOf({ regions }: Pick<NodeMemoryView, 'regions'>): readonly Holding[] {
  const named = merged(regions.map(holdingOf));
  const shown = named.slice(0, holdingsMax);
  const rest = named.slice(holdingsMax).map((holding) => ({ ...holding, label: '' }));
  return rest.length === 0 ? shown : merged([...shown, ...rest]);
}

/** Returns each owner's usage across all nodes, largest first. */
export function ownersOf(nodes: readonly NodeMemoryView[]): readonly Holding[] {
  const regions = nodes.flatMap((node) => node.regions);
  return merged(regions.map((region) => ({ ...holdingOf(region), label: '' })));
}

function holdingOf(region: NodeMemoryView['regions'][number]): Holding {
  const { owner, label, size_bytes: bytes, lease, seconds } = region;
  const endsInSeconds = lease === 'time' ? seconds : null;
  const persistent = region.is_persistent ? 1 : 0;
  const replicated = region.replicas > 1 ? 1 : 0;
  const alone = region.replicas_in_sync < region.replicas ? 1 : 0;
  return { owner, label, bytes, regions: 1, persistent, replicated, alone, endsInSeconds };
}

function merged(holdings: readonly Holding[]): readonly Holding[] {
  const groups = Map.groupBy(holdings, ({ owner, label }) => JSON.stringify([owner, label]));
  return [...groups.values()]
    .map((group) => group.reduce(sumOf))
    .toSorted((a, b) => b.bytes - a.bytes);
}

function sumOf(left: Holding, right: Holding): Holding {
  const ends = [left.endsInSeconds, right.endsInSeconds].filter((seconds) => seconds !== null);
  return {
    ...left,
    bytes: left.bytes + right.bytes,
    regions: left.regions + right.regions,
    persistent: left.persistent + right.persistent,
    replicated: left.replicated + right.replicated,
    alone: left.alone + right.alone,
    endsInSeconds: ends.length === 0 ? null : Math.min(...ends),
  };
}
