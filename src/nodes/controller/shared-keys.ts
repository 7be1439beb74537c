/** Tracks the nodes of an earlier release, whose processes still share one TLS key. */
import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import type { Clock } from '../../lib/ports/clock.ts';

/** Every node receives the whole list, so a long list is sent less often while a cluster is upgraded. */
const delayMsPerNode = 100;

const sharesKey = (node: NodeRecord) => node.state === 'active' && !node.hasProcessKeys;

/** @param publish Sends the result of `ids` to all nodes. */
export function sharedKeyNodes(
  listNodes: () => readonly NodeRecord[],
  clock: Clock,
  publish: () => void,
) {
  let ids: Set<string> | undefined;
  let cancel: (() => void) | undefined;
  return {
    ids: () => [
      ...(ids ??= new Set(
        listNodes()
          .filter(sharesKey)
          .map(({ id }) => id),
      )),
    ],
    update(node: NodeRecord): void {
      if (ids === undefined || ids.has(node.id) === sharesKey(node)) return;
      if (!ids.delete(node.id)) ids.add(node.id);
      cancel ??= clock.after(ids.size * delayMsPerNode, () => {
        cancel = undefined;
        publish();
      });
    },
    stop: () => cancel?.(),
  };
}
