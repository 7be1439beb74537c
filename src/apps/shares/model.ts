/** Decides which mounts need a shared directory. */

import { servingOf } from '../../domain/nodes/served-shares.ts';
import { hostPathOf, isInside, type Shares, shareNameOf } from '../../domain/nodes/shares.ts';

/**
 * Whether a mount needs the shared directory `path` of a node.
 * @param isOnNode Whether the workload runs on that node, or may start there.
 */
export function needsShare(
  shares: Shares,
  path: string,
  source: string,
  isOnNode: boolean,
): boolean {
  const name = shareNameOf(source);
  if (name !== undefined)
    return hostPathOf(shares, name) === path && (isOnNode || !!servingOf(shares, source));
  return isOnNode && isInside(source, path);
}

/** Describes the directories of a node that no other node shares under the same name. */
export function onlySharesOf(shares: Shares, others: readonly Shares[]): string[] {
  const names = Object.entries(shares.named_directories ?? {});
  return (shares.directories ?? []).flatMap((path) => {
    if (shares.served_directories?.[path]) return `the served share ${path}`;
    const isElsewhere = names.some(
      ([name, it]) => it === path && others.some((other) => hostPathOf(other, name) !== undefined),
    );
    return isElsewhere ? [] : `the share ${path}`;
  });
}
