/** Decides whether a node may sleep, and which sleeping nodes to wake. */
import type { Demand } from '../../scheduler/placement/demand.ts';
import { couldEverFit } from '../../scheduler/placement/place.ts';
import type { SchedulerNode } from '../../scheduler/scheduler-node.ts';
import type { WakeInterface } from './link-messages.ts';
import { isNeighbour } from './wake-on-lan.ts';

type Node = Readonly<SchedulerNode>;

/** A task that waits for a node. */
export interface WaitingTask {
  readonly demand: Demand;
  /** True for a rank of a multi-node job, which cannot share a node with the other ranks. */
  readonly needsOwnNode: boolean;
  /** Whether the task would not use the node even if it were awake. */
  avoids(this: void, node: Node): boolean;
}

/**
 * Returns the nodes that can send a Wake-on-LAN packet to an interface of `sleeper`.
 * @param sourceOf Returns the address from which a node's control link comes, or last came.
 */
export function sendersFor(
  sleeper: Node,
  { cidr }: WakeInterface,
  nodes: Iterable<Node>,
  sourceOf: (node: Node) => string | undefined,
): readonly Node[] {
  const source = sourceOf(sleeper);
  const isBehindNat = source !== cidr.split('/')[0];
  // Compare the source addresses of the control links too, because two sites often use the same private
  // subnet.
  const isAtSameSite = (node: Node) => {
    if (!node.isOutbound || !sleeper.isOutbound) return node.isOutbound === sleeper.isOutbound;
    const other = sourceOf(node);
    return other !== undefined && (isBehindNat ? other === source : isNeighbour(cidr, other));
  };
  return [...nodes].filter(
    (node) =>
      node !== sleeper &&
      node.online &&
      !node.isUntrusted &&
      !node.isEphemeral &&
      isAtSameSite(node) &&
      node.registration?.hardware_specs.network_interfaces.some(({ address }) =>
        isNeighbour(cidr, address),
      ),
  );
}

/** Returns why the node must stay awake, or null. The node itself checks its memory regions and its user. */
export function sleepRefusal(
  node: Node,
  cluster: {
    readonly isController: boolean;
    readonly runsProvider: boolean;
    readonly hasSender: boolean;
    /** Whether a subnet of the node has a sleeping node, but no other node that could wake it. */
    readonly isLastSender: boolean;
    readonly waiting: readonly WaitingTask[];
    readonly wallMs: number;
  },
): string | null {
  if (cluster.isController) return 'the node is a controller';
  if (cluster.runsProvider) return 'the node runs the provider of a pool';
  if (cluster.isLastSender) return 'no other node could wake the sleeping nodes in its subnet';
  // Keep the node awake while a sensor rule interrupts lending. Asleep, it could not report that
  // lending has resumed, and would never be woken.
  if (node.lending?.rules.is_on && !node.lending.is_open && node.lending.next_change_at === null)
    return 'a rule on user activity, power or temperature has interrupted lending';
  if (node.attemptCount > 0) return 'the node runs a task or a replica';
  if (nodesToWake([node], cluster.waiting, cluster.wallMs).length > 0)
    return 'work is waiting for the node';
  return cluster.hasSender
    ? null
    : 'no other trusted node is awake in its subnet, so none could wake it';
}

/**
 * Returns the sleeping nodes that the waiting tasks would fill, preferring those that come first.
 *
 * After a restart of the controller, the hardware of a sleeping node is unknown. Any waiting task then
 * wakes it.
 */
export function nodesToWake(
  sleepers: readonly Node[],
  waiting: readonly WaitingTask[],
  wallMs: number,
): readonly Node[] {
  const usable = sleepers.filter((node) => !node.draining && mayLend(node, wallMs));
  /** The fraction of each chosen node that the tasks so far would use. */
  const used = new Map<Node, number>();
  for (const task of waiting) {
    const fitting = usable.filter(
      (node) => !node.hasRegistered || (couldEverFit([node], task.demand) && !task.avoids(node)),
    );
    const loadOf = (node: Node) => (used.get(node) ?? 0) + fractionOf(task, node);
    const node =
      fitting.find((one) => used.has(one) && loadOf(one) <= 1) ??
      fitting.find((one) => !used.has(one));
    if (node !== undefined) used.set(node, loadOf(node));
  }
  return [...used.keys()];
}

/** The task's largest share of any resource of the node. */
function fractionOf(
  { demand: { resources, gpus }, needsOwnNode }: WaitingTask,
  node: Node,
): number {
  if (needsOwnNode || !node.hasRegistered) return 1;
  const gpuShare = gpus?.memoryBytes === null ? gpus.count / node.gpus.count : 0;
  return Math.max(
    resources.milliCpus / node.capacity.milliCpus,
    resources.memoryBytes / node.capacity.memoryBytes,
    gpuShare,
  );
}

/** Whether the node accepted work when it was last seen, or its lending hours have begun since. */
function mayLend({ lending }: Node, wallMs: number): boolean {
  return lending === null || lending.is_open || (lending.next_change_at ?? Infinity) <= wallMs;
}
