/**
 * Controller module that stores when each node was last seen and what it offered, so that the next
 * controller can describe a node that is offline.
 *
 * An idle cluster writes nothing. After a crash of the controller, the time of a node that was online is
 * therefore that of a recent task, or of its last hourly summary of metrics.
 */
import type { ClusterEvent } from '../../../cluster/events/model/event-log.ts';
import { errorText } from '../../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import {
  Collection,
  commitWith,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import { withoutLoad } from '../inventory/model/gpu-load.ts';
import { type LastSeen, lastSeenOf } from '../model.ts';
import type { NodeDirectory } from './directory.ts';
import type { NodeMetrics } from './metrics.ts';

interface LastSeenDeps {
  readonly nodeDirectory: Pick<NodeDirectory, 'live' | 'records' | 'record'>;
  /** Not called during construction. */
  metrics(this: void): Pick<NodeMetrics, 'downsampled'>;
}

/** The tasks of a node renew its stored time at most this often. */
const busyIntervalMs = 300_000;

export function lastSeenModule(
  { store, log }: ControllerContext,
  { nodeDirectory, metrics }: LastSeenDeps,
) {
  const stored = new Collection<LastSeen>('last_seen');

  /** Returns no step unless the node's last contact differs from the stored one by more than `lagMsMax`. */
  function renewal(nodeId: string, lagMsMax: number): readonly Step[] {
    const seen = nodeDirectory.record(nodeId) && lastSeenOf(nodeDirectory.live(nodeId));
    if (!seen || Math.abs(seen.at - (stored.get(nodeId)?.at ?? -Infinity)) <= lagMsMax) return [];
    const idle = { ...seen, ...(seen.gpus && { gpus: seen.gpus.map(withoutLoad) }) };
    return [stored.put(nodeId, idle, { isBookkeeping: true })];
  }

  async function catchUpWithMetrics(nodeId: string): Promise<void> {
    const at = (await metrics().downsampled(nodeId, '7d')).summaries.at(-1)?.at_ms ?? 0;
    const seen = stored.get(nodeId);
    if (seen && at > seen.at)
      await save([stored.put(nodeId, { ...seen, at }, { isBookkeeping: true })]);
  }

  /** Never rejects. */
  async function save(steps: readonly Step[]): Promise<void> {
    if (steps.length > 0) await commitWith().commit(store, [], steps).catch(logFailure);
  }

  function logFailure(error: unknown): void {
    log.debug('cannot store when nodes were last seen', { error: errorText(error) });
  }

  const module: ControllerModule = {
    start: () => stored.load(store),
    stop: () => save(nodeDirectory.records().flatMap(({ id }) => renewal(id, 0))),
    onNodeChanged({ id, state }) {
      if (state === 'removed' && stored.get(id)) void save([stored.delete(id)]);
    },
  };

  function onEvents(events: readonly ClusterEvent[]): void {
    for (const { kind, nodeId } of events) {
      if (nodeId === null) continue;
      void save(renewal(nodeId, kind === 'node' ? 0 : busyIntervalMs));
      if (kind === 'node' && stored.get(nodeId) && !nodeDirectory.live(nodeId)?.hasRegistered)
        catchUpWithMetrics(nodeId).catch(logFailure);
    }
  }

  return { ...module, onEvents, of: (nodeId: string) => stored.get(nodeId) };
}
