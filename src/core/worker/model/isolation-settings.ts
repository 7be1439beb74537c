/** Applies the settings `worker.isolation_min` and `worker.isolation_max`. */
import {
  type IsolationLevel,
  isAtLeast,
  isolationNames,
} from '../../../domain/runtimes/isolation.ts';
import { type Config, textOf } from '../../../platform/config/model/config.ts';

/**
 * Returns the isolation levels that tasks may use on this node. If the node cannot give tasks their
 * own uids, an unsandboxed task runs as the daemon's user, and can read the daemon's keys and
 * control the daemon. On such a node, the machine's owner must opt in to levels below the sandbox.
 * So must the owner of a lent machine, which never uses a container engine.
 * @param configuredMin The configured minimum (`none`, `limits` or `sandbox`), or null if unset.
 */
export function allowedLevels(
  {
    isolationLevels: levels,
    ownUid,
  }: { readonly isolationLevels: readonly IsolationLevel[]; readonly ownUid: boolean },
  configuredMin: string | null,
  isLent = false,
): readonly IsolationLevel[] {
  const defaultMin = !isLent && (ownUid || !levels.includes('sandbox')) ? 'none' : 'sandbox';
  const min = levelNamed(configuredMin ?? defaultMin);
  return levels.filter((level) => isAtLeast(level, min) && !(isLent && level === 'container'));
}

/** Returns the highest isolation level that the node tries to use. */
export function highestLevel(config: Config): IsolationLevel {
  return levelNamed(textOf(config, 'worker.isolation_max'));
}

/** Whether the machine's owner lets other people's work run with less isolation than it needs. */
export function allowsUnisolated(config: Config): boolean {
  const { text: min } = config['worker.isolation_min'];
  return min !== null && min !== 'sandbox';
}

function levelNamed(text: string): IsolationLevel {
  return isolationNames.find((level) => level === text) ?? 'none';
}
