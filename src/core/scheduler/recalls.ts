/**
 * Decides when to *recall* an attempt: its node is still preparing it, such as by downloading or building,
 * while an idle node has shown that it would start the command sooner.
 *
 * Invariants: only the node ends a recalled attempt, and only if the command has not been launched, so no
 * command runs twice. A task is recalled at most once, so it never bounces between nodes.
 */
import { crc32 } from 'node:zlib';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { blobsOf } from '../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import { setNewest } from '../../lib/set-newest.ts';
import type { ActiveTask } from './active-task.ts';
import { endsWithItsWork, largeInputBytes } from './experience.ts';
import { type ObstacleSources, Obstacles } from './obstacles.ts';
import { fitsWithout } from './placement/fits-without.ts';
import { firstFailedRule } from './placement/place.ts';
import { kindOf } from './placement/run-history.ts';
import { slownessOf } from './placement/speeds.ts';
import type { SchedulerNode } from './scheduler-node.ts';

/**
 * The remaining time of a preparation is unknown. It is given up once it has taken this long, plus the other
 * node's time multiplied by the factor, so that nodes with similar links keep their attempts.
 */
const preparationMsMin = 2000;
const marginFactor = 1.5;
const checkIntervalMs = 500;
/** Limits on the remembered preparations. The least recently updated entries are evicted. */
const worksMax = 1000;
const nodesPerWorkMax = 64;

/** The time from the assignment of an attempt to the start of its command. */
interface Preparation {
  readonly ms: number;
  readonly inputBytes: number;
}

export interface Recall {
  readonly task: ActiveTask;
  readonly from: SchedulerNode;
  readonly to: SchedulerNode;
}

export class Recalls {
  readonly #sources: ObstacleSources;
  readonly #ownNodeId: string | null;
  /** The attempts whose command has not started, oldest first, with their monotonic time of assignment. */
  readonly #preparing = new Map<ActiveTask, { node: SchedulerNode; sinceMs: number }>();
  /** The last preparation on each node, by `workOf` and node id. */
  readonly #latest = new Map<string, Map<string, Preparation>>();
  #checkedMs = Number.NEGATIVE_INFINITY;

  /** @param ownNodeId The controller's node, which has every uploaded file. */
  constructor(sources: ObstacleSources, ownNodeId: string | null) {
    this.#sources = sources;
    this.#ownNodeId = ownNodeId;
  }

  /** When `due` should next be called, on the monotonic clock. */
  get nextMs(): number {
    const [oldest] = this.#preparing.values();
    return Math.max(
      (oldest?.sinceMs ?? Infinity) + preparationMsMin,
      this.#checkedMs + checkIntervalMs,
    );
  }

  assigned({ nowMs }: Moment, task: ActiveTask, node: SchedulerNode): void {
    const { spec } = task.record;
    const isPlacedByRule = (spec.nodes ?? spec.placement) !== undefined;
    // The node gives back the tasks of a bundle by itself.
    if (isPlacedByRule || !endsWithItsWork(spec) || node.allocation.waiting.has(task.id)) return;
    this.#preparing.set(task, { node, sinceMs: nowMs });
  }

  /** Records that the attempt's own command has started, `agoMs` before now. */
  started({ nowMs }: Moment, task: ActiveTask, agoMs = 0): void {
    const found = this.#preparing.get(task);
    if (found === undefined) return;
    this.#preparing.delete(task);
    const work = workOf(task);
    const nodes = this.#latest.get(work) ?? new Map<string, Preparation>();
    const ms = Math.max(0, nowMs - agoMs - found.sinceMs);
    // An untrusted node must not attract work by its reports.
    if (found.node.isUntrusted) return;
    setNewest(nodes, found.node.id, { ms, inputBytes: inputBytesOf(task) }, nodesPerWorkMax);
    setNewest(this.#latest, work, nodes, worksMax);
  }

  /** Call when the attempt has ended, or when the time of its start can no longer be known. */
  forget(task: ActiveTask): void {
    this.#preparing.delete(task);
  }

  /** Returns the attempts to recall now. An attempt is returned again until its node has responded. */
  due({ nowMs, wallMs }: Moment): readonly Recall[] {
    this.#checkedMs = nowMs;
    const obstacles = new Obstacles(this.#sources, wallMs);
    const recalls: Recall[] = [];
    for (const [task, { node: from, sinceMs }] of this.#preparing) {
      const spareMs = nowMs - sinceMs - preparationMsMin;
      if (spareMs < 0) break;
      if (task.wasRecalled || task.record.cancelReason !== null || !from.online) continue;
      const isIdle = (to: SchedulerNode) => {
        const incoming = recalls.filter((it) => it.to === to).map((it) => it.task.demand);
        return (
          firstFailedRule(to, task.demand) === null &&
          fitsWithout(to, [], [...incoming, task.demand]) &&
          (obstacles.on(task, to)?.rule ?? 'slower') === 'slower'
        );
      };
      const [best] = this.#alternatives(task, from)
        .filter(({ to, costMs }) => costMs <= spareMs && isIdle(to))
        .sort((a, b) => a.costMs - b.costMs);
      if (best) recalls.push({ task, from, to: best.to });
    }
    return recalls;
  }

  /** The nodes whose time to prepare the task is known, each with the time that a move would cost. */
  #alternatives(task: ActiveTask, from: SchedulerNode) {
    const { nodeSet, experience, bundles } = this.#sources;
    const inputBytes = inputBytesOf(task);
    const known = new Map(this.#latest.get(workOf(task)));
    const needsOnlyFiles = inputBytes >= largeInputBytes && environmentOf(task.template) === '';
    if (needsOnlyFiles && this.#ownNodeId !== null && !known.has(this.#ownNodeId))
      known.set(this.#ownNodeId, { ms: 0, inputBytes });
    const table = experience.slownessFor(task);
    const runMs = bundles.runOf(task)?.results.longestMs ?? Number.POSITIVE_INFINITY;
    return [...known].flatMap(([id, last]) => {
      const to = nodeSet.get(id);
      if (to === undefined || to === from) return [];
      const scale = Math.max(1, inputBytes / Math.max(largeInputBytes, last.inputBytes));
      const slowdown = slownessOf(to, table) - slownessOf(from, table);
      const longerRunMs = slowdown > 0 ? slowdown * runMs : 0;
      return { to, costMs: marginFactor * scale * last.ms + longerRunMs };
    });
  }
}

/** Returns a key that is equal for the tasks that a node prepares in about the same way. */
function workOf({ array, account, template }: ActiveTask): string {
  return array?.id ?? `${kindOf(account, template)} ${environmentOf(template)}`;
}

/** Identifies what a node must pull or build for the task. Empty if there is nothing. */
function environmentOf({ image, setup, packages }: TaskSpec): string {
  const parts = [image, setup, packages];
  return parts.every((part) => part === undefined) ? '' : String(crc32(JSON.stringify(parts)));
}

function inputBytesOf({ record }: ActiveTask): number {
  return blobsOf(record.spec).reduce((sum, blob) => sum + blob.size_bytes, 0);
}
