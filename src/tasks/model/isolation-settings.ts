/** Applies the settings `worker.isolation_min` and `worker.isolation_max`. */
import { type Config, textOf } from '../../platform/config/model/config.ts';
import { isolationLevels } from './spec.ts';

/**
 * Returns the isolation levels that tasks may use on this node. If the node cannot give tasks their
 * own uids, an unsandboxed task runs as the daemon's user, and can read the daemon's keys and
 * control the daemon. On such a node, the machine's owner must opt in to levels below the sandbox.
 * @param configuredMin The configured minimum (`none`, `limits` or `sandbox`), or null if unset.
 */
export function allowedLevels(
  {
    isolationLevels: levels,
    ownUid,
  }: { readonly isolationLevels: readonly number[]; readonly ownUid: boolean },
  configuredMin: string | null,
): readonly number[] {
  const defaultMin = ownUid || !levels.includes(isolationLevels.sandbox) ? 'none' : 'sandbox';
  const min =
    Object.entries(isolationLevels).find(([name]) => name === (configuredMin ?? defaultMin))?.[1] ??
    0;
  return levels.filter((level) => level >= min);
}

/** Returns the highest isolation level that the node tries to use. */
export function highestLevel(config: Config): number {
  const text = textOf(config, 'worker.isolation_max');
  return Object.entries(isolationLevels).find(([name]) => name === text)?.[1] ?? 0;
}
