/** Arranges the writes of a commit so that PostgreSQL applies many of them in one statement. */
import type { Call } from '../group-commit.ts';
import type { EncodedWrite } from '../rows.ts';

/** Writes by kind. The SQL function `muster.apply_batch` applies the kinds in the order of `steps`. */
export type Batch = Partial<Record<EncodedWrite[0], EncodedWrite[]>>;

const steps: Readonly<Record<EncodedWrite[0], number>> = {
  'task.insert': 0,
  'task.update': 1,
  'attempt.put': 2,
  'task.delete': 3,
  'document.put': 4,
  'document.delete': 5,
  'audit.append': 6,
  // Only the SQLite store creates this write.
  'audit.delete': 7,
};

/**
 * Splits a call into batches that together have the same effect. A new batch starts when a write would
 * otherwise be applied before, or together with, an earlier write to the same task or document.
 */
export function batchesOf(call: Call): readonly Batch[] {
  let batch: Batch = {};
  const batches = [batch];
  const lastSteps = new Map<string, number>();
  for (const write of call) {
    const [kind, first, second] = write;
    if (kind !== 'audit.append') {
      // A key contains no NUL, so the keys of tasks and documents cannot collide.
      const key = kind.startsWith('document.') ? `${first}\0${second}` : String(first);
      if ((lastSteps.get(key) ?? -1) >= steps[kind]) {
        batch = {};
        batches.push(batch);
        lastSteps.clear();
      }
      lastSteps.set(key, steps[kind]);
    }
    batch[kind] ??= [];
    batch[kind].push(write);
  }
  return batches;
}
