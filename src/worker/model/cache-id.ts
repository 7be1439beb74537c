/** Names the `--cache` directories on a node. */
import { createHash } from 'node:crypto';

/**
 * The driver's name for a cache. The account is hashed, because it may not be a valid directory
 * name.
 */
export function cacheOf(account: string, name: string): string {
  return `${createHash('sha256').update(account).digest('hex').slice(0, 32)}.${name}`;
}
