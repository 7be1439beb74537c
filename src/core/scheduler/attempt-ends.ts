/**
 * Processes the end of an attempt: it charges the account, records what the result shows about the task and
 * the node, and passes the task to the retry policy (after-attempt.ts).
 */

import { type AttemptOutcome, shortageOf } from '../../domain/tasks/outcome.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import type { ActiveTask } from './active-task.ts';
import type { ActiveTasks } from './active-tasks.ts';
import type { AttemptEnd, NodeSearch } from './after-attempt.ts';
import type { Assignments } from './assignments.ts';
import { type Experience, reasonLengthMax } from './experience.ts';
import { faultOf } from './fault.ts';
import { failedToPrepare, stopsJob } from './gang.ts';
import { recordGpuShortage } from './gpu-packing.ts';
import type { Metering } from './metering.ts';
import type { NodeSet } from './node-set.ts';
import { type ObstacleSources, Obstacles } from './obstacles.ts';
import { cancelDraft, type Outbox } from './outbox.ts';
import type { Recalls } from './recalls.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { mayRunAgain, recordShortage } from './shortages.ts';
import { countVote } from './verification.ts';
import { voteOf } from './votes.ts';

interface AttemptEndsDeps {
  readonly sources: ObstacleSources;
  readonly tasks: Pick<ActiveTasks, 'gangOf' | 'endAttempt'>;
  readonly nodes: NodeSet;
  readonly assignments: Pick<Assignments, 'free'>;
  readonly experience: Pick<Experience, 'attemptEnded'>;
  readonly metering: Pick<Metering, 'charge'>;
  readonly recalls: Pick<Recalls, 'started'>;
  readonly outbox: Pick<Outbox, 'send' | 'emit'>;
  readonly requestPlacement: () => void;
}

export class AttemptEnds {
  readonly #sources: ObstacleSources;
  readonly #tasks: AttemptEndsDeps['tasks'];
  readonly #nodes: NodeSet;
  readonly #assignments: AttemptEndsDeps['assignments'];
  readonly #experience: AttemptEndsDeps['experience'];
  readonly #metering: AttemptEndsDeps['metering'];
  readonly #recalls: AttemptEndsDeps['recalls'];
  readonly #outbox: AttemptEndsDeps['outbox'];
  readonly #requestPlacement: () => void;

  constructor(deps: AttemptEndsDeps) {
    this.#sources = deps.sources;
    this.#tasks = deps.tasks;
    this.#nodes = deps.nodes;
    this.#assignments = deps.assignments;
    this.#experience = deps.experience;
    this.#metering = deps.metering;
    this.#recalls = deps.recalls;
    this.#outbox = deps.outbox;
    this.#requestPlacement = deps.requestPlacement;
  }

  /** Ends the current attempt and frees its resources. */
  end(
    at: Moment,
    task: ActiveTask,
    state: AttemptEnd,
    reason: string | null,
    outcome: AttemptOutcome | null,
  ): void {
    // A program that requeues itself often exits before the signal arrives.
    if (task.isRequeued && (state === 'completed' || state === 'timeout'))
      return this.end(at, task, 'preempted', task.preemptionReason, outcome);
    // A daemon that restarted during the grace period does not know why the process has ended.
    if (task.preemptionReason !== null && (state === 'failed' || state === 'rejected'))
      return this.end(at, task, 'preempted', task.preemptionReason, outcome);
    const ran = this.#nodes.get(task.record.nodeId);
    if (ran) this.#metering.charge(at.nowMs, ran, task, outcome?.usage?.cpu_ms);
    if (outcome && (state === 'completed' || state === 'failed'))
      this.#sources.bundles.finish(at, task, outcome, state === 'completed');
    // The start of a short command may not have been reported.
    if (outcome && state === 'completed') this.#recalls.started(at, task, outcome.execution_ms);
    this.#experience.attemptEnded(at.wallMs, task, { end: state, reason, outcome });
    const fault = faultOf(state, outcome);
    const rerun =
      fault === 'shortage' && ran && outcome
        ? this.#afterShortage(at, task, ran, outcome)
        : undefined;
    if (ran && !task.demand.isService) ran.allocation.lastEnd = { taskId: task.id, at: at.wallMs };
    if (ran) this.#assignments.free(ran, task);
    ran?.observations.recordAttempt(state === 'lost');
    if (ran && state === 'lost') this.#nodes.measured(ran);
    const fall = state === 'lost' ? ran?.suspectedCrashBy(task.id) : null;
    task.suspectedCrashes = fall ? [...task.suspectedCrashes, fall] : [];
    const vote = ran && task.record.spec.verify !== undefined && voteOf(ran.id, state, outcome);
    const counted = vote ? countVote(this.#nodes, task, vote) : undefined;
    for (const result of counted?.wrongResults ?? [])
      this.#outbox.emit({ type: 'outvoted', ...result });
    const isRank = task.record.spec.nodes !== undefined;
    if (isRank && ran && failedToPrepare(state, outcome))
      this.#ruleOutForJob(at, task, ran, reason);
    // The last rank to end decides for its job, although another rank may have failed.
    const search = fault === 'start' || isRank ? this.#searchOf(at, task, ran) : rerun;
    this.#tasks.endAttempt(at, task, state, outcome, { reason, verdict: counted?.verdict, search });
    this.#stopPeers(task);
    this.#requestPlacement();
  }

  #afterShortage(
    at: Moment,
    task: ActiveTask,
    node: SchedulerNode,
    outcome: AttemptOutcome,
  ): NodeSearch {
    const alone =
      shortageOf(outcome) === 'gpu_memory'
        ? recordGpuShortage(this.#sources, at.wallMs, task, node, outcome)
        : recordShortage(this.#sources, at, task, node, outcome);
    if (!mayRunAgain(task))
      return {
        tried: [],
        canContinue: false,
        note: `that has happened ${task.shortages.count} times`,
      };
    const canContinue =
      alone === null || new Obstacles(this.#sources, at.wallMs).hasUntriedNode(task);
    return {
      tried: [],
      canContinue,
      ...(!canContinue && { note: `${alone}; no larger node can run it` }),
    };
  }

  /** Keeps all ranks of a multi-node job off the node on which one of them could not be prepared. */
  #ruleOutForJob(at: Moment, task: ActiveTask, node: SchedulerNode, reason: string | null): void {
    const text = reason?.slice(0, reasonLengthMax) ?? '';
    for (const rank of this.#tasks.gangOf(task))
      rank.addFailure([node.id], { fault: 'start', reason: text, at: at.wallMs });
  }

  #searchOf({ wallMs }: Moment, task: ActiveTask, ran: SchedulerNode | undefined): NodeSearch {
    const obstacles = new Obstacles(this.#sources, wallMs);
    if (task.demand.isService)
      return { tried: [], canContinue: ran !== undefined && obstacles.avoids(task, ran) };
    const tried = [...task.failures].flatMap(([id, { fault }]) =>
      fault === 'start' ? (this.#nodes.get(id)?.name ?? id) : [],
    );
    return { tried, canContinue: tried.length > 0 && obstacles.hasUntriedNode(task) };
  }

  /** Stops the other ranks of a multi-node job if this rank is the first to fail. */
  #stopPeers(ended: ActiveTask): void {
    if (!stopsJob(ended.record) || ended.record.cancelReason !== null) return;
    const peers = this.#tasks.gangOf(ended).filter((task) => task !== ended);
    if (peers.some(({ record }) => stopsJob(record))) return;
    for (const { isPlaced, record, ref, preemptionReason } of peers) {
      const node = this.#nodes.get(record.nodeId);
      // Many programs treat a second SIGTERM as a request to skip their cleanup.
      if (isPlaced && node && preemptionReason === null)
        this.#outbox.send(node, cancelDraft(ref, 'SIGTERM'));
    }
  }
}
