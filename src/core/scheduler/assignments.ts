/** Assigns attempts to nodes, and reserves their resources until they end. */

import { lesserRole } from '../../domain/roles.ts';
import { mountedVolumesOf } from '../../domain/tasks/storage-spec.ts';
import type { Moment, Timing } from '../../domain/tasks/timing.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import type { ActiveTask, AttemptRef, OwnerOf } from './active-task.ts';
import type { ActiveTasks } from './active-tasks.ts';
import type { Bundles } from './bundles.ts';
import { rendezvousOf } from './gang.ts';
import { packedGpusOf } from './gpu-packing.ts';
import type { NodeSet } from './node-set.ts';
import type { ObstacleSources } from './obstacles.ts';
import { assignDraft, type Outbox, recallDraft } from './outbox.ts';
import { isTrustedFor } from './placement/trust.ts';
import type { Recalls } from './recalls.ts';
import type { SchedulerNode } from './scheduler-node.ts';

interface AssignmentsDeps {
  readonly timing: Timing;
  readonly sources: ObstacleSources;
  readonly tasks: Pick<ActiveTasks, 'get' | 'gangOf' | 'assigned'>;
  readonly nodes: Pick<NodeSet, 'get' | 'values' | 'sweepBefore'>;
  readonly bundles: Bundles;
  readonly recalls: Pick<Recalls, 'assigned' | 'forget'>;
  readonly outbox: Pick<Outbox, 'send'>;
  readonly ownerOf: OwnerOf;
}

export class Assignments {
  readonly #timing: Timing;
  readonly #sources: ObstacleSources;
  readonly #tasks: AssignmentsDeps['tasks'];
  readonly #nodes: AssignmentsDeps['nodes'];
  readonly #bundles: Bundles;
  readonly #recalls: AssignmentsDeps['recalls'];
  readonly #outbox: AssignmentsDeps['outbox'];
  readonly #ownerOf: OwnerOf;
  /** The assignments of the current placement pass. They are sent once their bundles are complete. */
  readonly #unsent = new Map<ActiveTask, SchedulerNode>();

  constructor(deps: AssignmentsDeps) {
    this.#timing = deps.timing;
    this.#sources = deps.sources;
    this.#tasks = deps.tasks;
    this.#nodes = deps.nodes;
    this.#bundles = deps.bundles;
    this.#recalls = deps.recalls;
    this.#outbox = deps.outbox;
    this.#ownerOf = deps.ownerOf;
  }

  /** Returns the task if `ref` is its current attempt and this node holds it. */
  current(nodeId: string, ref: AttemptRef): ActiveTask | undefined {
    const task = this.#tasks.get(ref.task_id);
    const isCurrent =
      task?.isPlaced && task.record.nodeId === nodeId && task.record.attempt === ref.attempt;
    return isCurrent &&
      !task.isEvicted &&
      isTrustedFor(this.#nodes.get(nodeId) ?? {}, task.record.spec)
      ? task
      : undefined;
  }

  assignGang(at: Moment, leader: ActiveTask, nodes: readonly SchedulerNode[]): void {
    const rendezvous = rendezvousOf(leader.record, nodes);
    for (const [rank, task] of this.#tasks.gangOf(leader).entries()) {
      const node = nodes[rank];
      task.rendezvous = rendezvous[rank];
      if (node) this.assign(at, task, node);
    }
  }

  assign(at: Moment, task: ActiveTask, node: SchedulerNode): void {
    task.demand.policy?.onAssigned(task.id, node);
    this.#tasks.assigned(at, task, node.id);
    // After a restore, the node may be running this very attempt already.
    node.orphans.delete(task.ref);
    this.hold(at, node, task, at.nowMs);
    this.#recalls.assigned(at, task, node);
    this.#nodes.sweepBefore(at.nowMs + this.#timing.resendMs);
    if (this.#bundles.mayGrow(task)) this.#unsent.set(task, node);
    else this.send(task, node);
  }

  /** Completes the bundles of a placement pass, and sends the assignments that have waited for that. */
  sendUnsent(at: Moment): void {
    // A task on a reserved node is backfill, which was admitted only for its own timeout.
    const placed = [...this.#unsent].flatMap(([task, node]) => {
      const waiting = this.#sources.reservation.taskFor(node);
      return waiting === null || waiting.array?.id === task.array?.id ? task : [];
    });
    for (const [task, node] of this.#bundles.yieldSlots())
      this.#outbox.send(
        node,
        recallDraft(task.ref, 'not started: other work was waiting for the node'),
      );
    for (const [task, node] of this.#bundles.fill(at, placed, () => this.#nodes.values()))
      this.assign(at, task, node);
    for (const [task, node] of this.#unsent) this.send(task, node);
    this.#unsent.clear();
  }

  /** Sends the assignment of the task's current attempt, for the first time or again. */
  send(task: ActiveTask, node: SchedulerNode): void {
    this.#outbox.send(node, this.#assignment(task, node));
  }

  #assignment(task: ActiveTask, node: SchedulerNode): OutgoingMessage {
    const { record, account, interruption, rendezvous, demand, array } = task;
    const { gpus, volumes } = node;
    const { leaseMs } = node.contact;
    const existingVolumes = volumes.created(mountedVolumesOf(record.spec));
    const reserved = gpus.reservations.of(record.id);
    const owner = this.#ownerOf(record.owner);
    return assignDraft(record, {
      leaseMs,
      account,
      // A restarted controller resends an assignment, whose role must not exceed the stored one.
      role: lesserRole(demand.role, record.assignedRole ?? demand.role),
      hasHostNetwork: demand.hasHostNetwork,
      isUntrusted: node.isUntrusted,
      gpus: reserved,
      existingVolumes,
      hostPaths: record.spec.mounts && owner.hostPathsOf?.(record, node.id),
      shareRights: owner.shareRights?.(),
      interruption,
      rendezvous,
      bundleWaitMs: this.#bundles.prefetchOf(task)?.waitMs,
      ownInputs: array && (record.spec.inputs?.length ?? 0) - (array.spec.inputs?.length ?? 0),
    });
  }

  /** @param sentMs When the assignment was sent, or null for a restored or re-adopted attempt. */
  hold(at: Moment, node: SchedulerNode, task: ActiveTask, sentMs: number | null): void {
    task.meteredMs = at.nowMs;
    // For a restored or re-adopted attempt, part of the CPU time has already been charged. Null makes
    // its next report the baseline.
    task.meteredCpuMs = sentMs === null ? null : 0;
    if (sentMs === null) this.#bundles.rejoin(task);
    node.hold(task.id, task.demand, sentMs, packedGpusOf(this.#sources, task, node));
    if (task.record.group?.kind === 'service') node.allocation.replicas.add(task.id);
    if (node.allocation.waiting.has(task.id)) return;
    this.#bundles.open(at, task, node);
    this.#sources.shares.hold(task.account, task.demand);
    this.#sources.preemption.hold(node, task);
    this.#sources.vacancies.fill(task, node);
  }

  free(node: SchedulerNode, task: ActiveTask): void {
    this.#sources.preemption.free(node, task);
    this.#recalls.forget(task);
    this.#bundles.leave(task);
    const isWaiting = node.allocation.waiting.has(task.id);
    if (node.release(task.id, task.demand) && !isWaiting)
      this.#sources.shares.release(task.account, task.demand);
  }
}
