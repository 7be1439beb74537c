/** Learns how long each kind of task takes on each node, and how much memory it needs. */
import type { AttemptOutcome } from '../../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { setNewest } from '../../../lib/set-newest.ts';
import { LearnedSpeeds } from './learned-speeds.ts';
import type { Run } from './run-cohort.ts';
import { noSpeeds, type Speeds } from './speeds.ts';

/** Weight of the newest run in the moving average. */
const newestWeight = 0.3;
/** The remembered memory peak shrinks by this factor with each run, so that an outlier is forgotten. */
const peakDecay = 0.98;
const memoryHeadroom = 1.25;
const memoryStepBytes = 16 * 2 ** 20;
/** Limits on the memory that the history uses. The least recently updated entries are evicted. */
const kindsMax = 1000;
const nodesPerKindMax = 64;
/** Bounds on what a node reports, so that a wrong value cannot overflow the estimates. */
const runMsMax = 365 * 24 * 3_600_000;
const memoryBytesMax = 2 ** 44;

/** Programs whose first argument that is not a flag determines what they do. */
const interpreters =
  /^(python[\d.]*|(ba|z|da)?sh|node|bun|deno|ruby|perl|java|julia|Rscript|make|uv|npm|cargo|go)$/;

/** Returns a key that is equal for tasks that probably do similar work. Accounts never share a key. */
export function kindOf(
  account: string,
  { name, command, image = '', resources }: TaskSpec,
): string {
  const [program = ''] = command;
  const script = interpreters.test(program.slice(program.lastIndexOf('/') + 1))
    ? command.slice(1, 8).find((word) => !word.startsWith('-') && word !== 'run')
    : undefined;
  // Normalise numbers, so that the tasks of a parameter sweep count as the same kind of task.
  const work = (name ?? `${program} ${script ?? ''}`).slice(0, 200).replaceAll(/\d+/g, '0');
  return [account, image, resources?.cpus, resources?.gpus, work].join('\u0000');
}

export interface Estimate {
  /** The number of successful runs on which the estimate is based. */
  readonly runs: number;
  readonly runMs: number;
  /** Null if no node has measured the memory. */
  readonly memoryPeakBytes: number | null;
  readonly suggestedMemoryBytes: number | null;
}

interface KindHistory {
  runs: number;
  memoryPeakBytes: number;
  /** Moving averages, by node id. */
  readonly runMs: Map<string, number>;
  readonly learned: LearnedSpeeds;
}

export class RunHistory {
  readonly #kinds = new Map<string, KindHistory>();
  /** Until run times have corrected a speed, placement need not look up any kind. */
  hasSpeeds = false;

  /** Records a successful attempt. For the other fields, see `LearnedSpeeds.add`. */
  record(
    kind: string,
    { execution_ms: ms, usage }: AttemptOutcome,
    {
      cohortId,
      run,
      reportedOf,
    }: { cohortId: string; run: Run; reportedOf: (nodeId: string) => number },
  ): void {
    const known: KindHistory = this.#kinds.get(kind) ?? {
      runs: 0,
      memoryPeakBytes: 0,
      runMs: new Map(),
      learned: new LearnedSpeeds(),
    };
    const runMs = Math.min(Math.max(1, ms), runMsMax);
    const before = known.runMs.get(run.nodeId) ?? runMs;
    known.runs += 1;
    known.memoryPeakBytes = Math.max(
      peakDecay * known.memoryPeakBytes,
      Math.min(usage?.memory_peak_bytes ?? 0, memoryBytesMax),
    );
    known.learned.add(cohortId, run, reportedOf);
    this.hasSpeeds ||= known.learned.speeds.size > 0;
    setNewest(known.runMs, run.nodeId, before + newestWeight * (runMs - before), nodesPerKindMax);
    setNewest(this.#kinds, kind, known, kindsMax);
  }

  speedsOf(kind: string): Speeds {
    return this.#kinds.get(kind)?.learned.speeds ?? noSpeeds;
  }

  /** @param nodeId The node that runs or would run the task, if it is known. */
  estimate(kind: string, nodeId: string | null): Estimate | null {
    const known = this.#kinds.get(kind);
    if (!known) return null;
    const peakBytes = known.memoryPeakBytes > 0 ? Math.round(known.memoryPeakBytes) : null;
    return {
      runs: known.runs,
      runMs: Math.round(known.runMs.get(nodeId) ?? typicalOf(known)),
      memoryPeakBytes: peakBytes,
      suggestedMemoryBytes:
        peakBytes && Math.ceil((peakBytes * memoryHeadroom) / memoryStepBytes) * memoryStepBytes,
    };
  }
}

/** The geometric mean over the nodes. */
function typicalOf({ runMs }: KindHistory): number {
  return 2 ** (runMs.values().reduce((sum, ms) => sum + Math.log2(ms), 0) / runMs.size);
}
