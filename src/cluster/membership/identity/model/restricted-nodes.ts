/**
 * The lists of removed and untrusted nodes, which every node keeps. They can hold thousands of ids, so the
 * controller sends only their changes to a node whose copy is current.
 */

import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { type Static, Type } from '../../../../lib/schema.ts';
import { text } from '../../../../platform/link/model/define-messages.ts';

export interface RestrictedNodes {
  readonly removed_nodes?: readonly string[];
  readonly untrusted_nodes?: readonly string[];
}

const Ids = Type.Array(text(64), { maxItems: clusterLimits.nodesMax });
const ListChange = Type.Object({ added: Ids, deleted: Ids });
type ListChange = Static<typeof ListChange>;

export const RestrictedNodesChange = Type.Object({
  removed_nodes: ListChange,
  untrusted_nodes: ListChange,
});
export type RestrictedNodesChange = Static<typeof RestrictedNodesChange>;

/** Returns null if the lists have the same nodes. */
export function changeBetween(
  before: RestrictedNodes,
  after: RestrictedNodes,
): RestrictedNodesChange | null {
  const changeOf = (list: keyof RestrictedNodes): ListChange => {
    const old = new Set(before[list]);
    const current = new Set(after[list]);
    return {
      added: [...current].filter((id) => !old.has(id)),
      deleted: [...old].filter((id) => !current.has(id)),
    };
  };
  const change = {
    removed_nodes: changeOf('removed_nodes'),
    untrusted_nodes: changeOf('untrusted_nodes'),
  };
  return Object.values(change).some(({ added, deleted }) => added.length + deleted.length > 0)
    ? change
    : null;
}

/** Idempotent, because a node can receive a change that its lists already contain. */
export function withChange(
  lists: RestrictedNodes,
  change: RestrictedNodesChange,
): Record<keyof RestrictedNodes, string[]> {
  const changed = (list: keyof RestrictedNodes) => {
    const deleted = new Set(change[list].deleted);
    return [...new Set([...(lists[list] ?? []), ...change[list].added])].filter(
      (id) => !deleted.has(id),
    );
  };
  return { removed_nodes: changed('removed_nodes'), untrusted_nodes: changed('untrusted_nodes') };
}

/** The text whose SHA-256 a node reports when it registers. It does not depend on the order of the ids. */
export function canonicalText({
  removed_nodes: removed = [],
  untrusted_nodes: untrusted = [],
}: RestrictedNodes): string {
  return JSON.stringify([removed.toSorted(), untrusted.toSorted()]);
}
