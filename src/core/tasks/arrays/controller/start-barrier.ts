/**
 * Holds the commands of a multi-node job until every rank has its inputs, image and environment. Launchers
 * such as torchrun wait only for a limited time, which a slow download on one node can exceed.
 *
 * A prepared rank polls until no other rank is preparing. The state is only in memory, so a rank that may
 * have started without reporting to this controller counts as prepared once it runs a process.
 */
import type { SecretBox } from '../../../../cluster/membership/identity/ports.ts';
import { rankOf } from '../../../../domain/tasks/records.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { DataOf } from '../../../../platform/link/model/messages.ts';
import type { ActiveTask } from '../../../scheduler/active-task.ts';
import { stopsJob } from '../../../scheduler/gang.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';

type Rank = Readonly<ActiveTask>;

export class StartBarrier {
  readonly #dispatcher: DispatcherView;
  readonly #secretBox: Pick<SecretBox, 'deriveEcKey'>;
  /** The last attempt of each rank that has reported to be prepared. */
  readonly #preparedAttempts = new WeakMap<Rank, number>();

  constructor(dispatcher: DispatcherView, secretBox: Pick<SecretBox, 'deriveEcKey'>) {
    this.#secretBox = secretBox;
    this.#dispatcher = dispatcher;
  }

  /** Handles a `rank_start_request`. Throws NOT_FOUND unless the node has the current attempt. */
  arrive({ task_id: id, attempt }: DataOf<'rank_start_request'>, nodeId: string) {
    const task = this.#dispatcher.activeTask(id);
    if (!task?.isPlaced || task.record.attempt !== attempt || task.record.nodeId !== nodeId)
      throw new MusterError('NOT_FOUND', 'the attempt is no longer current');
    this.#preparedAttempts.set(task, attempt);
    const jobId = task.record.group?.id;
    const ranks = this.#dispatcher.tasksInGroup(jobId);
    const gpuCounts = ranks
      .toSorted((a, b) => rankOf(a.record) - rankOf(b.record))
      .map(({ record }) => this.#nodeOf(record)?.gpus.reservations.of(record.id).length ?? 0);
    // A rank that ends during its preparation stops the job, which must not start in the meantime.
    const isBlocked = ranks.some((it) => this.#isPreparing(it) || stopsJob(it.record));
    const hasKey = !isBlocked && jobId !== undefined && task.record.spec.mpi === true;
    return {
      may_start: !isBlocked,
      gpu_counts: gpuCounts,
      // A derived key stays the same if the controller restarts between the requests of two ranks.
      ...(hasKey && { step_key: this.#secretBox.deriveEcKey(`job-steps/${jobId}`) }),
    };
  }

  /** Returns the names of the nodes for which a prepared rank of the job is waiting. */
  awaitedNodes(ranks: readonly Rank[]): readonly string[] {
    if (!ranks.some((rank) => rank.isPlaced && this.#hasArrived(rank))) return [];
    const preparing = ranks.filter((rank) => this.#isPreparing(rank));
    return preparing.flatMap(({ record }) => this.#nodeOf(record)?.name ?? []);
  }

  #isPreparing(rank: Rank): boolean {
    if (!rank.isPlaced || this.#hasArrived(rank)) return false;
    // Only the controller that has assigned a rank knows its rendezvous.
    return Boolean(rank.rendezvous) || rank.record.state === 'assigned';
  }

  #hasArrived(rank: Rank): boolean {
    return this.#preparedAttempts.get(rank) === rank.record.attempt;
  }

  #nodeOf({ nodeId }: Rank['record']) {
    return this.#dispatcher.node(nodeId);
  }
}
