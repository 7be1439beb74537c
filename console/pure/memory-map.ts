import type { NodeMemoryView } from '../../src/client/client.ts';

/** What one owner has on a machine under one label. */
export interface Holding {
  /** Null: a program on that machine. */
  readonly owner: string | null;
  /** Empty: it has none, or it is the rest of many. */
  readonly label: string;
  readonly bytes: number;
  readonly regions: number;
  /** How many of them survive a reboot. */
  readonly persistent: number;
  /** How many are on two machines, and how many of these on one of them only now. */
  readonly replicated: number;
  readonly alone: number;
  /** Seconds until the first of it is freed; null: at no certain time. */
  readonly endsInSeconds: number | null;
}

/** More cannot be told apart in one bar. */
const holdingsMax = 12;

/** Who holds what on a machine, the largest first; past a dozen, an owner's rest is one. */
export function holdingsOf({ regions }: Pick<NodeMemoryView, 'regions'>): readonly Holding[] {
  const named = merged(regions.map(holdingOf));
  const shown = named.slice(0, holdingsMax);
  const rest = named.slice(holdingsMax).map((holding) => ({ ...holding, label: '' }));
  return rest.length === 0 ? shown : merged([...shown, ...rest]);
}

/** How much each owner has on all machines, who has most first. */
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
    .map((same) => same.reduce(sumOf))
    .toSorted((a, b) => b.bytes - a.bytes);
}

function sumOf(one: Holding, other: Holding): Holding {
  const ends = [one.endsInSeconds, other.endsInSeconds].filter((seconds) => seconds !== null);
  return {
    ...one,
    bytes: one.bytes + other.bytes,
    regions: one.regions + other.regions,
    persistent: one.persistent + other.persistent,
    replicated: one.replicated + other.replicated,
    alone: one.alone + other.alone,
    endsInSeconds: ends.length === 0 ? null : Math.min(...ends),
  };
}
