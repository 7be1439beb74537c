/**
 * Controller module that stores the shares of the nodes that have writers. A restarted controller otherwise
 * would not know which named share contains a writer's host path until its node has registered again.
 */
import { isDeepStrictEqual } from 'node:util';
import type { NodeInput } from '../../core/scheduler/node-input.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import type { Reconciler } from '../../core/tasks/controller/reconciler.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import { hostMountsOf } from '../../domain/tasks/storage-spec.ts';
import type { ControllerModule } from '../../platform/controller.ts';
import { Collection, type Step } from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';

interface Deps {
  readonly store: Store;
  queue(this: void): { readonly dispatcher: DispatcherView; track(input: NodeInput): void };
}

const partOf = ({ named_directories = {}, single_writer_directories = [] }: Shares) => ({
  named_directories,
  single_writer_directories,
});

export function rememberedSharesModule({ store, queue }: Deps) {
  /** By node id. */
  const stored = new Collection<Shares>('writer_shares');

  function stepsFor(nodeId: string): readonly Step[] {
    const { dispatcher } = queue();
    const { lending } = dispatcher.node(nodeId) ?? {};
    if (!lending) return [];
    const shares = partOf(lending.rules);
    if (isDeepStrictEqual(shares, partOf(stored.get(nodeId) ?? {}))) return [];
    const removed = stored.all().filter(([id]) => !dispatcher.node(id));
    return [...removed.map(([id]) => stored.delete(id)), stored.put(nodeId, shares)];
  }

  /** The shares are committed together with a writer's assignment. */
  const reconciler: Reconciler = {
    wakeAt: () => Number.POSITIVE_INFINITY,
    reconcile: () => ({ start: [], stop: [], steps: [] }),
    stepsForBatch(_at, { inserts, updates }) {
      const nodeIds = new Set<string>();
      for (const tasks of [inserts, updates])
        for (const { nodeId, spec } of tasks)
          if (nodeId && hostMountsOf(spec).some(({ writable }) => writable)) nodeIds.add(nodeId);
      return [...nodeIds].flatMap(stepsFor);
    },
  };

  const module: ControllerModule = {
    async start() {
      await stored.load(store);
      for (const [nodeId, shares] of stored.all())
        queue().track({ type: 'remembered_shares', nodeId, shares });
    },
  };
  return { ...module, reconciler };
}
