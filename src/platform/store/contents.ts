/** The whole contents of a store, in a form that is the same for every engine. */
import { createHash } from 'node:crypto';
import type { Call } from './group-commit.ts';

/**
 * The writes that recreate a store, in batches of any size. Their order is fixed: documents by collection
 * and id, tasks by creation, attempts by task and number, and then the audit log.
 */
export type Contents = AsyncIterable<Call> | Iterable<Call>;

/** Rows per batch when a store is read. It bounds the memory that a copy needs. */
export const rowsPerBatch = 200;

export interface ContentsSummary {
  readonly documents: number;
  readonly tasks: number;
  readonly attempts: number;
  readonly auditEntries: number;
  /** Equal for two stores only if every cell of every row is equal. */
  readonly sha256: string;
}

export async function summarise(contents: Contents): Promise<ContentsSummary> {
  const hash = createHash('sha256');
  const counts = new Map<string, number>();
  for await (const call of contents) {
    for (const write of call) {
      hash.update(JSON.stringify(write));
      counts.set(write[0], (counts.get(write[0]) ?? 0) + 1);
    }
  }
  return {
    documents: counts.get('document.put') ?? 0,
    tasks: counts.get('task.insert') ?? 0,
    attempts: counts.get('attempt.put') ?? 0,
    auditEntries: counts.get('audit.append') ?? 0,
    sha256: hash.digest('hex'),
  };
}

export function isEmpty({ documents, tasks, auditEntries }: ContentsSummary): boolean {
  return documents + tasks + auditEntries === 0;
}
