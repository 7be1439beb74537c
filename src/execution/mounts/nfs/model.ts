/** Decides which exports a serving node keeps. See src/apps/shares/README.md. */
import { userRefusal } from '../../../domain/nodes/served-shares.ts';
import type { Shares } from '../../../domain/nodes/shares.ts';
import { localNode } from '../model.ts';

/** How long an export without attempts lasts, so that the next task finds the client's cache. */
export const idleMsMax = 60_000;

/**
 * The node of an export without a client, which keeps its server running. A new server delays the first open
 * by 13 seconds: it waits for nfsdcld(8), and then for the shortest grace period.
 */
export const noNode = '';

/** One node's access to one share, in one mode and with one identity. All of its attempts use one mount. */
export interface ShareExport {
  readonly id: string;
  readonly nodeId: string;
  readonly directory: string;
  readonly isWritable: boolean;
  /** Whether the client has the permissions of the directory's owner, instead of those of any user. */
  readonly actsAsOwner: boolean;
  /** `attempt` is `TASK/ATTEMPT`, and `path` is the real path that it mounts. */
  readonly uses: readonly {
    readonly attempt: string;
    readonly account: string;
    readonly path: string;
  }[];
  /** The wall-clock time at which an attempt last began or ended. */
  readonly usedAt: number;
}

/** Attempts that have ended, as `TASK/ATTEMPT`. */
export interface EndedAttempts {
  /** Their nodes have flushed all their writes. */
  readonly settled: readonly string[];
  /** Their nodes may still have unsent writes. */
  readonly abandoned: readonly string[];
}

export function isPermitted(
  shares: Shares,
  { directory, actsAsOwner, uses }: Pick<ShareExport, 'directory' | 'actsAsOwner' | 'uses'>,
): boolean {
  if (shares.served_directories?.[directory] === undefined) return false;
  if (actsAsOwner && !shares.writable_directories?.includes(directory)) return false;
  return uses.every(({ path, account }) => userRefusal(shares, path, account) === null);
}

/** Returns the export without the attempts that have ended, or null if it must be revoked. */
export function reviewExport<Export extends ShareExport>(
  before: Export,
  { settled, abandoned }: EndedAttempts,
  shares: Shares,
  wallMs: number,
): Export | null {
  if (before.nodeId === noNode) return isPermitted(shares, before) ? before : null;
  const isAbandoned = before.uses.some(({ attempt }) => abandoned.includes(attempt));
  const uses = before.uses.filter(
    ({ attempt }) => !settled.includes(attempt) && !abandoned.includes(attempt),
  );
  const isIdle = uses.length === 0;
  // A writer's cached pages could overwrite the results of its retry. A reader's delegations delay writers.
  if (isAbandoned && (before.isWritable || isIdle)) return null;
  const after = uses.length < before.uses.length ? { ...before, uses, usedAt: wallMs } : before;
  if (isIdle && Math.abs(wallMs - after.usedAt) >= idleMsMax) return null;
  // As with any share, the node's own running tasks keep their access.
  return (after.nodeId === localNode && !isIdle) || isPermitted(shares, after) ? after : null;
}
