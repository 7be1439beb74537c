/**
 * The rules for gang scheduling. A multi-node job is a job array whose tasks, the ranks, have `nodes` in
 * their spec. Rank 0 represents the job in the ready queue and in a reservation.
 *
 * A job is waiting (all ranks are `pending` or `queued`), running (all are placed) or ending. It is ending
 * while some ranks are *held*: their attempt has ended, and they are `pending` without a start time. When
 * the last attempt ends, one decision retries or ends all ranks. The decision waits for all of them because
 * a rank usually fails as soon as a peer disappears, before the controller knows the cause.
 *
 * Invariants: all ranks are assigned in one commit, to distinct nodes and with the same attempt number. All
 * ranks reach a terminal state in one commit. The state of a job is derived only from the stored records.
 */
import type { Rendezvous } from '../../domain/tasks/multi-node.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { rankOf, type TaskRecord } from '../../domain/tasks/records.ts';
import type { Timing } from '../../domain/tasks/timing.ts';
import {
  type AfterAttempt,
  type AttemptEnd,
  afterAttempt,
  type NodeSearch,
} from './after-attempt.ts';
import { faultOf } from './fault.ts';
import type { SchedulerNode } from './scheduler-node.ts';

type Rank = Readonly<TaskRecord>;

/** Whether the task is a rank whose attempt has ended, and that waits for the other ranks to end. */
export function isHeld({ spec, state, attempt, notBefore }: Rank): boolean {
  return spec.nodes !== undefined && state === 'pending' && attempt > 0 && notBefore === null;
}

/** How the attempt of a held rank ended. A lost or rejected attempt may have no outcome. */
function endOf({ outcome }: Rank): AttemptEnd {
  return outcome?.held?.state ?? 'lost';
}

/**
 * Whether the rank has ended in a way that stops the other ranks. Missing output files do not, because
 * the other ranks may still be writing theirs.
 */
export function stopsJob(rank: Rank): boolean {
  return isHeld(rank) && endOf(rank) !== 'completed' && rank.outcome?.lacks_outputs !== true;
}

/**
 * Whether a rank has failed before the start barrier, so that no command of its job has run. A missing
 * program is detected only after the barrier.
 */
export function failedToPrepare(end: AttemptEnd, outcome: AttemptOutcome | null): boolean {
  return faultOf(end, outcome) === 'start' && outcome?.reason_code !== 'not_started';
}

/** The ends that are listed first are the more likely causes of the others. */
const causes: readonly AttemptEnd[] = [
  'preempted',
  'returned',
  'lost',
  'rejected',
  'timeout',
  'failed',
  'cancelled',
  'completed',
];

/**
 * Decides the next state of every rank, once all are held. The rank that caused the end determines whether
 * the job is retried, and it is the only one that can end as `failed` or `timeout`.
 * @param crashedNodesOf Returns the value for `crashedNodes` of `afterAttempt`.
 * @param search Applies only if the job has ended because a rank could not be prepared.
 */
export function afterGangAttempt<Task extends { readonly record: Rank }>(
  ranks: readonly Task[],
  timing: Timing,
  crashedNodesOf: (task: Task) => readonly string[],
  search: NodeSearch | undefined,
): readonly (readonly [Task, AfterAttempt])[] {
  const [culprit] = ranks.toSorted(
    ({ record: a }, { record: b }) =>
      Number(stopsJob(b)) - Number(stopsJob(a)) ||
      causes.indexOf(endOf(a)) - causes.indexOf(endOf(b)) ||
      (a.outcome?.held?.order ?? 0) - (b.outcome?.held?.order ?? 0),
  );
  if (culprit === undefined) return [];
  const cause = culprit.record;
  const reason = cause.outcome ? (cause.outcome.reason ?? null) : cause.reason;
  const next = afterAttempt(cause, endOf(cause), reason, timing, {
    crashedNodes: crashedNodesOf(culprit),
    search: failedToPrepare(endOf(cause), cause.outcome) ? search : undefined,
  });
  const stopped = cause.cancelReason ?? `stopped because rank ${rankOf(cause)} ${describe(cause)}`;
  const isRetried = next.state === 'queued' || next.state === 'pending';
  return ranks.map((task) => {
    if (task === culprit) return [task, next];
    if (isRetried) return [task, { ...next, reason: stopped }];
    if (endOf(task.record) === 'completed')
      return [task, { ...next, state: 'completed', reason: null }];
    return [task, { ...next, state: 'cancelled', reason: stopped }];
  });
}

function describe(rank: Rank): string {
  const end = endOf(rank);
  if (end === 'timeout') return 'timed out';
  if (end === 'failed') return 'failed';
  return end === 'cancelled'
    ? 'was cancelled'
    : `was interrupted: ${rank.outcome?.reason ?? rank.reason}`;
}

/** The range of `MASTER_PORT`. It is below the ports that nodes allocate and the ephemeral ports. */
const firstPort = 15_000;
const portCount = 5000;

/**
 * Returns the rendezvous of each rank. Every attempt gets another port, so a job whose port turns out to be
 * in use on the first node only has to start again.
 * @param leader The record of rank 0, before the attempt is assigned.
 */
export function rendezvousOf(
  leader: Rank,
  nodes: readonly Readonly<SchedulerNode>[],
): Rendezvous[] {
  let offset = 0;
  for (const byte of Buffer.from(leader.id)) offset = (offset * 31 + byte) % portCount;
  // The step is coprime to `portCount`, so ports do not repeat, and large enough to skip a range in use.
  const port = firstPort + ((offset + leader.attempt * 1013) % portCount);
  const addresses = nodes.map(({ registration }) => registration?.addresses[0] ?? '127.0.0.1');
  const names = nodes.map(({ name }) => name);
  const all = nodes.flatMap(({ registration }) => [
    ...(registration?.addresses ?? []),
    ...(registration?.hardware_specs.network_interfaces ?? []).map(({ address }) => address),
  ]);
  const others = [...new Set(all).difference(new Set(addresses))];
  return addresses.map((own, rank) => {
    const interfaces = nodes[rank]?.registration?.hardware_specs.network_interfaces ?? [];
    const isLoopback = own.startsWith('127.') || own === '::1';
    const device = isLoopback ? 'lo' : interfaces.find(({ address }) => address === own)?.name;
    const { milliCpus = 0, memoryBytes = 0 } = nodes[rank]?.capacity ?? {};
    return {
      rank,
      addresses,
      names,
      ...(others.length > 0 && { other_addresses: others }),
      port,
      has_barrier: true,
      capacity: { cpus: milliCpus / 1000, memory_bytes: memoryBytes },
      ...(device !== undefined && { interface: device }),
    };
  });
}

/** Returns `count` different nodes, best first, or null if `best` runs out of nodes. */
export function chooseDistinct(
  count: number,
  best: (isUnused: (node: SchedulerNode) => boolean) => SchedulerNode | null,
): SchedulerNode[] | null {
  const chosen = new Set<SchedulerNode>();
  while (chosen.size < count) {
    const node = best((each) => !chosen.has(each));
    if (node === null) return null;
    chosen.add(node);
  }
  return [...chosen];
}
