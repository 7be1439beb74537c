/** Controller module that lets idle nodes sleep, and wakes them when work is waiting. */

import type { Enrolment } from '../../cluster/membership/enrolment/controller/enrolment.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { Collection, commitWith } from '../../platform/store/controller/collection.ts';
import type { NodeDirectory } from '../nodes/controller/directory.ts';
import type { DispatcherView } from '../scheduler/view.ts';
import { nodesToWake, sendersFor, sleepRefusal, type WaitingTask } from './model/decisions.ts';
import type { WakeInterface } from './model/link-messages.ts';
import { isNeighbour } from './model/wake-on-lan.ts';

/** How often the queue is checked, and packets are repeated, while a node is asleep. */
const checkMs = 2000;
const unusedCheckMs = 3600_000;
/** If a node has not returned after this long, other nodes are woken in its place. */
const resumeMsMax = 60_000;
/** The most waiting tasks that one check considers, which bounds its cost. */
const waitingTasksMax = 1000;
/**
 * The number of nodes that send each packet. A second sender helps if the first cannot reach the
 * sleeping node.
 */
const sendersMax = 2;
/** The shortest time between two decisions for one node. Each scans the queue and all nodes. */
const decisionMsMin = 1000;

interface Sleeper {
  readonly interfaces: readonly WakeInterface[];
  /** The address from which the node's control link came. */
  readonly source: string;
}

interface SleepDeps {
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly dispatcher: DispatcherView;
  readonly enrolment: Enrolment;
  /** Whether the node starts and stops the workers of a pool. */
  runsProvider(this: void, nodeId: string): boolean;
}

export function sleepModule(
  { store, clock, log }: ControllerContext,
  { nodeDirectory, links, dispatcher, enrolment, runsProvider }: SleepDeps,
): ControllerModule {
  const sleepers = new Collection<Sleeper>('sleeping_nodes');
  /** When the first packet was sent to each node that is needed, in monotonic ms. */
  let wakingSince = new Map<string, number>();
  const lastDecisions = new WeakMap<object, { atMs: number; refusal: string | null }>();
  let loop: Repeater | null = null;

  const sourceOf = ({ id }: { readonly id: string }) =>
    links.get(id)?.address ?? sleepers.get(id)?.source;

  function hasSleepingNeighbour({ cidr }: WakeInterface): boolean {
    return sleepers
      .all()
      .flatMap(([, { interfaces }]) => interfaces)
      .some((other) => isNeighbour(cidr, other.cidr.split('/')[0] ?? ''));
  }

  function waitingTasks(): readonly WaitingTask[] {
    return dispatcher
      .waitingDemands(clock.wallNow())
      .values()
      .flatMap(({ demand, count, avoids }) =>
        Array.from({ length: Math.min(count, waitingTasksMax) }, () => ({
          demand,
          avoids,
          needsOwnNode: demand.features.includes('nodes'),
        })),
      )
      .take(waitingTasksMax)
      .toArray();
  }

  async function forgetAwakeNodes(): Promise<void> {
    const awake = sleepers.all().filter(([id]) => {
      const node = nodeDirectory.live(id);
      return node === undefined || node.removed || !node.isAsleep;
    });
    if (awake.length > 0)
      await commitWith().commit(
        store,
        [],
        awake.map(([id]) => sleepers.delete(id)),
      );
  }

  function wakeNeededNodes(): void {
    const nowMs = clock.now();
    const asleep = sleepers
      .all()
      .flatMap(([id]) => nodeDirectory.live(id) ?? [])
      .filter(({ isAsleep }) => isAsleep);
    const waitedMs = ({ id }: { readonly id: string }) => nowMs - (wakingSince.get(id) ?? nowMs);
    const overdue = asleep.filter((node) => waitedMs(node) > resumeMsMax);
    const others = asleep
      .filter((node) => !overdue.includes(node))
      .toSorted((a, b) => waitedMs(b) - waitedMs(a));
    const waiting = waitingTasks();
    const needed = [
      ...new Set([
        ...[overdue, others].flatMap((nodes) => nodesToWake(nodes, waiting, clock.wallNow())),
        // Also wake nodes during a CA rotation, because a node that misses one would have to join
        // again.
        ...asleep.filter(({ id }) => !enrolment.usesCurrentCa(id)),
      ]),
    ];
    for (const node of needed) {
      if (!wakingSince.has(node.id)) log.info('waking a node', { node: node.name });
      for (const data of sleepers.get(node.id)?.interfaces ?? []) {
        const senders = sendersFor(node, data, nodeDirectory.allLive(), sourceOf);
        for (const { id } of senders.slice(0, sendersMax))
          links.get(id)?.send({ message_type: 'wake_neighbour', data });
      }
    }
    wakingSince = new Map(needed.map(({ id }) => [id, wakingSince.get(id) ?? nowMs]));
  }

  async function step(): Promise<number> {
    await forgetAwakeNodes();
    if (sleepers.size === 0) return unusedCheckMs;
    wakeNeededNodes();
    return checkMs;
  }

  return {
    async start() {
      await sleepers.load(store);
      for (const [id] of sleepers.all()) nodeDirectory.markAsleep(id);
      loop = repeat(clock, step, (error) => {
        log.error('failed to update the sleeping nodes', { problem: toMusterError(error).message });
        return checkMs;
      });
    },
    stop: () => loop?.stop(),
    linkHandlers: {
      async sleep_request({ interfaces }, nodeId) {
        const node = nodeDirectory.live(nodeId);
        // Throw instead of returning a refusal, because an error makes the node register again.
        if (node === undefined || node.isAsleep)
          throw new MusterError('CONFLICT', 'the node is recorded as asleep');
        const last = lastDecisions.get(node);
        if (last !== undefined && clock.now() - last.atMs < decisionMsMin)
          return { refusal: last.refusal ?? 'the node has only just resumed' };
        const withoutSender = interfaces.filter(
          (one) => sendersFor(node, one, nodeDirectory.allLive(), sourceOf).length === 0,
        );
        const refusal = sleepRefusal(node, {
          isController: enrolment.node(nodeId)?.roles.includes('controller') ?? false,
          runsProvider: runsProvider(nodeId),
          hasSender: withoutSender.length < interfaces.length,
          isLastSender: withoutSender.some(hasSleepingNeighbour),
          waiting: waitingTasks(),
          wallMs: clock.wallNow(),
        });
        lastDecisions.set(node, { atMs: clock.now(), refusal });
        if (refusal !== null) return { refusal };
        nodeDirectory.markAsleep(nodeId);
        wakingSince.delete(nodeId);
        const known = interfaces.map(({ mac, cidr }) => ({ mac, cidr }));
        const sleeper = { interfaces: known, source: sourceOf(node) ?? '' };
        await commitWith().commit(store, [], [sleepers.put(nodeId, sleeper)]);
        loop?.wake();
        return { refusal: null };
      },
    },
  };
}
