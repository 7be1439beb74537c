/** Decides which changes need a backup, and whether the newest backup is recent enough. */
import { Type, type Wire } from '../../../../lib/schema.ts';

export const BackupState = Type.Enum(
  ['ok', 'pending', 'stale', 'missing', 'no_destination', 'off'],
  {
    description:
      'pending: the first backup is not due yet; no_destination: there is neither a managed worker nor a configured directory',
  },
);
export type BackupState = Wire<typeof BackupState>;

/** The document in which the controller records its newest backup. */
export const backupDocument = { collection: 'backups', id: 'newest' } as const;

/** These collections are part of every backup, but a change to them does not justify a new one. */
const ignoredCollections = [
  backupDocument.collection,
  'alerts',
  'fetched_outputs',
  'image-lookups',
  'notices',
  'notified-starts',
  'retention',
  'service_state',
  'sessions',
  'usage',
];
/** Without these, a promoted worker would reject nodes, lack the CA, lose secrets or revive access. */
const urgentCollections = ['nodes', 'settings', 'secrets', 'users'];

export function importanceOf(write: {
  readonly kind: string;
  readonly collection?: string;
  readonly isBookkeeping?: true;
}): 'none' | 'normal' | 'urgent' {
  const { kind, collection = '', isBookkeeping } = write;
  if (isBookkeeping || kind === 'audit.append' || ignoredCollections.includes(collection))
    return 'none';
  const isRevocation = kind === 'document.delete' && collection === 'api_keys';
  return isRevocation || urgentCollections.includes(collection) ? 'urgent' : 'normal';
}

interface BackupFacts {
  /** Time since the newest backup last matched the store. Null if there is no backup. */
  readonly ageMs: number | null;
  readonly intervalMs: number;
  readonly hasFailed: boolean;
  /** Whether the CA was rotated after the newest backup. */
  readonly isOutdated: boolean;
}

/** The state of a cluster that needs backups and has a destination for them. */
export function backupState({
  ageMs,
  intervalMs,
  hasFailed,
  isOutdated,
}: BackupFacts): BackupState {
  if (ageMs === null) return hasFailed ? 'missing' : 'pending';
  return isOutdated || (hasFailed && ageMs > 2 * intervalMs) ? 'stale' : 'ok';
}

export function needsAttention(state: BackupState): boolean {
  return state === 'missing' || state === 'stale';
}

interface Described {
  readonly state: BackupState;
  readonly problem: string | null;
  readonly newest: { readonly location: string; readonly created_at: string } | null;
}

/** Returns one line for `muster status`, the console and the alert. */
export function backupSummary({ state, problem, newest }: Described): string {
  const latest = `${newest?.created_at.slice(0, 16).replace('T', ' ')} UTC, on ${newest?.location}`;
  const summaries: Readonly<Record<BackupState, string>> = {
    ok: `the newest backup is from ${latest}`,
    pending: 'the first backup is about to be created',
    stale: `the newest backup is stale (${latest}): ${problem}`,
    missing: `there is no backup: ${problem}`,
    no_destination: 'no automatic backups; add a managed worker, or set backups.directory',
    off: 'automatic backups are turned off',
  };
  return summaries[state];
}
