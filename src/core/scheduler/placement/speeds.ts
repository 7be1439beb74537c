/**
 * Compares the speeds of nodes. The nodes' own reports are the starting point, and run times correct them for
 * each kind of task (see run-cohort.ts).
 *
 * Invariants: a speed only reorders nodes, and no untrusted node counts as faster than the typical trusted
 * one.
 */
import type { SpeedReport } from '../../../domain/nodes/inventory.ts';

/** Nodes count as equal if the fastest is at most this many times as fast as the others. */
const equalFactor = 1.5;
/**
 * The same for measurements of one CPU model. On a busy machine they vary by a factor of almost two, and a
 * larger difference means that the name is generic, as it is in many virtual machines.
 */
const sameModelFactor = 2.5;
/** No node counts as more than this many times as fast, or as slow, as the typical one. */
const deviationFactorMax = 16;

/** Speeds by node id, in the unit of `SpeedReport`. */
export type Speeds = ReadonlyMap<string, number>;

export const noSpeeds: Speeds = new Map();

/** How much longer one kind of task takes on each node. It is immutable, so rankings can be cached. */
export interface SlownessTable {
  /** Unique among the tables of one `NodeSpeeds`. */
  readonly id: number;
  /** By node id: the run time relative to the fastest nodes, which are not listed. */
  readonly slowness: ReadonlyMap<string, number>;
}

/** Returns 1 for the fastest nodes, and for all nodes if they are equal. */
export function slownessOf({ id }: { readonly id: string }, table: SlownessTable | null): number {
  return table?.slowness.get(id) ?? 1;
}

export interface Reporter {
  readonly id: string;
  readonly isUntrusted: boolean;
  /** Null until the node has reported one. An older node never does. */
  readonly speed: SpeedReport | null;
  readonly cpuModel: string | undefined;
}

/** Derives slowness tables from the nodes' reports, and caches them until a report changes. */
export class NodeSpeeds {
  readonly #nodes: () => Iterable<Reporter>;
  #reported: Speeds | null = null;
  #tables = newTables();
  #tableCount = 0;

  constructor(nodes: () => Iterable<Reporter>) {
    this.#nodes = nodes;
  }

  /** Call this when a node has joined or left, or when its report or its trust has changed. */
  invalidate(): void {
    this.#reported = null;
    this.#tables = newTables();
  }

  /** The speed of every node according to the reports. */
  get reported(): Speeds {
    return (this.#reported ??= reportedSpeeds([...this.#nodes()]));
  }

  /**
   * Returns null if all nodes count as equal.
   * @param learned The speeds that run times have shown. Passing the same object again uses the cache.
   * @param usesReports False if the speed of a CPU says nothing about the task.
   */
  tableFor(learned: Speeds, usesReports: boolean): SlownessTable | null {
    const tables = usesReports ? this.#tables.withReports : this.#tables.withoutReports;
    const cached = tables.get(learned);
    if (cached !== undefined) return cached;
    const reported = usesReports ? this.reported : noSpeeds;
    const slowness = inTiers(
      bounded([...this.#nodes()], ({ id }) => learned.get(id) ?? reported.get(id) ?? 1),
    );
    const table = slowness.size === 0 ? null : { id: ++this.#tableCount, slowness };
    tables.set(learned, table);
    return table;
  }
}

function newTables() {
  return {
    withReports: new WeakMap<Speeds, SlownessTable | null>(),
    withoutReports: new WeakMap<Speeds, SlownessTable | null>(),
  };
}

function reportedSpeeds(nodes: readonly Reporter[]): Speeds {
  const bestOfModel = new Map<string | undefined, number>();
  for (const { speed, cpuModel, isUntrusted } of nodes) {
    if (speed?.is_measured && !isUntrusted)
      bestOfModel.set(cpuModel, Math.max(unthrottled(speed), bestOfModel.get(cpuModel) ?? 0));
  }
  return bounded(nodes, ({ speed, cpuModel }) => {
    if (!speed?.is_measured) return speed?.value;
    const best = bestOfModel.get(cpuModel) ?? unthrottled(speed);
    const isNoise = best <= unthrottled(speed) * sameModelFactor;
    return isNoise ? best * (speed.quota_share ?? 1) : speed.value;
  });
}

/** The result of the benchmark. Unlike a difference in that, a quota is never noise. */
function unthrottled({ value, quota_share: fraction = 1 }: SpeedReport): number {
  return value / fraction;
}

/** Limits the speeds around the median of the trusted nodes, which a node without a speed gets too. */
function bounded(
  nodes: readonly Reporter[],
  speedOf: (node: Reporter) => number | undefined,
): Speeds {
  const trusted = nodes
    .flatMap((node) => (node.isUntrusted ? [] : (speedOf(node) ?? [])))
    .sort((a, b) => a - b);
  const middle = (trusted.length - 1) / 2;
  const typical = Math.sqrt((trusted[Math.floor(middle)] ?? 1) * (trusted[Math.ceil(middle)] ?? 1));
  return new Map(
    nodes.map((node) => {
      const most = node.isUntrusted ? typical : typical * deviationFactorMax;
      const speed = Math.max(typical / deviationFactorMax, speedOf(node) ?? typical);
      return [node.id, Math.min(most, speed)];
    }),
  );
}

/**
 * Groups the nodes from the fastest down, because "nearly equal" is not transitive. Each node gets the
 * slowness of the fastest node in its group.
 */
function inTiers(speeds: Speeds): ReadonlyMap<string, number> {
  const descending = [...speeds].sort(([, a], [, b]) => b - a);
  const [, fastest = 1] = descending[0] ?? [];
  const slowness = new Map<string, number>();
  let leader = fastest;
  for (const [id, speed] of descending) {
    if (speed * equalFactor < leader) leader = speed;
    if (leader < fastest) slowness.set(id, fastest / leader);
  }
  return slowness;
}
