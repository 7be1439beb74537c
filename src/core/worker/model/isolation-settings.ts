/** Applies the settings `worker.isolation_min` and `worker.isolation_max`. */
import {
  type IsolationLevel,
  isAtLeast,
  isolationNames,
} from '../../../domain/runtimes/isolation.ts';
import { type Config, textOf } from '../../../platform/config/model/config.ts';

/** See `DriverCapabilities`. */
interface Capabilities {
  readonly isolationLevels: readonly IsolationLevel[];
  readonly ownUid: boolean;
  readonly canConfine?: boolean | undefined;
}

/**
 * Returns the isolation levels that tasks may use on this node. If the node cannot give tasks their
 * own uids, an unsandboxed task runs as the daemon's user, and can read the daemon's keys and
 * control the daemon. On such a node, the machine's owner must opt in to levels below the sandbox, or
 * below `limits` if Landlock confines that level.
 * So must the owner of a lent machine, which never uses a container engine.
 * @param configuredMin The configured minimum (`none`, `limits` or `sandbox`), or null if unset.
 */
export function allowedLevels(
  { isolationLevels: levels, ownUid, canConfine }: Capabilities,
  configuredMin: string | null,
  isLent = false,
): readonly IsolationLevel[] {
  const fallback = canConfine && !ownUid ? 'limits' : 'none';
  const defaultMin = !isLent && (ownUid || !levels.includes('sandbox')) ? fallback : 'sandbox';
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

/** Whether the node restricts tasks at the level `limits` with Landlock. */
export function confinesTasks(config: Config, { canConfine }: Capabilities): boolean {
  return canConfine === true && !allowsUnisolated(config);
}

/** Whether the machine's owner has consented to tasks that nothing confines. */
export function allowsUnconfined(config: Config): boolean {
  return textOf(config, 'worker.allow_unconfined') === 'on';
}

function levelNamed(text: string): IsolationLevel {
  return isolationNames.find((level) => level === text) ?? 'none';
}
