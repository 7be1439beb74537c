/** Resolves a command-line argument to a job array. */
import type { MusterClient } from '../../client/muster-client.ts';
import { MusterError } from '../../lib/errors.ts';
import { elementOf, isArrayId, isTaskId } from '../../lib/ids.ts';

/** Returns the ID of the job array that `text` refers to (by ID, task name or `@last`), or null. */
export async function resolveArrayId(client: MusterClient, text: string): Promise<string | null> {
  if (isArrayId(text)) return text;
  if (isTaskId(text) || elementOf(text) !== null) return null;
  try {
    const { array, name } = await client.request('GET /tasks/:id', { id: text });
    return text === '@last' || text === name ? array : null;
  } catch (error) {
    // Report that no job array matches. The caller then looks up a task, which gives a better
    // error.
    if (error instanceof MusterError && error.code !== 'UNAVAILABLE') return null;
    throw error;
  }
}
